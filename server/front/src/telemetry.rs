//! Statistics and logs about clients.

pub mod acl_log;
pub mod activity;
pub mod audit;
pub mod busy_paths;
pub mod digest_log;
pub mod limit_log;
pub mod load;
pub(crate) mod quota_log;
pub mod refusal_log;
pub mod stats;

use std::collections::VecDeque;

/// Appends a value, and drops the oldest one if there would be more than `max`.
pub(crate) fn keep<T>(values: &mut VecDeque<T>, value: T, max: usize) {
    if values.len() >= max {
        values.pop_front();
    }
    values.push_back(value);
}
