//! Tests that each mutant is found as `docs/internals/simulation.md` lists: by that check, and with that seed or
//! script.
//!
//! A mutant is enabled by an environment variable, so this test starts itself again in a separate
//! process for each mutant.
#![allow(clippy::print_stdout, reason = "the table is what the test is for")]

mod scripts;
mod sources;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use zke_sim::scenario::Scenario;
use zke_tree::fault::MUTANTS;

/// The ways to find a mutant: a random run, and a test of `scripts` if random runs find it rarely
/// or never.
struct Find {
    mutant: &'static str,
    oracle: &'static str,
    /// The scenario of the random runs.
    scenario: Scenario,
    /// The first seed to try. `None` if random runs find the mutant rarely or never.
    seed: Option<u64>,
    /// The check that finds the mutant in a script, and the script's name.
    script: Option<(&'static str, &'static str)>,
}

const fn find(mutant: &'static str, oracle: &'static str, seed: u64) -> Find {
    Find { mutant, oracle, scenario: Scenario::Clients, seed: Some(seed), script: None }
}

const fn find_by_script(mutant: &'static str, oracle: &'static str, script: &'static str) -> Find {
    Find { mutant, oracle, scenario: Scenario::Clients, seed: None, script: Some((oracle, script)) }
}

#[derive(Debug, Clone, Copy)]
enum By {
    Seed(u64),
    Script(&'static str),
}

impl Find {
    fn ways(&self) -> impl Iterator<Item = (&'static str, &'static str, By)> {
        let script = self.script.map(|(oracle, name)| (oracle, By::Script(name)));
        let ways = self.seed.map(|seed| (self.oracle, By::Seed(seed))).into_iter().chain(script);
        ways.map(|(oracle, by)| (self.mutant, oracle, by))
    }

    const fn within(self, scenario: Scenario) -> Find {
        Find { scenario, ..self }
    }

