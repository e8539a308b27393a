//! Tests snapshots that are made during writes, and damaged snapshots.

use proptest::collection::vec;
use proptest::prelude::*;
use zke_tree::{Age, CONFIG_PATH, Command, Snapshot, SnapshotCheck, SnapshotReader, State, WriteOp};
use zke_wire::{Acl, Id, SessionId, Zxid};

use crate::ensemble::Ensemble;
use crate::random;

/// Everything that clients can read, and the digest.
fn dump(state: &State) -> String {
    let superuser = [Id::new("super", "")];
    let mut lines = Vec::new();
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        let (data, stat) = state.get_data(&path, &superuser).expect("a child that is listed is there");
        let below = state.all_children_number(&path, &superuser);
        lines.push(format!("{path} {data:?} {stat:?} {below:?} {:?}", state.get_acl(&path, &superuser)));
        let (children, _) = state.get_children(&path, &superuser).expect("the node is there");
        paths.extend(children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
    }
    lines.sort_unstable();
    lines.extend(state.sessions().map(|session| {
        let ephemerals = session.num_ephemerals();
        format!(
            "{} {:?} {} {} {ephemerals}",
            session.id, session.password, session.timeout_ms, session.attach_epoch
        )
    }));
    let (applied, zxid, now) = (state.applied(), state.last_zxid(), state.now());
    lines.push(format!("{applied:?} {zxid} {now:?} {} {}", state.serving(), state.control_epoch()));
    let counts = (state.node_count(), state.ephemerals_count(), state.approximate_data_size());
    lines.push(format!("{counts:?} {:x}", state.digest()));
    lines.join("\n")
}

pub fn whole(state: &mut State) -> Vec<u8> {
    let mut snapshot = state.snapshot_begin();
    let mut bytes = Vec::new();
    assert!(state.snapshot_next(&mut snapshot, &mut bytes, usize::MAX));
    bytes
}

/// The check for a snapshot that begins now.
fn check_of(state: &mut State) -> SnapshotCheck {
    let mut snapshot = state.snapshot_begin();
    SnapshotCheck::new(std::iter::from_fn(|| state.snapshot_parents(&mut snapshot, 1_000)).flatten())
}

fn passes(mut check: SnapshotCheck, bytes: &[u8]) -> bool {
    check.feed(bytes).and_then(|()| check.finish()).is_ok()
}

pub fn filled(commands: Vec<Command>) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for command in commands {
        ensemble.now.wall_ms += 1;
        ensemble.now.age = Some(Age::from_ms(ensemble.now.wall_ms.unsigned_abs()));
        ensemble.apply(command);
    }
    ensemble
}

