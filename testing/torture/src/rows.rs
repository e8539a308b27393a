//! The rows of the test plan that need real processes.
//!
//! A row injects a few faults in one run, at times that the seed determines. The test plan's numbers of faults are
//! reached with many runs. A row returns an error for violations that are not visible in a history, for example a
//! process that should have ended, or a member that should not serve. The checker finds everything else.

mod clients;
mod counter;
mod damage;
mod disk;
mod full;
mod kill;
mod latch;
mod partition;
mod pause;
mod snapshot;

use anyhow::Result;

use crate::ensemble::APPLY_LEVELS;
use crate::scene::Scene;

pub struct Row {
    /// The name in the test plan.
    pub name: &'static str,
    pub about: &'static str,
    pub members: usize,
    /// Additional lines for the members' `zoo.cfg`.
    pub lines: &'static str,
    /// Possible sizes of each member's volume, in MiB. The seed selects one. If empty, the members
    /// share the machine's disk.
    pub volumes_mib: &'static [u32],
    /// Whether the members' disks can lose power.
    pub loses_power: bool,
    /// Whether the wall clock of each member can be set.
    pub own_clocks: bool,
    /// The highest apply level of the members' first version. `None` for the newest.
    pub apply_level: Option<u32>,
    /// The first value of the zxid counter in each epoch.
    pub first_counter: u32,
    /// The number of runs that the test plan requires.
    pub stated_runs: u64,
    /// Downloads what the row needs. It is called outside of the namespaces of a run.
    pub(crate) prepare: fn() -> Result<()>,
    pub(crate) play: fn(&mut Scene) -> Result<()>,
}

const NO_LINES: &str = "";

/// All rows. T1 (a crash at each disk operation) is missing here, because it is a test of `zkd`.
pub const ROWS: &[Row] = &[
    Row::of("T2", "the leader is killed", kill::the_leader, 250),
    Row::of("T3", "all members are killed at once", kill::all, 100),
    Row::of("T4", "machines lose their power, and what was not synced", kill::power, 50).with_power_loss(),
    Row::of("T6", "a disk fails to flush, once or for ever", disk::fails, 34),
    Row::of("T7", "disks are full, one or all, and have room again", full::volumes, 50)
        .with_volumes_of(&[full::VOLUME_MIB]),
    Row::of("T8", "a bit flips in a file of a member", damage::flips, 500).with_lines(snapshot::OFTEN),
    Row::of("T9", "a member gets a blank disk, then a foreign one", damage::wrong_disks, 5)
        .with_lines("zke.replaceEmptiedServers=false\n"),
    Row::of("T10", "members do not reach each other", partition::cuts, 167).with_members(5),
    Row::of("T11", "links lose packets", partition::losses, 100),
    Row::of("T12", "a process stops for longer than sessions live", pause::long, 150),
    Row::of("T13", "a time of day jumps, or runs fast", pause::clocks_jump, 34).with_own_clocks(),
    Row::of("T14", "a disk is slow to flush", disk::is_slow, 25),
    Row::of("T15", "a process gets hardly any time", pause::starves, 25),
    Row::of("T16", "a member far behind is killed while it gets a snapshot", snapshot::cut_short, 100)
        .with_lines(snapshot::OFTEN),
    Row::of("T19", "a lost disk is replaced under a new id", damage::lost_disk, 100),
    Row::of("T20", "the members are restarted one by one", kill::rolling, 25).with_old_version(),
    Row::of("T22", "clients reconnect again and again, with their watches", clients::watch_storm, 20),
    Row::of(
        "T24",
        "clients go elsewhere while their old member does not notice",
        clients::moved_sessions,
        50,
    ),
    Row::of("T26", "the counter of zxids comes to its end", counter::overflows, 10)
        .with_first_counter(counter::FIRST_COUNTER),
    Row::of("T31", "small volumes are written several times over", full::overwritten, 25)
        .with_volumes_of(full::SMALL_VOLUMES_MIB),
    Row::of("T32", "the small volume of a lone server is written several times over", full::overwritten, 25)
        .with_volumes_of(full::SMALL_VOLUMES_MIB)
        .with_members(1),
    Row::of("T33", "Curator's latches go through stalls and a partition", latch::outlasts_stalls, 10)
        .with_lines(latch::DEFAULT_TICK)
        .with_curator(),
];

impl Row {
    /// A row with three members and default settings.
    const fn of(
        name: &'static str,
        about: &'static str,
        play: fn(&mut Scene) -> Result<()>,
        stated_runs: u64,
    ) -> Row {
        Row {
            name,
            about,
            members: 3,
            lines: NO_LINES,
            volumes_mib: &[],
            loses_power: false,
            own_clocks: false,
            apply_level: None,
            first_counter: 0,
            stated_runs,
            prepare: || Ok(()),
            play,
        }
    }

    const fn with_members(self, members: usize) -> Row {
        Row { members, ..self }
    }

    const fn with_curator(self) -> Row {
        Row { prepare: || latch::build().map(drop), ..self }
    }

    const fn with_power_loss(self) -> Row {
        Row { loses_power: true, ..self }
    }

    const fn with_old_version(self) -> Row {
        Row { apply_level: Some(APPLY_LEVELS[0]), ..self }
    }

    const fn with_own_clocks(self) -> Row {
        Row { own_clocks: true, ..self }
    }

    const fn with_first_counter(self, first_counter: u32) -> Row {
        Row { first_counter, ..self }
    }

    const fn with_lines(self, lines: &'static str) -> Row {
        Row { lines, ..self }
    }

    const fn with_volumes_of(self, volumes_mib: &'static [u32]) -> Row {
        Row { volumes_mib, ..self }
    }

    /// The size of each member's volume in the run with this seed, in MiB.
    pub fn volume_mib(&self, seed: u64) -> Option<u32> {
        let turn = seed.checked_rem(self.volumes_mib.len() as u64)?;
        self.volumes_mib.get(usize::try_from(turn).ok()?).copied()
    }

    pub fn find(name: &str) -> Option<&'static Row> {
        ROWS.iter().find(|row| row.name.eq_ignore_ascii_case(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_found_by_its_name_alone() {
        for row in ROWS {
            let named = ROWS.iter().filter(|other| other.name == row.name).count();
            assert_eq!((named, Row::find(row.name).map(|found| found.about)), (1, Some(row.about)));
        }
    }
}