    const fn and_by(self, oracle: &'static str, script: &'static str) -> Find {
        Find { script: Some((oracle, script)), ..self }
    }
}

/// How each mutant is found. The seed is the first one to try. Mutants that are found by few seeds have only a script,
/// because they would need another seed after every change in timing.
const FINDS: [Find; 70] = [
    find("ack-before-fsync", "START", 1),
    find("no-directory-sync", "START", 13).and_by("DUR", "segments_of_the_log_survive_a_power_loss"),
    find("unsynced-vote", "ASSERTION", 4).and_by("LIVE", "no_term_has_two_leaders_when_all_lost_their_power"),
    find("unsynced-snapshot", "START", 5),
    find("cut-tail", "LIN", 4),
    find_by_script("reused-id", "DUR", "a_blank_disk_cannot_vote_in_place_of_a_lost_disk"),
    find("out-of-order", "EQ", 3),
    find_by_script(
        "mark-over-gap",
        "DUR",
        "a_command_that_raft_refused_is_not_lost_when_a_later_one_is_accepted",
    ),
    find("idle-sync", "SEQ", 8),
    find_by_script("deposed-sync", "SEQ", "a_deposed_leader_answers_no_sync"),
    find_by_script("early-vote", "SEQ", "syncs::a_sync_relies_on_no_vote_from_before_it"),
    find_by_script("reused-confirmation", "SEQ", "syncs::a_confirmation_serves_only_its_own_request"),
    find_by_script("learner-confirms", "SEQ", "syncs::a_learner_confirms_no_deposed_leader"),
    find_by_script(
        "sync-before-first-commit",
        "SEQ",
        "syncs::a_new_leader_answers_no_sync_before_its_first_commit",
    ),
    find_by_script("barrier-asked-once", "LIVE", "a_read_barrier_is_retried_if_the_quorum_does_not_answer"),
    find_by_script("endless-lease", "SES", "a_partitioned_member_stops_serving_after_its_lease_expires"),
    find_by_script("hasty-expiry", "SES", "a_leader_without_quorum_acknowledgements_expires_no_session"),
    find("left-ephemeral", "SES", 1),
    find("lost-watch", "WAT", 1),
    find("clock-followed-blindly", "TTL", 2),
    find("proposal-from-a-stranger", "DUR", 1),
    find_by_script("unbounded-expansion", "COST", "the_acl_size_limit_is_enforced_on_every_member"),
    find("read-without-lease", "SES", 1),
    find("no-back-pressure", "COST", 1),
    find("too-old-for-its-client", "SEQ", 1),
    find("batch-restored-twice", "MODEL", 1).within(Scenario::Subtree),
    find("own-epoch-while-following", "MODEL", 1).within(Scenario::Follow),
    find_by_script("blank-not-archived", "MODEL", "replays_to_random_zxids_equal_the_recorded_trees"),
    find_by_script("uncommitted-archived", "MODEL", "replays_to_random_zxids_equal_the_recorded_trees"),
    find_by_script(
        "hung-disk-unreported",
        "LIVE",
        "stalls::leadership_never_goes_to_a_member_whose_disk_hangs",
    ),
    find_by_script(
        "held-too-long",
        "SES",
        "stalls::the_clients_of_a_member_that_is_cut_off_can_move_in_time",
    ),
    find("full-queue-blocks", "QUIET", 6).within(Scenario::Hangs),
    find("front-waits-for-raft", "TOLD", 13).within(Scenario::Hangs),
    find("uncompared-history", "MODEL", 1).within(Scenario::OldDisks),
    find("ids-alone-compared", "MODEL", 1).within(Scenario::OldDisks),
    find_by_script("unconfirmed-conflict", "MODEL", "old_disks::only_a_quorum_decides_between_two_histories"),
    find_by_script(
        "reported-vote-adopted",
        "LIVE",
        "old_disks::a_leader_steps_down_for_an_election_that_it_has_forgotten",
    ),
    find_by_script(
        "link-before-comparison",
        "EQ",
        "old_disks::a_returning_member_gets_no_lease_from_its_former_leader",
    ),
    find_by_script("silent-dispute", "LIVE", "old_disks::only_a_quorum_decides_between_two_histories"),
    find_by_script(
        "second-leader-followed",
        "LIVE",
        "old_disks::a_leader_steps_down_for_an_election_that_it_has_forgotten",
    ),
    find_by_script("inherited-commit", "MODEL", "old_disks::a_leader_announces_only_commits_that_it_has"),
    find_by_script("later-term-kept", "LIVE", "old_disks::a_snapshot_replaces_entries_of_a_later_term"),
    find_by_script(
        "rival-writes-ignored",
        "DUR",
        "old_disks::the_writes_of_a_second_leader_of_a_term_are_kept",
    ),
    find_by_script(
        "pending-commands-ignored",
        "DUR",
        "old_disks::the_writes_of_a_term_that_a_later_leader_has_purged_are_kept",
    ),
    find("copy-votes", "DUR", 1).within(Scenario::OldDisks),
    find("copy-elects-any-log", "DUR", 1).within(Scenario::OldDisks),
    find("no-fence", "MODEL", 1).within(Scenario::Swap),
    find("any-copy-chosen", "DUR", 1).within(Scenario::Swap),
    find("export-while-serving", "DUR", 1).within(Scenario::Swap),
    find("short-log-counted", "DUR", 7).within(Scenario::Swap),
    find("weights-ignored", "DUR", 1).within(Scenario::Swap),
    find("fence-trusted", "LIVE", 18).within(Scenario::Swap),
    find_by_script("any-key-accepted", "KEY", "strangers::a_stranger_is_refused_from_the_first_start_on"),
    find_by_script("blank-trusts-all", "KEY", "strangers::a_stranger_is_refused_from_the_first_start_on"),
    find_by_script(
        "any-question-answered",
        "KEY",
        "strangers::a_stranger_is_refused_from_the_first_start_on",
    ),
    find_by_script("tolerated-for-ever", "KEY", "strangers::an_update_locks_a_stranger_out_after_the_delay"),
    find_by_script("key-not-stored", "KEY", "strangers::a_restarted_member_is_recognised_without_a_call"),
    find_by_script(
        "backlog-copied",
        "QUIET",
        "strain::a_burst_during_a_stall_disconnects_no_recursive_watcher",
    ),
    find_by_script("uncalled-leader-stays", "LIVE", "strain::a_leader_that_takes_no_calls_hands_over"),
    find_by_script("successor-not-called", "LIVE", "strain::a_leader_stays_if_no_voter_takes_new_calls"),
    find_by_script("announced-before-flush", "DUR", "commits::a_follower_waits_for_both_flushes"),
    find_by_script("committed-before-flush", "DUR", "commits::a_follower_waits_for_both_flushes"),
    find_by_script(
        "learner-commits",
        "DUR",
        "commits::a_learner_commits_nothing_even_while_it_gets_its_vote",
    ),
    find_by_script("two-of-five-commit", "DUR", "commits::two_of_five_voters_commit_nothing"),
    find_by_script(
        "joint-voters-commit",
        "DUR",
        "commits::a_learner_commits_nothing_even_while_it_gets_its_vote",
    ),
    find_by_script("sync-ignores-followers", "SEQ", "commits::a_sync_covers_the_commit_of_a_follower"),
    find_by_script(
        "lease-ignores-followers",
        "SES",
        "commits::leases_end_while_only_a_silent_follower_knows_a_commit",
    ),
    find_by_script("declined-commits", "SEQ", "commits::a_follower_commits_nothing_that_it_has_declined"),
    find_by_script(
        "restart-declines",
        "SEQ",
        "commits::a_restarted_follower_cannot_decline_what_it_has_committed",
    ),
    find_by_script(
        "announced-beside-a-laggard",
        "QUIET",
        "commits::a_leader_keeps_serving_if_one_follower_fails_while_the_other_lags",
    ),
];

/// The prefixes of findings before the colon: the checks of the checker, and those of the
/// simulation. START: a member does not start on its disk. TTL: a node is deleted early or never.
/// ASSERTION: an assertion of a member failed. COST: a request causes more work than its size
/// allows. MODEL: a member differs from the model of a scenario. QUIET: a client is disturbed without need. TOLD: a session
/// expires while its client is connected. KEY: a stranger is taken for a member, or the reverse.
const ORACLES: [&str; 16] = [
    "LIN",
    "SEQ",
    "ZX",
    "SES",
    "WAT",
    "DUR",
    "EQ",
    "LIVE",
    "START",
    "TTL",
    "ASSERTION",
    "COST",
    "MODEL",
    "QUIET",
    "TOLD",
    "KEY",
];
/// The CPU time of one run, in seconds. A run takes a few seconds, and detects hangs in virtual time itself. This limit is
/// for runs in which virtual time does not advance.
const CPU_S_MAX: u32 = 240;
/// The signal that ends a process at its limit of CPU time.
const SIGKILL: i32 = 9;
/// The number of parallel runs. The test machine has two cores.
const THREADS: usize = 2;

/// Maximum number of seeds for one mutant. A change in timing changes the events of every seed. If one seed in five
/// finds a mutant, one of the next seeds will find it again.
const SEEDS_MAX: u64 = 16;

/// The attempts to find the mutant, in order.
fn tries(by: By) -> impl Iterator<Item = By> {
    let seeds = match by {
        By::Seed(first) => first..first + SEEDS_MAX,
        By::Script(_) => 0..0,
    };
    let script = matches!(by, By::Script(_)).then_some(by);
    script.into_iter().chain(seeds.map(By::Seed))
}

#[test]
fn each_mutant_is_found() {
    let tried: Vec<_> = FINDS.iter().flat_map(Find::ways).collect();
    let next = AtomicUsize::new(0);
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while let Some((mutant, oracle, by)) = tried.get(next.fetch_add(1, Relaxed)) {
                    let found = tries(*by).find(|by| found(mutant, *by).contains(*oracle));
                    match found {
                        Some(found) => println!("{mutant}: {oracle} by {found:?}"),
                        None => {
                            panic!("{mutant} is not found by {oracle} with {by:?} or any seed tried after it")
                        }
                    }
                }
            });
        }
    });
}