proptest! {
    /// Some commands are applied before the snapshot starts, others between its steps.
    #[test]
    fn a_snapshot_is_the_state_at_its_beginning(
        before in vec(random::command(), 0..150),
        between in vec(vec(random::command(), 0..20), 0..40),
        step_bytes in 1..400usize,
        chunk_bytes in 1..400usize,
    ) {
        let mut ensemble = filled(before);
        let expected = dump(&ensemble.state);
        let mut snapshot = ensemble.state.snapshot_begin();
        let mut bytes = Vec::new();
        let mut writes = between.into_iter();
        while !ensemble.state.snapshot_next(&mut snapshot, &mut bytes, step_bytes) {
            for command in writes.next().unwrap_or_default() {
                ensemble.apply(command);
            }
        }
        let restored = State::restore(bytes.chunks(chunk_bytes)).expect("a whole snapshot");
        prop_assert_eq!(dump(&restored), expected);
    }

    /// A false alarm would stop all members. Commands are applied before each step of the search and of the snapshot.
    #[test]
    fn a_snapshot_passes_its_check_despite_writes(
        before in vec(random::command(), 0..150),
        between in vec(vec(random::command(), 0..20), 0..40),
        step_bytes in 1..400usize,
    ) {
        let mut ensemble = filled(before);
        let mut snapshot = ensemble.state.snapshot_begin();
        let mut writes = between.into_iter();
        let mut write = |ensemble: &mut Ensemble| {
            for command in writes.next().unwrap_or_default() {
                ensemble.apply(command);
            }
        };
        let parents = std::iter::from_fn(|| {
            write(&mut ensemble);
            ensemble.state.snapshot_parents(&mut snapshot, step_bytes)
        });
        let check = SnapshotCheck::new(parents.flatten());
        let mut bytes = Vec::new();
        while !ensemble.state.snapshot_next(&mut snapshot, &mut bytes, step_bytes) {
            write(&mut ensemble);
        }
        prop_assert!(passes(check, &bytes));
    }

    #[test]
    fn the_check_refuses_what_a_restore_refuses(
        commands in vec(random::command(), 0..60),
        at: prop::sample::Index,
        flip in 1..=255u8,
    ) {
        let mut ensemble = filled(commands);
        let check = check_of(&mut ensemble.state);
        let mut bytes = whole(&mut ensemble.state);
        let at = at.index(bytes.len());
        bytes[at] ^= flip;
        prop_assert!(!passes(check, &bytes) || State::restore([&bytes]).is_ok());
    }

    /// A snapshot that was dropped half-way has no effect, and the next one is correct.
    #[test]
    fn a_dropped_snapshot_does_not_affect_the_next_snapshot(
        before in vec(random::command(), 0..60),
        after in vec(random::command(), 1..60),
        steps in 0..5,
    ) {
        let mut ensemble = filled(before);
        let mut snapshot = ensemble.state.snapshot_begin();
        for _ in 0..steps {
            ensemble.state.snapshot_next(&mut snapshot, &mut Vec::new(), 50);
        }
        drop(snapshot);
        for command in after {
            ensemble.apply(command);
        }
        let expected = dump(&ensemble.state);
        let bytes = whole(&mut ensemble.state);
        prop_assert_eq!(dump(&State::restore([bytes]).expect("a whole snapshot")), expected);
    }

    /// A damaged snapshot may be accepted only if the damaged number has no meaning outside the snapshot.
    #[test]
    fn a_damaged_snapshot_is_refused(
        commands in vec(random::command(), 0..60),
        at: prop::sample::Index,
        flip in 1..=255u8,
    ) {
        let mut ensemble = filled(commands);
        let mut bytes = whole(&mut ensemble.state);
        let at = at.index(bytes.len());
        prop_assert!(State::restore([&bytes[..at]]).is_err());
        bytes[at] ^= flip;
        if let Ok(restored) = State::restore([&bytes]) {
            prop_assert_eq!(dump(&restored), dump(&ensemble.state));
        }
        bytes[at] ^= flip;
        bytes.push(0);
        prop_assert!(State::restore([&bytes]).is_err());
    }

    #[test]
    fn random_bytes_are_refused_without_panic(bytes in vec(any::<u8>(), 0..300)) {
        prop_assert!(State::restore([&bytes]).is_err());
    }
}

#[test]
fn a_snapshot_contains_the_original_of_a_large_node() {
    let (session, path, version) = (SessionId(1), || "/large".to_owned(), -1);
    let client = |op| Command::Client { session, attach_epoch: 0, identities: Vec::new(), op };
    let create = |path| {
        let data = Some(vec![b'x'; 10_000].into());
        WriteOp::Create { path, data, acl: vec![Acl::open()], flags: 0, with_stat: false }
    };
    let delete = || WriteOp::Delete { path: path(), version };
    let changes = [
        delete(),
        WriteOp::SetData { path: path(), data: None, version },
        create("/large/child".to_owned()),
        // The second delete fails, so the first is undone.
        WriteOp::Multi { ops: vec![delete(), delete()] },
    ];
    for change in changes {
        let open = Command::CreateSession { session, password: [1; 16], timeout_ms: 4_000 };
        let mut ensemble = filled(vec![open]);
        assert!(ensemble.apply(client(create(path()))).result.is_ok());
        let expected = dump(&ensemble.state);
        let (mut snapshot, mut bytes) = (ensemble.state.snapshot_begin(), Vec::new());
        ensemble.apply(client(change));
        assert!(ensemble.state.snapshot_next(&mut snapshot, &mut bytes, usize::MAX));
        assert_eq!(dump(&State::restore([bytes]).expect("a whole snapshot")), expected);
        let changed = State::restore([whole(&mut ensemble.state)]).expect("a whole snapshot");
        assert_eq!(dump(&changed), dump(&ensemble.state));
    }
}

