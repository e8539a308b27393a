//! Tests read-only mode and authentication in the client front. `ZKE_SIM_SEEDS` and `ZKE_SIM_FIRST` select the seeds.
#![allow(clippy::print_stdout, reason = "a failed test shows its seed")]

use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use zke_client::{Reply, new_session, same_session};
use zke_sim::connection::Connection;
use zke_sim::world::End;
use zke_sim::{World, world};
use zke_test_client::raw::{auth, create, data_of, get, set};
use zke_wire::ErrorCode::{NoAuth, NotReadOnly, SessionClosedRequireSaslAuth};
use zke_wire::{Acl, ConnectRequest, ErrorCode, Id, Request, Zxid, perms};

use crate::random::seeds;

const MEMBERS: usize = 3;
const DEADLINE: Duration = Duration::from_secs(10);
/// A duration that is longer than a serving lease.
const AFTER_LEASE: Duration = Duration::from_millis(1_500);
/// The longest session timeout. No session expires during a scenario.
const TIMEOUT_MS: i32 = 40_000;
const NODE: &str = "/node";
const CREDENTIAL: &str = "user:pass";
/// The identity that ZooKeeper derives from `CREDENTIAL`.
const DIGEST: &str = "user:smGaoVKd/cQkjm7b88GyorAUz20=";

#[test]
fn no_seed_breaks_read_only_mode() {
    for seed in seeds(4) {
        println!("seed {seed}");
        world::run(seed, read_without_a_quorum);
    }
}

#[test]
fn no_seed_loses_or_invents_data_in_a_restart_without_a_quorum() {
    for seed in seeds(6) {
        println!("seed {seed}");
        world::run(seed, restart_without_a_quorum);
    }
}

#[test]
fn no_seed_bypasses_a_digest_acl() {
    for seed in seeds(4) {
        println!("seed {seed}");
        world::run(seed, reconnect_with_other_credentials);
    }
}

#[test]
fn a_session_survives_late_logins_but_not_reconnects_without_one() {
    const NEARLY_TIMEOUT: Duration = Duration::from_millis(3_800);
    world::run(0, |world| async move {
        world.configure_front(|options| options.required_schemes = vec!["digest".to_owned()]);
        let leader = world.start_with_session(MEMBERS).await;
        let again = same_session(&connect(&world, leader, new_session(4_000)).await.granted, Zxid(0));
        for member in 0..MEMBERS {
            world.sleep(NEARLY_TIMEOUT).await;
            let mut connection = connect(&world, member, again.clone()).await;
            world.sleep(NEARLY_TIMEOUT).await;
            assert_eq!(errors(&connection.call(&[auth("digest", CREDENTIAL), get("/")]).await), [None, None]);
        }
        for member in (0..MEMBERS).cycle().take(40) {
            Connection::open(&world, 0, member, again.clone()).await;
            world.sleep(Duration::from_millis(200)).await;
        }
        assert!(!world.has_session(leader, again.session_id), "reconnects have kept the session alive");
    });
}

/// Each attach waits for a flush, and so for longer than a client could need to log in.
#[test]
fn on_slow_disks_reconnects_keep_the_session_of_a_valid_client_but_not_after_a_refused_login() {
    for (seed, is_refused) in (0..6).zip([false, true].into_iter().cycle()) {
        world::run(seed, move |world| async move {
            world.configure_front(|options| options.required_schemes = vec!["digest".to_owned()]);
            let leader = world.start_with_session(MEMBERS).await;
            let mut first = connect(&world, seed as usize % MEMBERS, new_session(4_000)).await;
            let again = same_session(&first.granted, Zxid(0));
            let login = Vec::from_iter((!is_refused).then(|| auth("digest", CREDENTIAL)));
            let replies = first.call(&[login, vec![get("/")]].concat()).await;
            assert_eq!(replies.last().unwrap().result.is_err(), is_refused);
            (0..MEMBERS).for_each(|member| world.set_flush_time_ms(member, Some(600..700)));
            for member in (0..MEMBERS).cycle().take(24) {
                Connection::open(&world, 0, member, again.clone()).await;
            }
            assert_eq!(world.has_session(leader, again.session_id), !is_refused, "seed {seed}");
        });
    }
}

