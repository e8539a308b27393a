//! A state that a malicious client has prepared, and the measured cost of requests in it.

use bytes::Bytes;
use stats_alloc::{Region, Stats};
use zke_tree::{
    Children, Command, LogIndex, MemberId, Missed, Now, Origin, Proposal, Settings, State, Term, WatchKind,
    WatchTable, WriteOp,
};
use zke_wire::{Acl, Id, SessionId, Zxid};

use crate::ALLOCATOR;
use crate::requests::{
    LARGE_NODES, LIMITS, Request, VERY_WIDE, WATCHED, Workload, address, auth, deep, watched,
};

/// The cost of one request.
#[derive(Debug, Default)]
pub struct Cost {
    /// The size of the request, of its reply, and of the parts that have their own limits.
    pub paid_bytes: usize,
    /// The size of the client's identities, which are sent with the request.
    pub proved_bytes: usize,
    pub log_bytes: usize,
    pub allocated_bytes: usize,
    /// CPU time of this thread under the state's lock, so that other load on the machine does not
    /// matter.
    pub ns: u64,
}

/// The session of the requests. Its client has one address, which the last entry of every list allows.
const SESSION: SessionId = SessionId(1);
const ORIGIN: Origin = Origin { member: MemberId(1), incarnation: 1 };
/// The allowed cost for each watch that an event triggers, and for each ephemeral node of a
/// session, in bytes of a request.
const TOLD_BYTES: usize = 100;
/// A list of this many children must not be copied under the state's lock.
const VERY_MANY: usize = 20_000;
const LARGE_BYTES: usize = 1 << 20;

pub struct Scene {
    state: State,
    watches: WatchTable<usize>,
    sequence: u64,
    sessions: i64,
    plain: Vec<Id>,
    proved: Vec<Id>,
}

impl Scene {
    pub fn prepare(size: usize) -> Self {
        let plain = vec![Id::new("ip", "10.255.255.255")];
        let users = (0..62).map(|user| Id::new("digest", format!("{user:0>480}:{}", "x".repeat(20))));
        let proved = plain.iter().cloned().chain(users).collect();
        let (state, watches) = (State::new(), WatchTable::new());
        let mut scene = Self { state, watches, sequence: 0, sessions: SESSION.0, plain, proved };
        scene.apply(Command::CreateSession { session: SESSION, password: [0; 16], timeout_ms: 1 });
        // The limits on the cost of requests need apply level 2.
        scene.apply(Command::RaiseApplyLevel { to: 2 });
        scene.apply(Command::Configure { expect: Zxid(0), servers: "server.1=a:1:2".to_owned() });
        scene.create("/wide", "", vec![Acl::open()]);
        (0..size).for_each(|number| scene.create(&format!("/wide/{number}"), "", vec![Acl::open()]));
        for depth in 0..=size {
            scene.create(&deep(depth), "", vec![Acl::open()]);
            scene.watches.arm_recursive(&deep(depth), depth % 3);
        }
        scene.create(WATCHED, "", vec![Acl::open()]);
        (0..size).for_each(|number| scene.create(&watched(number), "", vec![Acl::open()]));
        for watcher in 0..size {
            scene.watches.arm_persistent(WATCHED, watcher);
            scene.watches.arm_recursive(WATCHED, watcher);
            scene.watches.arm_data(&watched(watcher), watcher);
            scene.watches.arm_recursive("/", watcher % 10);
        }
        scene.create(VERY_WIDE, "", vec![Acl::open()]);
        for number in 0..VERY_MANY.max(40 * size) {
            scene.create(&format!("{VERY_WIDE}/{number}"), "", vec![Acl::open()]);
        }
        for number in 0..size / 10 {
            let last = Acl { perms: ((number as i32 + 1) << 5) | 31, id: Id::new("ip", "10.0.0.0/8") };
            let acl = (0..900).map(address).map(|entry| Acl { perms: 0, ..entry }).chain([last]).collect();
            scene.create(&format!("/listed-{number}"), "", acl);
        }
        for number in 0..LARGE_NODES {
            scene.create(&format!("/large-{number}"), &"x".repeat(LARGE_BYTES), vec![Acl::open()]);
        }
        for path in ["/quoted", "/zookeeper/quota/quoted"] {
            scene.create(path, "", vec![Acl::open()]);
        }
        scene.create(LIMITS, &"count=1000000000,".repeat(10 * size), vec![Acl::open()]);
        scene.create("/zookeeper/quota/quoted/zookeeper_stats", "", vec![Acl::open()]);
        scene
    }

