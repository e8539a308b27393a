//! Reads Java's key stores, and the subjects of certificates as Java prints them.
//!
//! Every function takes bytes that may be malformed. None reads a file, or verifies a certificate.

pub mod der;
#[cfg(any(test, fuzzing))]
pub mod hostile;
pub mod jks;
pub mod pkcs12;
pub mod subject;
