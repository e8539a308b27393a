//! The interface to the operating system: the log, the limits on CPU, memory and open files, threads, and signals.

pub mod container;
pub mod logging;
pub mod memory;
pub mod open_files;
pub(crate) mod readiness;
pub mod shutdown;
pub mod workers;
