//! Access control lists in logs of earlier versions give the same results as before, but need much less memory.

use zke_tree::{ACL_MAX_ENTRIES, Command, State, WriteOp};
use zke_wire::{Acl, ErrorCode, Id, SessionId, perms};

use crate::ensemble::{Ensemble, Outcome};

const SESSION: SessionId = SessionId(7);

/// Creates `/n` with this many `auth` entries, by a client with this many identities.
fn create(ensemble: &mut Ensemble, entries: i32, users: usize) -> Outcome {
    let auth = (0..entries).map(|number| Acl { perms: number << 5 | perms::ALL, id: Id::new("auth", "") });
    let named = Acl { perms: perms::READ, id: Id::new("digest", "user-1:x") };
    let acl = [named.clone(), named].into_iter().chain(auth).chain([Acl::open()]).collect();
    let identities = (0..users).map(|user| Id::new("digest", format!("user-{user}:x"))).collect();
    let op = WriteOp::Create { path: "/n".to_owned(), data: None, acl, flags: 0, with_stat: false };
    ensemble.apply(Command::CreateSession { session: SESSION, password: [1; 16], timeout_ms: 1 });
    ensemble.apply(Command::Client { session: SESSION, attach_epoch: 0, identities, op })
}

/// The bytes of a snapshot.
fn snapshot(state: &mut State) -> Vec<u8> {
    let (mut snapshot, mut out) = (state.snapshot_begin(), Vec::new());
    while !state.snapshot_next(&mut snapshot, &mut out, 1_000) {}
    out
}

#[test]
fn apply_level_1_stores_acls_as_the_first_version_did() {
    let mut ensemble = Ensemble::new();
    assert!(create(&mut ensemble, 20, 60).result.is_ok());
    let (acl, _) = ensemble.state.get_acl("/n", &[Id::new("super", "")]).expect("it is there");
    assert_eq!(acl.len(), 1 + 20 * 60 + 1);
    // The expected digest was computed by the first version of the program.
    assert_eq!(ensemble.state.digest(), 9_019_279_217_078_506_603);
    let restored = State::restore([snapshot(&mut ensemble.state)]).expect("a snapshot");
    assert_eq!(restored.digest(), ensemble.state.digest());
}

#[test]
fn a_snapshot_can_contain_lists_that_are_too_long_to_expand() {
    let mut ensemble = Ensemble::new();
    // The expanded list has 75 MB.
    assert!(create(&mut ensemble, 60_000, 60).result.is_ok());
    let bytes = snapshot(&mut ensemble.state);
    assert!(bytes.len() < 1 << 20, "{} bytes", bytes.len());
    let restored = State::restore(bytes.chunks(1_000)).expect("a snapshot");
    assert_eq!(restored.digest(), ensemble.state.digest());
    let shown = restored.get_acl("/n", &[Id::new("super", "")]);
    assert_eq!(shown, Err(ErrorCode::MarshallingError));
}

#[test]
fn long_acls_are_refused_since_apply_level_2() {
    let mut ensemble = Ensemble::new();
    ensemble.apply(Command::RaiseApplyLevel { to: 2 });
    assert_eq!(create(&mut ensemble, 20, 60).result.err(), Some(ErrorCode::InvalidAcl));
    assert!(create(&mut ensemble, 10, 60).result.is_ok());
    let (acl, _) = ensemble.state.get_acl("/n", &[Id::new("super", "")]).expect("it is there");
    assert!(acl.len() <= ACL_MAX_ENTRIES);
    let restored = State::restore([snapshot(&mut ensemble.state)]).expect("a snapshot");
    assert_eq!(restored.digest(), ensemble.state.digest());
}

#[test]
fn invalid_lists_are_emptied_before_they_are_proposed() {
    let identities: Vec<Id> = (0..60).map(|user| Id::new("digest", format!("user-{user}:x"))).collect();
    let create = |acl: Vec<Acl>| WriteOp::Create {
        path: "/n".to_owned(),
        data: None,
        acl,
        flags: 0,
        with_stat: false,
    };
    let auth =
        |count| (0..count).map(|number| Acl { perms: number << 5 | 1, id: Id::new("auth", "") }).collect();
    let [short, long]: [Vec<Acl>; 2] = [auth(2), auth(20)];
    let mut multi = WriteOp::Multi { ops: vec![create(short.clone()), create(long)] };
    multi.empty_invalid_lists(&identities);
    assert_eq!(multi, WriteOp::Multi { ops: vec![create(short), create(vec![])] });
}