#[test]
fn each_mutant_appears_in_the_sources_and_in_the_documentation() {
    let all: Vec<String> = MUTANTS.map(str::to_owned).to_vec();
    let found: Vec<_> = FINDS.iter().map(|find| find.mutant.to_owned()).collect();
    assert_eq!(found, all, "each is to be found, in the order of zke_tree::fault");
    let asked = sources::mutants_asked_for().expect("the sources can be read");
    assert_eq!(asked, all.iter().cloned().collect::<BTreeSet<_>>(), "each is in the sources");
    let document = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/internals/simulation.md");
    let document = fs::read_to_string(document).expect("the document can be read");
    let rows: Vec<_> = document.lines().filter_map(row).collect();
    let expected: Vec<_> = FINDS
        .iter()
        .map(|find| {
            let script = find.script.map_or_else(String::new, |(oracle, name)| format!("`{name}`, {oracle}"));
            [
                find.mutant.to_owned(),
                find.oracle.to_owned(),
                find.seed.map_or_else(String::new, |seed| seed.to_string()),
                script,
            ]
        })
        .collect();
    assert_eq!(rows, expected, "the table of docs/internals/simulation.md");
}

/// Parses a table row that starts with the name of a mutant. Returns the mutant, the check, the
/// seed, and the script if there is one. The column with the description is skipped.
fn row(line: &str) -> Option<[String; 4]> {
    let mut cells = line.split('|').map(str::trim);
    let (_, mutant, _does, oracle) = (cells.next()?, cells.next()?, cells.next()?, cells.next()?);
    let (seed, script) = (cells.next()?, cells.next()?);
    let mutant = mutant.strip_prefix('`')?.strip_suffix('`')?;
    MUTANTS.contains(&mutant).then(|| [mutant, oracle, seed, script].map(str::to_owned))
}

