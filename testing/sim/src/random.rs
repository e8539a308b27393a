//! One random run with clients, faults and the checker's judgement.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zke_check::event::Event;
use zke_check::{History, Verdict};
use zke_consensus::{AsyncRuntime, Options};
use zke_handle::{Habit, requests};
use zke_sim_runtime::SimRuntime;
use zke_tree::State;
use zke_wire::Id;
use zke_wire::keeper::Dialect;

use crate::chronicle::{self, Chronicle, Line};
use crate::client::{self, Client, Load, Steady};
use crate::nemesis::{self, Network, Plan};
use crate::world::{self, World};
use crate::{limits, stranger, ttl};

/// Time limit after the last fault until every member serves, and every client has written again.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(30);
/// Time limit for a `sync` on an open connection. If a disk hung when the faults ended, its flush
/// may take another five seconds.
const SYNC_DEADLINE: Duration = Duration::from_secs(10);
/// The pause before a client that was refused tries again.
const AGAIN_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for the first election.
const START_DEADLINE: Duration = Duration::from_secs(10);
/// Limit for the search that orders writes of unknown outcome. If a run exceeds it, it is undecided
/// and not a failure: there are many more seeds, and LIN is the only check that searches.
const SEARCH_STEPS: u64 = 200_000;
/// The number of last lines that are shown for a failed run.
const SHOWN: usize = 60;

/// The result of one seed.
pub struct Outcome {
    pub seed: u64,
    /// The record of the run, up to its end or a panic.
    pub lines: Vec<Line>,
    pub findings: Vec<String>,
    pub summary: String,
}

impl Outcome {
    /// Whether a member has applied a command of this kind successfully.
    pub fn has_applied(&self, kind: &'static str) -> bool {
        self.lines.contains(&Line::FirstApplied(kind))
    }

    /// Returns the number of notes that contain this text.
    pub fn notes(&self, text: &str) -> usize {
        self.lines
            .iter()
            .filter(|line| matches!(line, Line::Note { what, .. } if what.contains(text)))
            .count()
    }
}

/// Runs one seed and judges it.
pub fn run(seed: u64) -> Outcome {
    run_with(seed, Habit::Everything)
}

/// Like [`run`], with this habit for the clients that write.
pub fn run_with(seed: u64, writers: Habit) -> Outcome {
    let mut random = StdRng::seed_from_u64(seed);
    let mut options = options(&mut random);
    let mut shape = Shape::draw(&mut random);
    // The queue of the log holds a single write, some dozens, or all.
    options.log_queue_bytes = [0, 4 << 10, Options::LOG_QUEUE_BYTES][random.random_range(0..3)];
    if writers == Habit::Keeper {
        // A run has too few entries for a purge by their number, so only a limit in bytes causes snapshot transfers.
        (options.snapshot_log_bytes, shape.segment_bytes) = (Some(4 << 10), 4 << 10);
    }
    judged(seed, options, move |world| story(world, shape, writers))
}

/// Runs a scenario and judges what its clients saw.
pub fn judged<F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    options: Options,
    story: impl FnOnce(World) -> F + Send + 'static,
) -> Outcome {
    let kept = Arc::new(Mutex::new(None::<Arc<Chronicle>>));
    let keep = kept.clone();
    let ran = catch_unwind(AssertUnwindSafe(|| {
        world::run_with(seed, options, move |world| async move {
            *keep.lock() = Some(world.chronicle().clone());
            story(world).await;
        })
    }));
    match ran {
        Ok(lines) => judge(seed, lines),
        Err(panic) => {
            let lines = kept.lock().take().map(|chronicle| chronicle.take()).unwrap_or_default();
            let said = panic.downcast_ref::<String>().map(String::as_str);
            let said = said.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no words");
            let mut outcome = judge(seed, lines);
            outcome.findings.insert(0, finding_of(said));
            outcome
        }
    }
}

/// Converts a panic message into a finding. Messages of the harness already name their check. All others are assertions
/// of a member.
fn finding_of(said: &str) -> String {
    const ORACLES: [&str; 11] =
        ["EQ:", "LIVE:", "START:", "TTL:", "DUR:", "SES:", "SEQ:", "COST:", "MODEL:", "QUIET:", "TOLD:"];
    match said {
        said if ORACLES.iter().any(|oracle| said.starts_with(oracle)) => said.to_owned(),
        said => format!("ASSERTION: {said}"),
    }
}

