//! Judges the directories of a server, so that it never serves an empty or outdated tree while the real data exists.
//!
//! [`survey`] reads all facts, [`verdict`] decides, and [`prepare`] takes the durable steps. A start, `zkd check` and the
//! commands for a stopped server all use the same verdict.

pub(crate) mod conversion;
pub mod prepare;
pub mod refusal;
pub mod replay;
pub mod survey;
pub mod verdict;

#[cfg(test)]
mod tests;
