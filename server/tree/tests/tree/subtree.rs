//! Tests the reading of nodes from a snapshot, and the restore of a subtree.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use zke_tree::{
    Age, Command, NodeChange, NodeReader, Owner, Pass, Reply, RestoreBatch, RestoreNode, RestoreRequest,
    RestoreResult, RestoreStop, SUBTREE_LEVEL, SnapshotNode, State, StateBuilder, StoredNode, WriteOp,
};
use zke_wire::{Acl, ErrorCode, Id, SessionId, Zxid, path, perms};

use crate::ensemble::Ensemble;
use crate::random;
use crate::snapshot::{filled, whole};

/// The visited nodes and the number of passes. `None` if the path is missing.
fn read(state: &mut State, path: &str) -> Option<(Vec<SnapshotNode>, usize)> {
    read_with(NodeReader::new(path), state)
}

fn read_with(mut reader: NodeReader, state: &mut State) -> Option<(Vec<SnapshotNode>, usize)> {
    let (content, mut nodes, mut passes) = (whole(state), Vec::new(), 1);
    loop {
        content
            .chunks(97)
            .try_for_each(|chunk| reader.feed(chunk, &mut |node| nodes.push(node)))
            .expect("intact");
        match reader.end_pass().expect("complete") {
            Pass::Again => passes += 1,
            Pass::Done => return Some((nodes, passes)),
            Pass::NoSuchPath => return None,
        }
    }
}

fn serving_at(level: u32) -> Ensemble {
    let mut live = Ensemble::new();
    (2..=level).for_each(|to| drop(live.apply(Command::RaiseApplyLevel { to })));
    live.apply(Command::SetServing { control_epoch: 0, serving: true });
    live.apply(Command::CreateSession { session: SessionId(1), password: [1; 16], timeout_ms: 4_000 });
    live
}

fn write(live: &mut Ensemble, op: WriteOp) -> Reply {
    live.apply(Command::Write { session: SessionId(1), attach_epoch: 0, op }).result.expect("a valid write")
}

fn create(live: &mut Ensemble, path: &str, flags: i32) -> Reply {
    write(
        live,
        WriteOp::Create { path: path.into(), data: None, acl: vec![Acl::open()], flags, with_stat: false },
    )
}

fn delete(live: &mut Ensemble, path: &str) {
    write(live, WriteOp::Delete { path: path.into(), version: -1 });
}

fn node(path: &str) -> RestoreNode {
    let (data, acl) = (Some("old".into()), vec![Acl { perms: perms::READ | perms::CREATE, ..Acl::open() }]);
    RestoreNode {
        path: path.into(),
        data,
        acl,
        owner: Owner::Nobody,
        version: 0,
        aversion: 0,
        next_sequence: 0,
    }
}

fn batch(path: &str, nodes: impl Into<Vec<RestoreNode>>) -> RestoreBatch {
    let request = RestoreRequest { token: "t".into(), path: path.into(), overwrite: false };
    RestoreBatch { request, source: Some([1; 32]), position: 0, nodes: nodes.into(), is_last: true }
}

/// Applies a batch, checks the estimates of its size, and replaces the state by its snapshot.
fn restore(live: &mut Ensemble, batch: &RestoreBatch) -> RestoreResult {
    let command = Command::Restore(Box::new(batch.clone()));
    let bytes_max = live.state.snapshot_bytes() + command.growth_bytes(Some(&live.state));
    let Ok(Reply::Restored(result)) = live.apply(command).result else { panic!("no result") };
    let content = whole(&mut live.state);
    assert!((content.len() as u64..=bytes_max).contains(&live.state.snapshot_bytes()));
    live.state = State::restore([content]).expect("its own snapshot");
    *result
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_tree_is_read_parents_first_and_restored(commands in vec(random::command(), 0..200), level in 1..=2u32) {
        let mut old = filled([vec![Command::RaiseApplyLevel { to: level }], commands].concat()).state;
        let (nodes, _) = read(&mut old, "/").expect("the root");
        let mut live = serving_at(SUBTREE_LEVEL);
        let mut all = batch("/", nodes.iter().cloned().map(RestoreNode::from).collect::<Vec<_>>());
        all.request.overwrite = true;
        let preview = live.state.preview_restore(&all);
        prop_assert_eq!(restore(&mut live, &all).changes, preview.changes);
        let (admin, mut seen) = ([Id::new("super", "")], BTreeSet::new());
        for SnapshotNode { path, data, acl, stat, owner, .. } in nodes {
            prop_assert!(path::parent(&path).is_none_or(|parent| seen.contains(parent)) && seen.insert(path.clone()));
            prop_assert_eq!(old.get_data(&path, &admin), Ok((data.clone(), stat)));
            prop_assert_eq!((old.get_acl(&path, &admin), old.owner(&path, &admin)), (Ok((acl.to_vec(), stat)), Ok(owner)));
            if owner.session().is_none() && path != "/" && !path.starts_with("/zookeeper") {
                let (new_data, new) = live.state.get_data(&path, &admin).expect("it was restored");
                prop_assert_eq!((new_data, new.version, new.aversion), (data, stat.version, stat.aversion));
                prop_assert_eq!((live.state.owner(&path, &admin), new.czxid), (Ok(owner), live.state.last_zxid()));
                prop_assert_eq!(live.state.get_acl(&path, &admin), Ok((acl.to_vec(), new)));
            }
        }
        prop_assert_eq!((seen.len(), live.state.ephemerals_count()), (old.node_count() - 1, 0));
    }
}

