//! Decides which history a backup or a chunk belongs to, and which one is newer. Pure.
//!
//! Listings, `latest`, replays, pruning and the archiver all ask this module. Its evidence is log positions, their
//! fingerprints, and what each writer saw at the destination. A time never proves that two things belong together. If
//! the evidence does not decide, a restore refuses and a prune keeps the candidates.
//! `docs/reference/log-archive.md` states the rules, and the tests in `disasters` guard them.

mod branch;
mod clock;
mod copies;
#[cfg(test)]
mod disasters;
mod end;
mod epoch;
mod lineage;
mod needs;
mod order;
mod patience;
mod periods;
mod plan;
mod resume;
mod spans;
mod timeline;

pub(crate) use self::clock::{SKEW_MS, Window, set_back};
pub(crate) use self::copies::Copies;
#[cfg(test)]
use self::disasters::is_mutant;
pub use self::epoch::{PLAUSIBLE_EPOCH_MAX, epoch_above, stored_epoch};
pub use self::lineage::{Lineage, Seen};
pub(crate) use self::needs::{GRACE_MS, unneeded};
pub(crate) use self::order::{is_newer, newest_candidates, oldest_first};
pub use self::patience::Patience;
pub use self::periods::{Period, periods};
pub use self::plan::Plan;
pub(crate) use self::plan::{Log, Way};
pub(crate) use self::resume::needed_from;
pub use self::resume::{Cause, Gap, Resumption, Stock};
pub use self::spans::{Span, Spans};
pub use self::timeline::Timeline;

/// Whether the simulation has switched on a wrong rule, to show that it finds the fault.
#[cfg(not(test))]
const fn is_mutant(_name: &str) -> bool {
    false
}