#[test]
fn a_snapshot_with_nodes_before_their_parents_passes_its_check() {
    let session = SessionId(1);
    let mut ensemble = filled(vec![Command::CreateSession { session, password: [1; 16], timeout_ms: 4_000 }]);
    let create = |path: &str| {
        let (path, acl) = (path.to_owned(), vec![Acl::open()]);
        WriteOp::Create { path, data: None, acl, flags: 0, with_stat: false }
    };
    let delete = |path: &str| WriteOp::Delete { path: path.to_owned(), version: -1 };
    // The slot that was freed last is used first.
    let flat = ["/x", "/y", "/z"];
    for op in [flat.map(create), flat.map(delete), ["/a", "/a/b", "/a/b/c"].map(create)].into_iter().flatten()
    {
        let command = Command::Client { session, attach_epoch: 0, identities: Vec::new(), op };
        assert!(ensemble.apply(command).result.is_ok());
    }
    let check = check_of(&mut ensemble.state);
    assert!(passes(check, &whole(&mut ensemble.state)));
}

/// The data of an archive that release 0.1.0 has written.
const VERSION_1: &[u8] = include_bytes!("snapshot-version-1.bin");

#[test]
fn a_snapshot_of_version_1_is_read_in_chunks_of_any_size_and_written_as_version_2() {
    /// The version follows the kind and the length of the first frame.
    const VERSION_AT: usize = 5;
    let mut state = State::restore([VERSION_1]).expect("a whole snapshot");
    for chunk_bytes in 1..100 {
        let restored = State::restore(VERSION_1.chunks(chunk_bytes)).expect("a whole snapshot");
        assert_eq!(dump(&restored), dump(&state));
    }
    let written = whole(&mut state);
    assert_eq!((VERSION_1[VERSION_AT], written[VERSION_AT]), (1, 2));
    assert_eq!(dump(&State::restore([written]).expect("a whole snapshot")), dump(&state));
}

#[test]
fn a_damaged_snapshot_of_version_1_is_refused() {
    let expected = dump(&State::restore([VERSION_1]).expect("a whole snapshot"));
    for at in 0..VERSION_1.len() {
        assert!(State::restore([&VERSION_1[..at]]).is_err());
        let mut bytes = VERSION_1.to_vec();
        bytes[at] ^= 0x41;
        if let Ok(restored) = State::restore([bytes]) {
            assert_eq!(dump(&restored), expected, "byte {at}");
        }
    }
}

#[test]
#[should_panic = "one snapshot at a time"]
fn two_snapshots_at_once_panic() {
    let mut state = State::new();
    let _first: Snapshot = state.snapshot_begin();
    state.snapshot_begin();
}

#[test]
fn a_restored_state_continues_like_the_original() {
    let mut first = filled(Vec::new());
    let bytes = whole(&mut first.state);
    let mut reader = SnapshotReader::new();
    for byte in &bytes {
        reader.feed(&[*byte]).expect("the bytes are right so far");
    }
    let restored = reader.finish().expect("a whole snapshot");
    assert_eq!(restored.digest(), first.state.digest());
    assert_eq!(restored.node_count(), 5);
}

#[test]
fn a_snapshot_contains_the_server_list_that_a_client_has_overwritten() {
    let mut ensemble = filled((2..=4).map(|to| Command::RaiseApplyLevel { to }).collect());
    let (session, servers) = (SessionId(1), "server.1=h1:1:2".to_owned());
    ensemble.apply(Command::CreateSession { session, password: [1; 16], timeout_ms: 4_000 });
    ensemble.apply(Command::Configure { expect: Zxid(0), servers });
    let before = ensemble.state.configuration();
    let (path, data, version) = (CONFIG_PATH.to_owned(), Some("hello".into()), -1);
    let op = WriteOp::SetData { path, data, version };
    let identities = vec![Id::new("super", "")];
    let written = ensemble.apply(Command::Client { session, attach_epoch: 0, identities, op });
    assert!(written.result.is_ok(), "{written:?}");
    let restored = State::restore([whole(&mut ensemble.state)]).expect("a whole snapshot");
    assert_eq!(dump(&restored), dump(&ensemble.state));
    assert!(before.is_some() && restored.configuration() == before);
}
