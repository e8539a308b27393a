//! Injects each cause that can end a session, and checks the verdicts of all members.

use std::time::Duration;

use bytes::Bytes;
use zke_client::{Conversation, new_session};
use zke_consensus::transport::peer::FrameStream;
use zke_front::endings::Reason::{self, *};
use zke_front::endings::{Kind, Verdict};
use zke_sim::commands::create_with;
use zke_sim::world::End;
use zke_sim::{World, client, world};
use zke_wire::{Request, SessionId};

const TIMEOUT: Duration = Duration::from_secs(9);
const SECOND: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(40);

/// A client that knows only one member, and never connects again.
struct Victim {
    world: World,
    member: usize,
    session: SessionId,
    stream: Option<FrameStream>,
    conversation: Conversation,
}

impl Victim {
    async fn send(&mut self, request: &Request) {
        self.conversation.send(request).expect("few requests are pending");
        let bytes = self.conversation.outgoing.split().freeze();
        self.send_bytes(bytes).await;
    }

    async fn send_bytes(&self, bytes: Bytes) {
        // The member may have closed the connection.
        let _ = self.stream.as_ref().expect("it is connected").outgoing.send(bytes).await;
    }

    /// Sends a ping and then disconnects, like a client library that gets no reply.
    async fn ping_and_give_up(&mut self) {
        self.world.sleep(TIMEOUT / 3).await;
        self.send(&Request::Ping).await;
        self.world.sleep(TIMEOUT / 3).await;
        self.stream = None;
    }

    async fn wait_for_the_end(&self) {
        let world = &self.world;
        let has_ended = || {
            world
                .running()
                .into_iter()
                .any(|member| world.serves(member) && !world.has_session(member, self.session))
        };
        world.wait_until("the session has ended", DEADLINE, has_ended).await;
    }

    /// Checks the reasons that the client's member reports, and those that the other members report.
    async fn expect(&self, own: &[Reason], others: &[Reason]) {
        self.wait_for_the_end().await;
        self.world.wait_equal(DEADLINE).await;
        self.world.sleep(2 * SECOND).await;
        let mut given: [Vec<Verdict>; 2] = Default::default();
        for member in self.world.running() {
            let clients = self.world.process(member).expect("it runs").clients;
            for verdict in
                clients.hub.endings.recent().into_iter().filter(|one| one.kind != Kind::Disconnected)
            {
                assert_eq!(verdict.session, self.session);
                assert_eq!(clients.stats.sessions_ended[verdict.reason as usize].get(), 1);
                given[usize::from(member != self.member)].push(verdict);
            }
        }
        let reasons = given.each_ref().map(|all| all.iter().map(|one| one.reason).collect::<Vec<_>>());
        assert_eq!(reasons, [own, others], "seed {}: {given:#?}", self.world.seed());
    }
}

/// Runs a scenario with a client of the leader, and with a client of each follower.
fn on_each_member<F: Future<Output = ()> + Send + 'static>(story: fn(World, Victim) -> F) {
    let seeds = if std::env::var_os("ZKE_FULL").is_some() { 90 } else { 3 };
    for seed in 0..seeds {
        world::run(seed, move |world| async move {
            let member = (world.start_with_session(3).await + seed as usize) % 3;
            let asked = new_session(TIMEOUT.as_millis() as i32);
            let (stream, conversation, granted) =
                client::open(&world, 0, member, asked).await.expect("it serves");
            let (session, stream) = (granted.session_id, Some(stream));
            world.sleep(SECOND).await;
            story(world.clone(), Victim { world, member, session, stream, conversation }).await;
        });
    }
}

#[test]
fn a_client_closes_its_session() {
    on_each_member(|_, mut victim| async move {
        victim.send(&Request::Close).await;
        victim.expect(&[Closed], &[]).await;
    });
}

#[test]
fn a_client_is_paused() {
    on_each_member(|_, victim| async move { victim.expect(&[ClientSilent], &[]).await });
}