/// Disconnects one member from the others. For every third seed, it is the leader.
async fn read_without_a_quorum(world: World) {
    world.configure_front(|options| options.read_only_mode = true);
    let member = (world.start_with_session(MEMBERS).await + world.seed() as usize) % MEMBERS;
    let other = (member + 1) % MEMBERS;
    let fresh = ConnectRequest { read_only: Some(true), ..new_session(TIMEOUT_MS) };
    let mut first = connect(&world, member, fresh.clone()).await;
    assert_eq!(first.granted.read_only, Some(false), "the member has a quorum");
    let seen = write(&mut first, create(NODE, "old", 0)).await;
    let again = ConnectRequest { read_only: Some(true), ..same_session(&first.granted, seen) };

    world.cut_off(member);
    assert!(first.closes_within(DEADLINE).await, "a connection outlasts the lease");
    let clients = world.process(member).expect("it runs").clients;
    world.wait_until("the member is read-only", DEADLINE, || clients.hub.is_read_only()).await;
    world.wait_serving(other, DEADLINE).await;
    let mut writer = connect(&world, other, new_session(TIMEOUT_MS)).await;
    let later = write(&mut writer, set(NODE, "new")).await;

    // A read-only member refuses a client without read-only mode, and one that has seen newer data.
    for asked in [new_session(TIMEOUT_MS), ConnectRequest { last_zxid_seen: later, ..fresh.clone() }] {
        let accepted = Connection::open(&world, 0, member, asked.clone()).await.is_some();
        assert!(!accepted, "a read-only member accepts {asked:?}");
    }
    let sync = Request::Sync { path: NODE.to_owned() };
    let mut readers = Vec::new();
    for asked in [fresh, again.clone()] {
        let mut reader = connect(&world, member, asked).await;
        assert_eq!(reader.granted.read_only, Some(true));
        let replies = reader.call(&[set(NODE, "refused"), sync.clone(), get(NODE)]).await;
        assert_eq!(errors(&replies), [Some(NotReadOnly), Some(NotReadOnly), None]);
        assert_eq!(data_and_version(&replies[2]), ("old".to_owned(), 0));
        assert!(replies[2].zxid >= seen, "a read goes back in time");
        readers.push(reader);
    }

    world.heal();
    for mut reader in readers {
        assert!(reader.closes_within(DEADLINE).await, "a read-only connection stays open with a quorum");
    }
    settle(&world).await;
    let mut last = connect(&world, member, again).await;
    assert_eq!((last.granted.session_id, last.granted.read_only), (first.granted.session_id, Some(false)));
    let replies = last.call(&[get(NODE), set(NODE, "last")]).await;
    assert_eq!(errors(&replies), [None, None]);
    assert_eq!(data_and_version(&replies[0]), ("new".to_owned(), 1));
}

/// Restarts a member that was cut off with a write in flight. For every third seed, it is the leader, which has that
/// write in its log.
async fn restart_without_a_quorum(world: World) {
    world.configure_front(|options| options.read_only_mode = true);
    world.note_histories();
    let member = (world.start_with_session(MEMBERS).await + world.seed() as usize) % MEMBERS;
    let mut writer = connect(&world, member, new_session(TIMEOUT_MS)).await;
    let seen = write(&mut writer, create(NODE, "old", 0)).await;
    world.cut_off(member);
    let (session, op) =
        (writer.granted.session_id, zke_tree::WriteOp::Delete { path: NODE.to_owned(), version: -1 });
    world.propose(member, zke_tree::Command::Client { session, attach_epoch: 0, identities: Vec::new(), op });
    world.sleep(AFTER_LEASE).await;

    for _ in 0..2 {
        world.end(member, End::Stop).await;
        world.boot(member).await;
        let clients = world.process(member).expect("it runs").clients;
        world.wait_until("the member is read-only", DEADLINE, || clients.hub.is_read_only()).await;
        let asked = ConnectRequest { read_only: Some(true), last_zxid_seen: seen, ..new_session(TIMEOUT_MS) };
        let replies = connect(&world, member, asked).await.call(&[get(NODE)]).await;
        assert_eq!(data_and_version(&replies[0]), ("old".to_owned(), 0));
    }
    world.heal();
    settle(&world).await;
    world.wait_equal(DEADLINE).await;
}

