//! Deliberate bugs (mutants), which show that the tests find such bugs. `ZKE_MUTANT=name` in the
//! environment of a process enables one. `docs/internals/simulation.md` lists which test finds each.
//!
//! This module is compiled only with the feature `fault`, which released programs do not have. One build contains all
//! mutants, so that only one compilation is needed.

use std::env;
use std::sync::OnceLock;

#[cfg(not(debug_assertions))]
compile_error!("the feature `fault` is for tests: it must not be in a program without debug assertions");

/// The highest apply level that this process supports, if `ZKE_APPLY_LEVEL` is set.
pub fn apply_level() -> Option<u32> {
    static ASKED: OnceLock<Option<u32>> = OnceLock::new();
    *ASKED.get_or_init(|| env::var("ZKE_APPLY_LEVEL").ok().and_then(|level| level.parse().ok()))
}

/// The first value of the zxid counter in each epoch: `ZKE_FIRST_COUNTER`, or 0 if it is not set.
/// With a value near the maximum, the counter overflows in every epoch of a test. The value must be
/// the same for all members of an ensemble, and for every program that applies its log.
pub fn first_counter() -> u32 {
    static ASKED: OnceLock<u32> = OnceLock::new();
    *ASKED.get_or_init(|| {
        env::var("ZKE_FIRST_COUNTER").ok().and_then(|counter| counter.parse().ok()).unwrap_or(0)
    })
}

/// The log index after which one bit of this process's state is changed: `ZKE_DAMAGE_AT`.
pub fn damage_at() -> Option<u64> {
    static ASKED: OnceLock<Option<u64>> = OnceLock::new();
    *ASKED.get_or_init(|| env::var("ZKE_DAMAGE_AT").ok().and_then(|index| index.parse().ok()))
}

/// All mutants. Each name occurs again in the sources, where its bug is.
pub const MUTANTS: [&str; 70] = [
    "ack-before-fsync",
    "no-directory-sync",
    "unsynced-vote",
    "unsynced-snapshot",
    "cut-tail",
    "reused-id",
    "out-of-order",
    "mark-over-gap",
    "idle-sync",
    "deposed-sync",
    "early-vote",
    "reused-confirmation",
    "learner-confirms",
    "sync-before-first-commit",
    "barrier-asked-once",
    "endless-lease",
    "hasty-expiry",
    "left-ephemeral",
    "lost-watch",
    "clock-followed-blindly",
    "proposal-from-a-stranger",
    "unbounded-expansion",
    "read-without-lease",
    "no-back-pressure",
    "too-old-for-its-client",
    "batch-restored-twice",
    "own-epoch-while-following",
    "blank-not-archived",
    "uncommitted-archived",
    "hung-disk-unreported",
    "held-too-long",
    "full-queue-blocks",
    "front-waits-for-raft",
    "uncompared-history",
    "ids-alone-compared",
    "unconfirmed-conflict",
    "reported-vote-adopted",
    "link-before-comparison",
    "silent-dispute",
    "second-leader-followed",
    "inherited-commit",
    "later-term-kept",
    "rival-writes-ignored",
    "pending-commands-ignored",
    "copy-votes",
    "copy-elects-any-log",
    "no-fence",
    "any-copy-chosen",
    "export-while-serving",
    "short-log-counted",
    "weights-ignored",
    "fence-trusted",
    "any-key-accepted",
    "blank-trusts-all",
    "any-question-answered",
    "tolerated-for-ever",
    "key-not-stored",
    "backlog-copied",
    "uncalled-leader-stays",
    "successor-not-called",
    "announced-before-flush",
    "committed-before-flush",
    "learner-commits",
    "two-of-five-commit",
    "joint-voters-commit",
    "sync-ignores-followers",
    "lease-ignores-followers",
    "declined-commits",
    "restart-declines",
    "announced-beside-a-laggard",
];

/// Whether this mutant is enabled in this process.
pub fn is_on(mutant: &str) -> bool {
    asked().is_some_and(|asked| asked == mutant)
}

/// The mutant that is enabled in this process. The environment is read once.
///
/// # Panics
/// If there is no mutant of that name, because the test would look for a bug that does not exist.
pub fn asked() -> Option<&'static str> {
    static ASKED: OnceLock<Option<&str>> = OnceLock::new();
    *ASKED.get_or_init(|| {
        let name = env::var("ZKE_MUTANT").ok()?;
        let known = MUTANTS.into_iter().find(|known| *known == name);
        Some(known.unwrap_or_else(|| panic!("there is no mutant called {name}")))
    })
}