/// Returns a tree with a chain of nodes below `/a`, which the snapshot has in reverse, and the paths down to its end.
fn reversed_chain(levels: usize, data_bytes: usize) -> (State, Vec<String>) {
    let (mut live, mut paths) = (serving_at(1), vec!["/".to_owned()]);
    (0..levels).for_each(|number| drop(create(&mut live, &format!("/gap{number}"), 0)));
    (0..levels).for_each(|number| delete(&mut live, &format!("/gap{number}")));
    for path in (1..=levels).map(|depth| "/a".repeat(depth)) {
        create(&mut live, &path, 0);
        let data = Some(vec![0; data_bytes].into());
        write(&mut live, WriteOp::SetData { path: path.as_str().into(), data, version: -1 });
        paths.push(path);
    }
    (live.state, paths)
}

#[test]
fn the_passes_grow_with_the_bytes_of_a_subtree_and_not_with_its_levels() {
    for (levels, data_bytes, expected_passes) in [(15, 0, 2), (150, 0, 2), (4, 1 << 20, 2), (40, 1 << 20, 3)]
    {
        let (mut state, expected) = reversed_chain(levels, data_bytes);
        let (nodes, passes) = read(&mut state, "/a").expect("it exists");
        assert!(nodes.iter().map(|node| &node.path).eq(&expected), "{levels} levels");
        let (unordered, fewest) = read_with(NodeReader::in_any_order("/a"), &mut state).expect("it exists");
        assert_eq!((passes, fewest, unordered.len()), (expected_passes, 2, nodes.len()), "{levels} levels");
    }
}

#[test]
fn early_children_come_last_and_uncounted_children_need_another_pass() {
    let mut live = serving_at(1);
    for path in ["/gap", "/a", "/ab"] {
        create(&mut live, path, 0);
    }
    delete(&mut live, "/gap");
    create(&mut live, "/a/early", 0);
    create(&mut live, "/a/late", 0);
    let paths = |state: &mut State, path| {
        let (nodes, passes) = read(state, path)?;
        Some((nodes.into_iter().map(|node| node.path).collect::<Vec<_>>().join(" "), passes))
    };
    assert_eq!(paths(&mut live.state, "/a"), Some(("/ /a /a/late /a/early".into(), 2)));
    assert_eq!(paths(&mut live.state, "/a/late"), Some(("/ /a /a/late".into(), 2)));
    assert_eq!(paths(&mut live.state, "/ab/late"), None);
    let mut import = StateBuilder::default();
    live.state
        .each_stored_node(&mut |node| import.add_node(&StoredNode { cversion: 0, ..*node }).expect("valid"));
    assert_eq!(paths(&mut import.finish(Zxid(9)), "/a/late"), Some(("/ /a /a/late".into(), 3)));
}

#[test]
fn only_overwrite_changes_existing_nodes_and_their_numbers_never_fall() {
    use NodeChange::{NotCounted, Overwritten, Skipped};
    let mut live = serving_at(SUBTREE_LEVEL);
    for (path, flags) in [("/a", 0), ("/a/b", 0), ("/a/b/lock", 1)] {
        create(&mut live, path, flags);
    }
    let above = RestoreNode { next_sequence: 7, ..node("/a") };
    let mut asked =
        batch("/a/b", [above, node("/a/b"), node("/a/b/lock"), node("/a/b/lock/c"), node("/a/b/gone/c")]);
    for (token, overwrite, change, version) in
        [("1", false, Skipped, 0), ("2", true, Overwritten, 1), ("3", true, Skipped, 1)]
    {
        (asked.request.token, asked.request.overwrite) = (token.into(), overwrite);
        assert_eq!(restore(&mut live, &asked).changes, [NotCounted, change, Skipped, Skipped, Skipped]);
        let stat = live.state.exists("/a/b", &[]).expect("it stays");
        assert_eq!((stat.version, stat.aversion, stat.cversion), (version, version, 1));
    }
    assert!(matches!(create(&mut live, "/a/", 2), Reply::Created { path, .. } if path == "/a/0000000007"));
    assert_eq!(restore(&mut live, &batch("/", [node("/zookeeper/a")])).changes, [Skipped]);
}