    /// The time per byte of a multi that creates small nodes, in ns. Other requests are compared
    /// with it, because it depends on the machine and the compiler.
    pub fn calibrate(&mut self) -> f64 {
        let multi = |round: usize| {
            let create = |number| WriteOp::Create {
                path: format!("/calibrate-{round}-{number}"),
                data: None,
                acl: vec![Acl::open()],
                flags: 0,
                with_stat: false,
            };
            Request {
                kind: "",
                what: Workload::Write(WriteOp::Multi { ops: (0..500).map(create).collect() }),
                proved: false,
            }
        };
        let costs = (0..5).map(|round| self.cost_of(&multi(round)));
        costs.map(|cost| cost.ns as f64 / cost.paid_bytes as f64).fold(f64::MAX, f64::min)
    }

    pub fn cost_of(&mut self, request: &Request) -> Cost {
        let identities = if request.proved { self.proved.clone() } else { self.plain.clone() };
        match &request.what {
            Workload::Write(op) => {
                let mut op = op.clone();
                op.empty_invalid_lists(&identities);
                self.write(Command::Client { session: SESSION, attach_epoch: 0, identities, op })
            }
            Workload::Close { ephemerals } => self.close(*ephemerals),
            read => self.read(read, &identities),
        }
    }

    /// Creates `many` small nodes as a client with the maximum number of identities. Returns the memory that stays
    /// allocated per node.
    pub fn kept_by_creates(&mut self, many: usize) -> usize {
        let region = Region::new(ALLOCATOR);
        for number in 0..many {
            let (path, acl) = (format!("/kept-{number}"), vec![auth(number)]);
            let op = WriteOp::Create { path, data: None, acl, flags: 0, with_stat: false };
            let identities = self.proved.clone();
            self.apply(Command::Client { session: SESSION, attach_epoch: 0, identities, op });
        }
        let Stats { bytes_allocated, bytes_deallocated, .. } = region.change();
        bytes_allocated.saturating_sub(bytes_deallocated) / many
    }

    /// Opens `many` sessions with different lists of identities of the maximum size. Returns the memory that the
    /// beginning of a snapshot and its first small step then allocate.
    pub fn allocated_by_snapshot_of_sessions(&mut self, many: usize) -> usize {
        for number in 0..many {
            self.sessions += 1;
            let session = SessionId(self.sessions);
            self.apply(Command::CreateSession { session, password: [0; 16], timeout_ms: 1 });
            let mut identities = self.proved.clone();
            identities.push(Id::new("digest", format!("{number}:x")));
            self.apply(Command::Identify { session, attach_epoch: 0, identities });
        }
        allocated(|| {
            let mut snapshot = self.state.snapshot_begin();
            self.state.snapshot_next(&mut snapshot, &mut Vec::new(), 64 << 10);
        })
    }

    /// Returns the time for a multi that checks 100 nodes, each with a different list of this length, in ns.
    pub fn ns_of_checks(&mut self, entries: usize) -> u64 {
        let mut ops = Vec::new();
        for number in 0..100 {
            let (path, others) = (format!("/checked-{entries}-{number}"), number..number + entries - 1);
            self.create(&path, "", others.map(address).chain([Acl::open()]).collect());
            ops.push(WriteOp::Check { path, version: -1 });
        }
        let request = Request { kind: "", what: Workload::Write(WriteOp::Multi { ops }), proved: false };
        (0..5).map(|_| self.cost_of(&request).ns).fold(u64::MAX, u64::min)
    }

    fn close(&mut self, ephemerals: usize) -> Cost {
        self.sessions += 1;
        let session = SessionId(self.sessions);
        self.apply(Command::CreateSession { session, password: [0; 16], timeout_ms: 1 });
        let mut owned_bytes = 0;
        for number in 0..ephemerals {
            let path = format!("/ephemeral-{number}");
            owned_bytes += TOLD_BYTES + path.len();
            let op =
                WriteOp::Create { path, data: None, acl: vec![auth(number)], flags: 1, with_stat: false };
            let identities = self.proved.clone();
            self.apply(Command::Client { session, attach_epoch: 0, identities, op });
        }
        let mut cost = self.write(Command::CloseSession { session, attach_epoch: 0 });
        cost.paid_bytes += owned_bytes;
        cost
    }

    fn create(&mut self, path: &str, data: &str, acl: Vec<Acl>) {
        let (path, data) = (path.to_owned(), Some(Bytes::copy_from_slice(data.as_bytes())));
        let op = WriteOp::Create { path, data, acl, flags: 0, with_stat: false };
        self.apply(Command::Client { session: SESSION, attach_epoch: 0, identities: self.plain.clone(), op });
    }

    /// Applies a write that sets up the scene. It must succeed.
    fn apply(&mut self, command: Command) {
        let encoded = self.proposal(command).encode();
        let proposal = Proposal::decode(encoded).expect("what was encoded is decoded");
        self.state
            .apply(&proposal, &mut |_, applied| assert!(applied.result.is_ok(), "{:?}", applied.result));
    }

