//! Time, threads and notifications for the other modules.

pub(crate) mod checks;
pub mod clock;
pub(crate) mod latest;
pub(crate) mod patient_runtime;
pub(crate) mod worker;