#[test]
fn a_client_is_paused_while_another_member_crashes() {
    on_each_member(|world, victim| async move {
        world.crash((victim.member + 1) % 3).await;
        victim.expect(&[ClientSilent], &[]).await;
    });
}

#[test]
fn a_client_is_killed() {
    on_each_member(|_, mut victim| async move {
        victim.stream = None;
        victim.expect(&[ClientDisconnected], &[]).await;
    });
}

#[test]
fn a_client_does_not_read() {
    on_each_member(|world, victim| async move {
        world.propose_and_wait(victim.member, create_with("/long", vec![0; 10_000])).await;
        // Send the requests one by one, because the buffers of the simulated network count messages.
        for xid in 1..400 {
            let mut bytes = Default::default();
            Request::GetData { path: "/long".to_owned(), watch: false }.encode(xid, &mut bytes);
            victim.send_bytes(bytes.freeze()).await;
            world.sleep(SECOND / 100).await;
        }
        victim.expect(&[ClientNotReading], &[]).await;
    });
}

#[test]
fn a_request_is_too_long() {
    on_each_member(|_, victim| async move {
        victim.send_bytes(Bytes::from_static(&[1, 0, 0, 0])).await;
        victim.expect(&[ClosedByMember], &[]).await;
    });
}

#[test]
fn a_member_is_paused() {
    on_each_member(|world, mut victim| async move {
        world.pause(victim.member);
        victim.ping_and_give_up().await;
        world.resume(victim.member);
        victim.expect(&[MemberStalled], &[]).await;
    });
}

#[test]
fn a_member_is_paused_until_the_session_has_expired() {
    on_each_member(|world, victim| async move {
        world.pause(victim.member);
        victim.wait_for_the_end().await;
        world.resume(victim.member);
        victim.expect(&[MemberStalled], &[MemberLost]).await;
    });
}

#[test]
fn the_disks_of_the_followers_hang() {
    on_each_member(|world, mut victim| async move {
        // Hand over first, because a leader whose disk hangs would exit.
        world.member(victim.member).hand_over().await.expect("the others are in sync");
        world.sleep(SECOND).await;
        // The disks of both followers must hang. With only one, the other members commit, and the client's member still
        // answers.
        for follower in (0..3).filter(|member| Some(*member) != world.leader()) {
            world.set_flush_time_ms(follower, Some(7_000..7_001));
        }
        world.propose(victim.member, create_with("/first", "data"));
        world.sleep(SECOND / 10).await;
        victim.send(&Request::Delete { path: "/first".to_owned(), version: -1 }).await;
        victim.ping_and_give_up().await;
        (0..3).for_each(|member| world.set_flush_time_ms(member, None));
        victim.expect(&[DiskStalled], &[]).await;
    });
}

#[test]
fn a_member_is_cut_off() {
    on_each_member(|world, victim| async move {
        world.cut_off(victim.member);
        world.sleep(TIMEOUT / 2).await;
        world.heal();
        victim.expect(&[NoQuorum], &[]).await;
    });
}

#[test]
fn a_member_is_killed() {
    on_each_member(|world, victim| async move {
        world.end(victim.member, End::Kill).await;
        world.sleep(3 * SECOND).await;
        world.boot(victim.member).await;
        victim.expect(&[], &[MemberLost]).await;
    });
}

/// A session that a command created has no connection, as if its client had disconnected before the reply.
#[test]
fn without_measurements_the_reason_is_unknown() {
    on_each_member(|world, victim| async move {
        let (session, other) = (SessionId(7), (victim.member + 1) % 3);
        let create = zke_tree::Command::CreateSession { session, password: [1; 16], timeout_ms: 1_000 };
        world.propose_and_wait(other, create).await;
        world.sleep(SECOND).await;
        Victim { session, member: other, ..victim }.expect(&[Unknown], &[]).await;
    });
}