#[test]
fn a_token_continues_its_own_restore_and_runs_once() {
    let mut live = serving_at(SUBTREE_LEVEL);
    restore(&mut live, &RestoreBatch { is_last: false, ..batch("/", [node("/a")]) });
    let all = batch("/", [node("/a"), node("/b")]);
    for other in [batch("/a", []), RestoreBatch { source: Some([2; 32]), ..all.clone() }] {
        assert_eq!(restore(&mut live, &other).stop, Some(RestoreStop::TokenInUse));
    }
    delete(&mut live, "/a");
    let done = restore(&mut live, &all);
    assert_eq!(done.changes, [NodeChange::NotCounted, NodeChange::Created]);
    delete(&mut live, "/b");
    assert_eq!(restore(&mut live, &all), RestoreResult { changes: Vec::new(), ..done });
    assert_eq!(live.state.node_count(), State::new().node_count());
    for number in 0..1_000 {
        assert!(live.state.preview_restore(&all).progress.is_done);
        let mut later = batch("/", []);
        later.request.token = number.to_string();
        live.apply(Command::Restore(Box::new(later)));
    }
    assert!(!live.state.preview_restore(&all).progress.is_done, "the record has no limit");
}

#[test]
fn a_container_waits_for_its_children_until_the_restore_ends_or_is_abandoned() {
    let mut live = serving_at(SUBTREE_LEVEL);
    let container = RestoreNode { owner: Owner::Container, next_sequence: 1, ..node("/a") };
    let first = RestoreBatch { is_last: false, ..batch("/a/b", [container]) };
    let last = RestoreBatch { position: 1, ..batch("/a/b", []) };
    let reap = |live: &mut Ensemble, age_ms| {
        live.now.age = Some(Age::from_ms(age_ms));
        let found = live.state.expired_nodes(live.now, 0).paths.len();
        (found, live.apply(Command::DeleteContainer { path: "/a".into() }).result)
    };
    restore(&mut live, &first);
    assert_eq!(reap(&mut live, 599_999), (0, Err(ErrorCode::BadVersion)));
    assert_eq!(reap(&mut live, 600_000), (1, Ok(Reply::Done)));
    assert_eq!(restore(&mut live, &last).stop, Some(RestoreStop::Outdated));
    assert_eq!(restore(&mut live, &first).changes, [NodeChange::Created]);
    restore(&mut live, &last);
    assert_eq!(reap(&mut live, 600_000), (1, Ok(Reply::Done)));
}

#[test]
fn a_restore_needs_its_apply_level_a_serving_ensemble_and_space() {
    let (mut live, asked) = (serving_at(SUBTREE_LEVEL - 1), batch("/a", [node("/a")]));
    assert_eq!(restore(&mut live, &asked).stop, Some(RestoreStop::LevelTooLow(5)));
    live.apply(Command::RaiseApplyLevel { to: SUBTREE_LEVEL });
    live.apply(Command::SetServing { control_epoch: 0, serving: false });
    assert_eq!(restore(&mut live, &asked).stop, Some(RestoreStop::NotServing));
    let command = Command::Restore(Box::new(asked));
    assert!(live.state.would_grow(&command, 0));
    create(&mut live, "/a", 0);
    assert!(!live.state.would_grow(&command, 0));
}

#[test]
fn nodes_that_no_tree_can_contain_are_not_decoded() {
    let refusal =
        |nodes: Vec<_>| RestoreBatch::decode(batch("/", nodes).encode()).err().map(|error| error.what);
    for path in ["", "a", "//a", "/a/", "/\0"] {
        assert_eq!(refusal(vec![node(path)]), Some("path"), "{path:?}");
    }
    let without_ttl = Owner::Session(SessionId(0xff << 56));
    assert_eq!(refusal(vec![RestoreNode { owner: without_ttl, ..node("/a") }]), Some("owner"));
    assert_eq!(
        refusal(vec![RestoreNode { next_sequence: i64::MAX, ..node("/a") }]),
        Some("sequence counter")
    );
    assert_eq!(refusal(vec![node("/a"); RestoreBatch::NODES_MAX + 1]), Some("number of nodes"));
}