/// The parameters of a run that depend on its seed.
#[derive(Debug, Clone, Copy)]
struct Shape {
    members: usize,
    clients: usize,
    /// The number of additional clients that only read.
    lookers: usize,
    plan: Plan,
    length: Duration,
    segment_bytes: u64,
}

impl Shape {
    fn draw(random: &mut StdRng) -> Shape {
        let network = match random.random_range(0..10) {
            0..5 => Some(Network::Variously),
            5..8 => Some(Network::Lastingly),
            _ => None,
        };
        // Make other faults rarer in runs with long network faults, which need enough undisturbed time.
        let besides = if network == Some(Network::Lastingly) { 0.3 } else { 1.0 };
        Shape {
            members: if random.random_bool(0.75) { 3 } else { 5 },
            clients: random.random_range(3..6),
            lookers: random.random_range(1..4),
            plan: Plan {
                network,
                processes: random.random_bool(0.8 * besides),
                membership: random.random_bool(0.4 * besides),
                slow_disks: random.random_bool(0.5 * besides),
            },
            length: Duration::from_secs(random.random_range(4..9)),
            // Segments hold either a few entries, so that the log often starts a new one, or some hundreds.
            segment_bytes: if random.random_bool(0.6) { 4 << 10 } else { world::SEGMENT_BYTES },
        }
    }
}

fn options(random: &mut StdRng) -> Options {
    // Make snapshots rare in some runs: a snapshot syncs the directory, including the names of the log's segments.
    let rare = random.random_bool(0.3);
    Options {
        session_timeout_ms_min: 2_000,
        container_check_interval_ms: 500,
        snapshot_entries: Some(random.random_range(if rare { 2_000..4_000 } else { 40..400 })),
        keep_entries: random.random_range(20..100),
        ..Options::default()
    }
}

async fn story(world: World, shape: Shape, writers: Habit) {
    if writers == Habit::Keeper {
        world.configure_front(|options| options.dialect = Dialect::Keeper);
    }
    world.note(format!("seed {}: {shape:?}", world.seed()));
    world.set_segment_bytes(shape.segment_bytes);
    world.note_histories();
    world.start_members(shape.members).await;
    world.wait_all_serving(START_DEADLINE).await;
    ttl::begin(&world).await;
    stranger::write(&world);
    let mut habits = vec![writers; shape.clients];
    habits.resize(shape.clients + shape.lookers, Habit::Looks);
    let crowd = Crowd::of(&world, &habits);
    limits::test(&world, habits.len() + 1).await;
    let until_us = world.chronicle().now_us() + u64::try_from(shape.length.as_micros()).unwrap_or(u64::MAX);
    nemesis::inject_faults(world.clone(), shape.plan, until_us).await;
    world.heal();
    crowd.end(&world).await;
    ttl::judge(&world, RECOVERY_DEADLINE).await;
    stranger::judge(&world);
}

/// The clients of a run.
pub struct Crowd {
    load: Arc<Load>,
    clients: Vec<<SimRuntime as AsyncRuntime>::JoinHandle<()>>,
}

impl Crowd {
    /// Starts this many clients with random requests.
    pub fn start(world: &World, count: usize) -> Crowd {
        Crowd::of(world, &vec![Habit::Everything; count])
    }

    /// Starts one client for each of these habits.
    pub fn of(world: &World, habits: &[Habit]) -> Crowd {
        Crowd::with(world, habits.iter().map(|habit| (*habit, None)).collect())
    }

    /// Like [`Crowd::of`], but clients can be [`Steady`].
    pub fn with(world: &World, clients: Vec<(Habit, Option<Steady>)>) -> Crowd {
        let load = Load::for_clients(clients.len());
        let run = |(number, (habit, steady))| {
            SimRuntime::spawn(Client::new(world.clone(), load.clone(), number, habit, steady).run())
        };
        Crowd { clients: clients.into_iter().enumerate().map(run).collect(), load }
    }

    /// Checks that a voter answers a `sync`. It may briefly refuse clients if its last lease is
    /// from before the network was repaired. If it accepts a connection, it must answer.
    async fn expect_sync(&self, world: &World, voter: usize) {
        let answered = async {
            loop {
                let synced = client::sync(world, self.clients.len(), voter);
                match SimRuntime::timeout(SYNC_DEADLINE, synced).await {
                    Ok(Some(())) => return,
                    Ok(None) => SimRuntime::sleep(AGAIN_INTERVAL).await,
                    Err(_) => panic!("LIVE: member {voter} serves, but does not answer a sync"),
                }
            }
        };
        let answered = SimRuntime::timeout(RECOVERY_DEADLINE, answered).await;
        assert!(answered.is_ok(), "LIVE: member {voter} refused clients for {RECOVERY_DEADLINE:?}");
    }

