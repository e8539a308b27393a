//! Tests that the estimate of a command's growth covers the change of the estimate of a snapshot, and that of the
//! memory.

use proptest::collection::vec;
use proptest::prelude::*;
use zke_tree::{
    Command, MEMORY_PER_GROWTH_BYTE_MAX, OLDEST_APPLY_LEVEL, State, WIDE_FROM, WriteOp, newest_apply_level,
};
use zke_wire::{Acl, Id, SessionId, perms};

use crate::ensemble::Ensemble;
use crate::random;

/// Generates identities whose lengths need one byte or two.
fn user() -> impl Strategy<Value = Id> + Clone {
    (1..300usize).prop_map(|len| Id::new("digest", format!("{}:hash", "u".repeat(len))))
}

/// Generates lists that allow everything. They have no `auth`, because the estimate does not include it.
fn acl() -> impl Strategy<Value = Vec<Acl>> + Clone {
    vec(user(), 0..20).prop_map(|users| {
        let named = users.into_iter().map(|id| Acl { perms: perms::ALL, id });
        named.chain([Acl::open()]).collect::<Vec<_>>()
    })
}

fn command() -> impl Strategy<Value = Command> {
    let identify = (0..4i64, vec(user(), 0..4)).prop_map(|(session, identities)| Command::Identify {
        session: SessionId(session),
        attach_epoch: 0,
        identities,
    });
    prop_oneof![
        6 => random::client_command(random::write_op(acl())),
        2 => random::session_command(),
        1 => identify,
    ]
}

proptest! {
    #[test]
    fn the_growth_of_a_command_is_an_upper_bound(
        apply_level in OLDEST_APPLY_LEVEL..=newest_apply_level(),
        commands in vec(command(), 0..60),
    ) {
        let mut ensemble = Ensemble::new();
        // The first command adds the mark of its origin.
        ensemble.apply(Command::KeepTime {});
        for to in OLDEST_APPLY_LEVEL + 1..=apply_level {
            ensemble.apply(Command::RaiseApplyLevel { to });
        }
        for command in commands {
            let before = ensemble.state.snapshot_bytes();
            let exact = command.growth_bytes(Some(&ensemble.state));
            prop_assert!(exact <= command.growth_bytes(None), "{:?}", command);
            ensemble.apply(command.clone());
            let added = ensemble.state.snapshot_bytes().saturating_sub(before);
            prop_assert!(added <= exact, "{} bytes instead of {} for {:?}", added, exact, command);
        }
    }
}

fn restored(state: &mut State) -> State {
    let (mut snapshot, mut bytes) = (state.snapshot_begin(), Vec::new());
    while !state.snapshot_next(&mut snapshot, &mut bytes, 1 << 20) {}
    let mut size = zke_tree::RestoredSize::default();
    size.feed(&bytes).expect("a snapshot can be read");
    let state = State::restore([bytes]).expect("a snapshot can be restored");
    let percent = size.memory_bytes() * 100 / state.memory_bytes();
    assert!((100..125).contains(&percent), "the estimate is {percent} % of the memory");
    state
}

#[test]
fn the_memory_is_the_same_after_a_restore_and_deletes_free_all_of_it() {
    let (session, mut ensemble) = (SessionId(1), Ensemble::new());
    ensemble.apply(Command::CreateSession { session, password: [1; 16], timeout_ms: 4_000 });
    let empty = ensemble.state.memory_bytes();
    let write_all = |ensemble: &mut Ensemble, op: &dyn Fn(String, u32) -> WriteOp| {
        let (before, mut growth_bytes) = (ensemble.state.memory_bytes(), 0);
        for number in 0..WIDE_FROM {
            let op = op(format!("/{number}"), number);
            let command = Command::Client { session, attach_epoch: 0, identities: Vec::new(), op };
            growth_bytes += command.growth_bytes(Some(&ensemble.state));
            ensemble.apply(command).result.unwrap();
        }
        assert!(ensemble.state.memory_bytes() <= before + MEMORY_PER_GROWTH_BYTE_MAX * growth_bytes);
        (ensemble.state.memory_bytes() - empty) / u64::from(WIDE_FROM)
    };
    let create =
        |path, _| WriteOp::Create { path, data: None, acl: vec![Acl::open()], flags: 0, with_stat: false };
    let set_data = |path, _| WriteOp::SetData { path, data: Some(vec![0; 200].into()), version: -1 };
    let set_acl = |path, number: u32| {
        let acl = vec![Acl { perms: perms::ALL, id: Id::new("ip", format!("::{number}")) }];
        WriteOp::SetAcl { path, acl, version: -1 }
    };
    let each = [
        write_all(&mut ensemble, &create),
        write_all(&mut ensemble, &set_data),
        write_all(&mut ensemble, &set_acl),
    ];
    assert!(matches!(each, [64..96, 264..320, 640..768]), "{each:?} bytes for each node");
    assert_eq!(restored(&mut ensemble.state).memory_bytes(), ensemble.state.memory_bytes());
    assert_eq!(write_all(&mut ensemble, &|path, _| WriteOp::Delete { path, version: -1 }), 0);
    assert_eq!(restored(&mut ensemble.state).memory_bytes(), empty);
}