/// The checks that find a mutant.
fn found(mutant: &str, by: By) -> BTreeSet<String> {
    match by {
        By::Seed(seed) => run(mutant, &["mutants::one_seed".to_owned(), "--ignored".to_owned()], seed),
        By::Script(name) => run(mutant, &[format!("mutants::scripts::{name}")], 0),
    }
}

/// Runs a part of this test with the mutant enabled.
fn run(mutant: &str, part: &[String], seed: u64) -> BTreeSet<String> {
    // The limit is on CPU time, because the simulation may get little of it beside other tests.
    let output = Command::new("sh")
        .args(["-c", &format!("ulimit -t {CPU_S_MAX} && exec \"$@\" 2>&1"), "sh"])
        .arg(std::env::current_exe().expect("a test runs from a file"))
        .args(["--exact", "--nocapture"])
        .args(part)
        .env("ZKE_MUTANT", mutant)
        .env("ZKE_SIM_FIRST", seed.to_string())
        .env("RUST_BACKTRACE", "0")
        .output()
        .expect("this test can be run again");
    if output.status.signal() == Some(SIGKILL) {
        return BTreeSet::from(["LIVE".to_owned()]);
    }
    let said = String::from_utf8_lossy(&output.stdout);
    let oracle = |line: &str| line.split_once(':').map(|(oracle, _)| oracle.to_owned());
    said.lines().filter_map(oracle).filter(|oracle| ORACLES.contains(&oracle.as_str())).collect()
}

#[test]
#[ignore = "a part of the other tests, in a process of its own"]
fn one_seed() {
    let seed = std::env::var("ZKE_SIM_FIRST").map_or(1, |text| text.parse().expect("a number"));
    // The test harness prints the name of the test without a line break.
    println!();
    zke_consensus::fault::block_threads_with(zke_sim::block_running_thread);
    let find = FINDS.iter().find(|find| zke_tree::fault::is_on(find.mutant));
    let scenario = find.map_or(Scenario::Clients, |find| find.scenario);
    scenario.run(seed).findings.iter().for_each(|finding| println!("{finding}"));
}

/// Lists the seeds that find each mutant, or only the mutant in `ZKE_MUTANT_ONLY`.
#[test]
#[ignore = "long; ZKE_SIM_SEEDS chooses how many"]
fn which_seeds_find_which_mutant() {
    let seeds = std::env::var("ZKE_SIM_SEEDS").map_or(20, |text| text.parse().expect("a number"));
    let only = std::env::var("ZKE_MUTANT_ONLY").ok();
    for mutant in MUTANTS.iter().filter(|mutant| only.as_deref().is_none_or(|only| only == **mutant)) {
        let found: Vec<_> = (1..=seeds).map(|seed| (seed, found(mutant, By::Seed(seed)))).collect();
        let by: Vec<_> = found.iter().filter(|(_, by)| !by.is_empty()).collect();
        println!("{mutant}: {} of {seeds}: {by:?}", by.len());
    }
}
