//! Runs without disasters: steady writes, slow and simultaneous backups, clocks that differ by seconds, restarts, outages
//! of the store, and two archivers whose members keep different logs. A second ensemble may use the same destination.

mod rules;
mod site;

use zke_tree::State;

use self::site::Site;
use super::Random;
use super::ensemble::{Ensemble, Trees, load};
use super::store::{Backup, Object, Store};
use super::world::START_MS;
use crate::history::{epoch_above, stored_epoch};
use crate::retention::Retention;

const TICKS: usize = 48;
const TICK_MS: i64 = 5_000;
/// The largest error of a clock.
const ERROR_MS: i64 = 4_000;

/// The origin of a second ensemble with the same name and destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Second {
    /// A restore after the original was lost.
    Successor,
    /// A restore beside the original.
    Restored,
    /// A copy of the original's disks, with its ensemble id.
    Cloned,
}

struct Days {
    shared: Shared,
    /// The original, and then the second ensemble. The `life` of an object is the index of its site.
    sites: Vec<Site>,
    second: Option<Second>,
    /// The index of the oldest backup at any prune. An older one that was still running then has no log.
    pruned_index: u64,
    restores: u64,
}

/// Everything outside the ensembles.
struct Shared {
    random: Random,
    story: Vec<String>,
    now_ms: i64,
    trees: Trees,
    store: Store,
    store_error_ms: i64,
    outage_until_ms: i64,
    /// The running backups, each with the time at which it ends.
    uploads: Vec<(i64, Object<Backup>)>,
    has_log: bool,
    /// Whether members purge their logs. A clone is recognised only by a comparison of entries.
    purges: bool,
    /// Whether the keys of the backups can list the destination.
    lists: bool,
}

pub fn ordinary(seed: u64) -> Result<u64, String> {
    run(seed, None)
}

pub fn with_second_ensemble(seed: u64) -> Result<u64, String> {
    run(seed, Some([Second::Successor, Second::Restored, Second::Cloned][seed as usize % 3]))
}

fn run(seed: u64, second: Option<Second>) -> Result<u64, String> {
    let mut days = Days::new(seed, second);
    match (0..TICKS).try_for_each(|_| days.tick()) {
        Ok(()) => Ok(days.restores),
        Err(broken) => Err(format!("{}\nseed {seed}: {broken}", days.shared.story.join("\n"))),
    }
}

impl Days {
    fn new(seed: u64, second: Option<Second>) -> Days {
        let mut random = Random(seed);
        let mut shared = Shared {
            has_log: second == Some(Second::Cloned) || !random.one_in(5),
            purges: second != Some(Second::Cloned),
            lists: second.is_some() || !random.one_in(4),
            store_error_ms: clock_error_ms(&mut random),
            random,
            story: Vec::new(),
            now_ms: START_MS,
            trees: Trees::new(),
            store: Store::default(),
            outage_until_ms: 0,
            uploads: Vec::new(),
        };
        let ensemble = Ensemble::new(1, State::new(), 0, START_MS - ERROR_MS, &mut shared.trees);
        Days {
            sites: vec![Site::new(0, ensemble, &mut shared)],
            shared,
            second,
            pruned_index: 0,
            restores: 0,
        }
    }

    fn tick(&mut self) -> Result<(), String> {
        let Days { shared, sites, .. } = self;
        shared.now_ms += TICK_MS;
        for site in sites.iter_mut().filter(|site| site.runs) {
            site.work(shared)?;
        }
        if shared.is_down() {
            return Ok(());
        }
        for (_, mut backup) in shared.uploads.extract_if(.., |(end_ms, _)| *end_ms <= shared.now_ms) {
            backup.content.listed.stored_ms = Some(shared.now_ms + shared.store_error_ms);
            shared.story.push(format!("          {} is stored", backup.content.listed.path));
            sites[backup.life].note_backup(backup.content.true_ms, shared.now_ms);
            shared.store.backups.push(backup);
        }
        match shared.random.below(24) {
            0 => {
                shared.outage_until_ms = shared.now_ms + shared.random.below(50_000) as i64;
                shared.tell(format!("an outage until {}", shared.outage_until_ms - START_MS));
            }
            1..3 => self.prune()?,
            3..8 if sites.len() == 1 => self.begin_second(),
            3 if self.second != Some(Second::Successor) => {
                let number = shared.random.below(2);
                sites[number].runs = false;
                shared.tell(format!("site {number} ends"));
            }
            8..14 => self.check()?,
            _ => {}
        }
        Ok(())
    }

    fn begin_second(&mut self) {
        let (shared, original) = (&mut self.shared, &mut self.sites[0]);
        let Some((second, backup)) = self.second.zip(shared.store.backups.last()) else { return };
        let ensemble = if second == Second::Cloned {
            // A machine starts from disks that are older than the archive's end.
            let Some(disks) = original.archived_disks(&shared.store) else { return };
            disks
        } else {
            let mut state = load(&backup.content.snapshot);
            let known = stored_epoch(&shared.store.listing(), &shared.store.chains());
            state.begin_new_ensemble(epoch_above(known, shared.now_ms)).unwrap();
            Ensemble::new(2, state, backup.end.tree, shared.now_ms - ERROR_MS, &mut shared.trees)
        };
        if second == Second::Successor {
            original.runs = false;
            shared.uploads.clear();
        }
        shared.tell(format!("site 1 begins: {second:?}"));
        self.sites.push(Site::new(1, ensemble, shared));
    }

    fn prune(&mut self) -> Result<(), String> {
        let keep_last = 1 + self.shared.random.below(3);
        let rules = Retention { keep_last: Some(keep_last as u32), ..Retention::default() };
        let expired = self.shared.store.expired(&rules, self.shared.now_ms);
        self.shared.tell(format!("a prune keeps {keep_last}, and deletes {expired:?}"));
        self.check_expired(keep_last, &expired)?;
        self.shared.store.prune(&expired, self.shared.now_ms);
        let oldest = self.shared.store.backups.iter().map(|backup| backup.end.index).min();
        self.pruned_index = self.pruned_index.max(oldest.unwrap_or(0));
        self.check_remaining_chunks()?;
        self.check()
    }
}

impl Shared {
    fn is_down(&self) -> bool {
        self.now_ms < self.outage_until_ms
    }

    fn tell(&mut self, event: String) {
        self.story.push(format!("{:>9} {event}", self.now_ms - START_MS));
    }
}

fn clock_error_ms(random: &mut Random) -> i64 {
    random.below(2 * ERROR_MS as usize + 1) as i64 - ERROR_MS
}
