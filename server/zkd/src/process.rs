//! The interface to the operating system: the log, the limit on open files, and signals.

pub mod logging;
pub mod open_files;
pub mod shutdown;
