//! The two CAs of an ensemble, the certificates that they sign, and the Secrets that store them.

mod authority;
pub mod member_certificates;
pub mod secrets;
pub mod signing;
pub mod users_ca;