    /// Call this after all faults are repaired. Every voter must serve and answer a `sync`, every
    /// client must write again, and all members must agree. The common state is recorded.
    pub async fn end(self, world: &World) {
        let recovered = || {
            let voters = world.voters();
            !voters.is_empty() && voters.iter().all(|voter| world.serves(*voter))
        };
        assert!(
            world.holds_within(RECOVERY_DEADLINE, recovered).await,
            "LIVE: not every voter serves within {RECOVERY_DEADLINE:?} after the last fault"
        );
        let healed_us = world.chronicle().now_us();
        let wrote = world.holds_within(RECOVERY_DEADLINE, || self.load.all_served_since(healed_us)).await;
        assert!(wrote, "LIVE: a client was not served within {RECOVERY_DEADLINE:?} after the last fault");
        for voter in world.voters() {
            self.expect_sync(world, voter).await;
        }
        self.load.end();
        for client in self.clients {
            client.await.expect("a client does not panic");
        }
        world.wait_equal_among(&world.voters(), RECOVERY_DEADLINE).await;
        dump(world);
    }
}

/// Records the whole tree of one member.
fn dump(world: &World) {
    let member = world.voters()[0];
    let ensemble = world.member(member);
    let state = ensemble.state().read();
    let mut paths = vec!["/".to_owned()];
    let mut nodes = 0;
    while let Some(path) = paths.pop() {
        nodes += 1;
        paths.extend(dump_node(world, &state, path));
    }
    let (at_us, zxid) = (world.chronicle().now_us(), state.last_zxid().0);
    world.chronicle().saw(Event::Dump { at_us, zxid, roots: vec!["/".to_owned()], nodes });
}

/// Records one node. Returns the paths of its children.
fn dump_node(world: &World, state: &State, path: String) -> Vec<String> {
    let reader = [Id::new("super", "")];
    let (data, stat) = state.get_data(&path, &reader).expect("a super user may read it");
    let (children, _) = state.get_children(&path, &reader).expect("a super user may read it");
    let above = path.trim_end_matches('/').to_owned();
    let text = String::from_utf8_lossy(&data.unwrap_or_default()).as_ref().into();
    world.chronicle().saw(Event::Node { path, data: Some(text), stat: requests::fields(&stat) });
    children.into_iter().map(|name| format!("{above}/{name}")).collect()
}

fn judge(seed: u64, lines: Vec<Line>) -> Outcome {
    let history = match History::of(chronicle::events(&lines)) {
        Ok(history) => history,
        Err(error) => {
            let findings = vec![format!("the history cannot be read: {error}")];
            return Outcome { seed, lines, findings, summary: String::new() };
        }
    };
    let limits = zke_check::Options { search_steps: SEARCH_STEPS, ..zke_check::Options::default() };
    let report = zke_check::check(&history, &limits);
    let own = lines
        .iter()
        .find_map(|line| if let Line::Finding(first) = line { Some(first.clone()) } else { None });
    let checked = report.findings.iter().map(|finding| format!("{}: {}", finding.oracle, finding.message));
    let findings: Vec<String> = own.into_iter().chain(checked).collect();
    let undecided = if report.verdict() == Verdict::Undecided { "; UNDECIDED" } else { "" };
    let figures = &report.figures;
    let summary = format!(
        "{} operations, {} writes acknowledged, {} unknown, {} reads, {} watch events{undecided}",
        figures.operations,
        figures.acknowledged_writes,
        figures.unknown_writes,
        figures.reads,
        figures.watch_events
    );
    Outcome { seed, lines, findings, summary }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let from = self.lines.len().saturating_sub(SHOWN);
        writeln!(
            f,
            "seed {}: the last {} of {} lines:",
            self.seed,
            self.lines.len() - from,
            self.lines.len()
        )?;
        for line in &self.lines[from..] {
            writeln!(f, "{line}")?;
        }
        for finding in &self.findings {
            writeln!(f, "{finding}")?;
        }
        write!(
            f,
            "again: ZKE_SIM_FIRST={} ZKE_SIM_SEEDS=1 cargo test -p zke-sim no_seed -- --nocapture",
            self.seed
        )
    }
}
