//! Chooses the long stages that fit into a time limit: first for the change, and then in rotation.

use std::cmp::Reverse;

use super::history::History;
use super::stage::Stage;

pub struct Change {
    pub files: Vec<String>,
    pub minutes: u32,
    /// Whether stages that test none of the files get their turn too.
    pub rotates: bool,
}

/// The order in which stages get time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    /// The change can break a promise to the users of a release.
    Compatibility,
    Overdue,
    MainTest,
    /// The stage that has waited longest.
    Turn,
    Affected,
    Unaffected,
}

/// Returns the long stages among `stages` that should not run, each with the reason.
///
/// Among stages of equal priority, the one that missed the most runs comes first. `commits` rotates those with equal
/// records, so that machines without records do not always choose the same.
pub fn leave_out(
    stages: &[Stage],
    change: &Change,
    history: &History,
    commits: usize,
) -> Vec<(Stage, String)> {
    let missed_runs = |long: &Stage| history[long].missed_runs;
    let mut queue = Stage::long();
    // After this many missed runs, every stage has had its turn, so the stage goes before those of the change.
    let overdue_runs = queue.len();
    queue.rotate_left(commits % overdue_runs);
    queue.retain(|long| stages.contains(long));
    queue.sort_by_key(|long| Reverse(missed_runs(long)));
    let turn = queue.iter().find(|long| change.rotates && long.row().minutes <= change.minutes).copied();
    let priority = |long: &Stage| match (long.is_about(&change.files), turn == Some(*long)) {
        (true, _) if *long == Stage::Upgrade => Priority::Compatibility,
        (_, true) if missed_runs(long) >= overdue_runs => Priority::Overdue,
        (true, _) => Priority::MainTest,
        (_, true) => Priority::Turn,
        _ if long.depends_on(&change.files) => Priority::Affected,
        _ => Priority::Unaffected,
    };
    queue.sort_by_cached_key(priority);

    let (mut minutes, mut left_out) = (change.minutes, Vec::new());
    for long in queue {
        let is_affected = long.depends_on(&change.files);
        if !is_affected && !change.rotates {
            left_out.push((long, "it tests no changed file".to_owned()));
        } else if long.row().minutes > minutes {
            let start = if is_affected { "it tests changed files, but" } else { "it" };
            left_out.push((long, format!("{start} needs more than the {minutes} min left")));
        } else {
            minutes -= long.row().minutes;
        }
    }
    left_out
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Stage::*;
    use super::*;
    use crate::test::history;

    fn change(files: &[&str], minutes: u32) -> Change {
        Change { files: files.iter().map(|file| file.to_string()).collect(), minutes, rotates: true }
    }

    fn chosen(change: &Change, history: &History, commits: usize) -> Vec<Stage> {
        let all = Stage::long();
        let left_out = leave_out(&all, change, history, commits);
        let chosen = all.iter().filter(|long| left_out.iter().all(|(other, _)| other != *long));
        assert!(chosen.clone().map(|long| long.row().minutes).sum::<u32>() <= change.minutes);
        chosen.copied().collect()
    }

    #[test]
    fn only_stages_that_test_a_changed_file_run() {
        let of = |files, minutes| {
            chosen(&Change { rotates: false, ..change(files, minutes) }, &history::empty(), 0)
        };
        assert_eq!(of(&["testing/browser/Cargo.toml", "LICENSE"], 100), [Console]);
        assert_eq!(of(&["Cargo.lock"], 1_000).len(), Stage::long().len());
        assert_eq!(of(&["Cargo.lock"], 0), []);
    }

    #[test]
    fn the_main_test_of_a_file_goes_before_stages_with_broad_paths_and_the_upgrade_before_all() {
        let kerberos = "server/config/src/kerberos.rs";
        for commits in 0..Stage::long().len() {
            let of = |file| chosen(&change(&["Cargo.lock", kerberos, file], 20), &history::empty(), commits);
            assert!(of("server/daemon/src/lib.rs").contains(&Kerberos));
            for file in [
                "server/tree/src/entries/level.rs",
                "crds/a",
                "operator/controller/src/ensemble/earlier_releases.rs",
            ] {
                assert!(of(file).contains(&Upgrade), "{file}");
            }
        }
    }

    #[test]
    fn without_records_every_stage_has_its_turn_in_one_round_of_commits() {
        let minutes = Stage::long().iter().map(|long| long.row().minutes).max().unwrap();
        let runs = (100..100 + Stage::long().len())
            .map(|commits| chosen(&change(&["Cargo.lock"], minutes), &history::empty(), commits));
        assert_eq!(runs.flatten().collect::<BTreeSet<_>>().len(), Stage::long().len());
    }

    #[test]
    fn with_records_every_stage_that_fits_runs_even_if_each_change_fills_the_time() {
        let change = change(&["docs/tasks/take-over.md"], 22);
        let mut history = history::empty();
        for _ in 0..4 * Stage::long().len() {
            let chosen = chosen(&change, &history, 0);
            for long in Stage::long() {
                let missed = &mut history.get_mut(&long).unwrap().missed_runs;
                *missed = if chosen.contains(&long) { 0 } else { *missed + 1 };
                assert!(
                    *missed <= 2 * Stage::long().len() || long.row().minutes > change.minutes,
                    "{long:?}"
                );
            }
        }
    }
}