/// Moves one session from member to member. The replicated session stores the identities of its last writer, and the
/// next connection must not inherit them. Even seeds require authentication.
async fn reconnect_with_other_credentials(world: World) {
    const CREDENTIALS: [Option<&str>; 4] = [None, Some(CREDENTIAL), Some("user:wrong"), Some(CREDENTIAL)];
    let is_required = world.seed() & 1 == 0;
    if is_required {
        world.configure_front(|options| options.required_schemes = vec!["digest".to_owned()]);
    }
    let mut random = StdRng::seed_from_u64(world.seed());
    let mut member = world.start_with_session(MEMBERS).await;
    let mut connection = connect(&world, member, new_session(TIMEOUT_MS)).await;
    let again = same_session(&connection.granted, Zxid(0));
    let acl = vec![Acl { perms: perms::ALL, id: Id::new("digest", DIGEST) }];
    let protected = Request::Create { path: NODE.to_owned(), data: None, acl, flags: 0, with_stat: false };
    let replies = connection.call(&[auth("digest", CREDENTIAL), protected]).await;
    assert_eq!(errors(&replies), [None, None]);

    let mut version = 0;
    for step in 0..3 * CREDENTIALS.len() {
        // The leader changes once before each of the four credentials.
        if step % 3 == 1 {
            replace_leader(&world).await;
        }
        member = (member + random.random_range(1..MEMBERS)) % MEMBERS;
        connection = connect(&world, member, again.clone()).await;
        let (credential, data) = (CREDENTIALS[step % CREDENTIALS.len()], step.to_string());
        let mut requests = Vec::from_iter(credential.map(|credential| auth("digest", credential)));
        requests.extend([get(NODE), set(NODE, &data), get(NODE)]);
        let replies = connection.call(&requests).await;
        let expected = match credential {
            Some(CREDENTIAL) => vec![None; 4],
            Some(_) => vec![None, Some(NoAuth), Some(NoAuth), Some(NoAuth)],
            None if is_required => vec![Some(SessionClosedRequireSaslAuth)],
            None => vec![Some(NoAuth); 3],
        };
        assert_eq!(errors(&replies), expected, "step {step}: {credential:?} at member {member}");
        if credential == Some(CREDENTIAL) {
            version += 1;
            assert_eq!(data_and_version(&replies[3]), (data, version), "only permitted writes are applied");
        }
    }
}

async fn replace_leader(world: &World) {
    let leader = world.leader().expect("all members serve");
    world.end(leader, End::PowerLoss).await;
    world.wait_until("another member leads", DEADLINE, || world.leader().is_some()).await;
    world.boot(leader).await;
    settle(world).await;
}

/// Waits until all members serve with a lease that is from after the last fault.
async fn settle(world: &World) {
    world.sleep(AFTER_LEASE).await;
    world.wait_all_serving(DEADLINE).await;
}

async fn connect(world: &World, member: usize, asked: ConnectRequest) -> Connection {
    Connection::open(world, 0, member, asked).await.expect("the member accepts this client")
}

/// Sends a write that must succeed, and returns its zxid.
async fn write(connection: &mut Connection, request: Request) -> Zxid {
    let replies = connection.call(&[request]).await;
    assert_eq!(errors(&replies), [None]);
    replies[0].zxid
}

fn errors(replies: &[Reply]) -> Vec<Option<ErrorCode>> {
    replies.iter().map(|reply| reply.result.clone().err()).collect()
}

fn data_and_version(reply: &Reply) -> (String, i32) {
    let (data, stat) = data_of(reply.result.clone());
    (data, stat.version)
}