    fn proposal(&mut self, command: Command) -> Proposal {
        self.sequence += 1;
        self.state.begin_entry(LogIndex(self.sequence), Term(1));
        let settings = Settings { reconfig_enabled: true, enforce_quota: true, ..Settings::default() };
        Proposal {
            now: Now::default(),
            settings,
            origin: ORIGIN,
            first_sequence: self.sequence,
            commands: vec![command],
        }
    }

    fn write(&mut self, command: Command) -> Cost {
        let proved_bytes = match &command {
            Command::Client { identities, .. } => {
                identities.iter().map(|id| id.scheme.len() + id.id.len() + 2).sum()
            }
            _ => 0,
        };
        let encoded = self.proposal(command).encode();
        let log_bytes = encoded.len();
        // A write costs the most when a snapshot has just begun and needs the original of every node.
        let _snapshot = self.state.snapshot_begin();
        let (state, watches) = (&mut self.state, &mut self.watches);
        let mut told = 0;
        let mut ns = 0;
        let allocated_bytes = allocated(|| {
            let proposal = Proposal::decode(encoded).expect("what was encoded is decoded");
            ns = processor_ns(|| {
                state.apply(&proposal, &mut |_, applied| {
                    let notices = watches.trigger_all(applied.events).notices;
                    told += notices.iter().map(|notice| notice.lists.len()).sum::<usize>();
                });
            });
        });
        let paid_bytes = log_bytes - proved_bytes + TOLD_BYTES * told;
        Cost { paid_bytes, proved_bytes, log_bytes, allocated_bytes, ns }
    }

    fn read(&mut self, read: &Workload, identities: &[Id]) -> Cost {
        let (state, watches) = (&self.state, &mut self.watches);
        let (mut bytes, mut ns) = (0, 0);
        let allocated_bytes = allocated(|| {
            ns = processor_ns(|| bytes = answer(state, watches, read, identities));
        });
        Cost { paid_bytes: bytes, allocated_bytes, ns, ..Cost::default() }
    }
}

/// Returns the size of the request and the reply together.
fn answer(state: &State, watches: &mut WatchTable<usize>, read: &Workload, identities: &[Id]) -> usize {
    /// The size of the headers and a stat.
    const FIXED_BYTES: usize = 100;
    const WATCHER: usize = usize::MAX;
    FIXED_BYTES
        + match read {
            Workload::GetData(path) => {
                path.len() + state.data(path, identities).map_or(0, |(data, _)| data.map_or(0, <[u8]>::len))
            }
            Workload::GetAcl(path) => {
                let entry_bytes = |entry: &Acl| 12 + entry.id.scheme.len() + entry.id.id.len();
                let acl = state.get_acl(path, identities);
                path.len() + acl.map_or(0, |(acl, _)| acl.iter().map(entry_bytes).sum())
            }
            Workload::GetChildren(path) => {
                let copied = match state.children(path, identities) {
                    Ok((Children::Few(names), _)) if names.len() < VERY_MANY => names,
                    _ => Vec::new(),
                };
                path.len() + copied.iter().map(|name| 4 + name.len()).sum::<usize>()
            }
            Workload::MultiRead(paths) => {
                let reads = state.reads_of(identities);
                let read = |path: &String| {
                    let data = reads.data(path).map_or(0, |(data, _)| data.map_or(0, <[u8]>::len));
                    let names = reads.get_children(path).map_or_else(|_| Vec::new(), |(names, _)| names);
                    4 + path.len() + data + names.iter().map(|name| 4 + name.len()).sum::<usize>()
                };
                paths.iter().map(read).sum()
            }
            Workload::CountBelow(path) => {
                let _ = state.all_children_number(path, identities);
                path.len()
            }
            Workload::GetEphemerals(prefix) => {
                prefix.len() + state.ephemerals(SESSION, prefix).iter().map(String::len).sum::<usize>()
            }
            Workload::SetWatches(paths) => {
                let missed =
                    Missed::since(state, Zxid(0), paths.clone(), paths.clone(), paths.clone(), identities);
                watches.arm_all(&missed, WATCHER);
                watches.remove_watcher(WATCHER);
                3 * paths.iter().map(|path| 4 + path.len()).sum::<usize>()
            }
            Workload::Watch(path) => {
                watches.arm_recursive(path, WATCHER);
                assert!(watches.is_armed(path, WatchKind::PersistentRecursive, WATCHER));
                watches.disarm(path, WatchKind::Any, WATCHER);
                path.len()
            }
            Workload::Write(_) | Workload::Close { .. } => panic!("no read: {read:?}"),
        }
}

fn allocated(work: impl FnOnce()) -> usize {
    let region = Region::new(ALLOCATOR);
    work();
    let Stats { bytes_allocated, bytes_reallocated, .. } = region.change();
    bytes_allocated + usize::try_from(bytes_reallocated).unwrap_or(0)
}

fn processor_ns(work: impl FnOnce()) -> u64 {
    let now = || {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
    };
    let before = now();
    work();
    now() - before
}
