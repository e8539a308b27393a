//! Statistics and logs about clients.

pub mod activity;
pub mod audit;
pub mod busy_paths;
pub mod digest_log;
pub(crate) mod quota_log;
pub mod refusal_log;
pub mod stats;
