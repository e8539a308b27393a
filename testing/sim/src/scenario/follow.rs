//! Follows a model of ZooKeeper: copies its changing tree, relays its transactions, aborts take-overs, and takes over.
//!
//! The scenario sends the steps of the daemon's relay and of `zke take-over`, which need threads and sockets. After each
//! step, every member with a complete copy must have the model's nodes and sessions at its own zxid.

mod zookeeper;

use bytes::Bytes;
use rand::RngExt;
use rand::seq::IndexedRandom;
use zke_client::new_session;
use zke_consensus::Options;
use zke_test_client::raw;
use zke_tree::{
    Command, CopiedNode, CopyState, CopyStep, EPOCH_MARGIN, Follow, FollowStep, Notes, State, TakeOver,
};
use zke_wire::{ConnectRequest, SessionId, StoredStat, Zxid, session_password};

use self::zookeeper::{Content, LASTING_SESSION, ZooKeeper};
use super::driver::{self, DEADLINE, Driver, Via, expect_equal};
use crate::connection::Connection;
use crate::random::Outcome;
use crate::{commands, world};

const COPYING: &str = "copying";
const FOLLOWING: &str = "following";
const TAKING_OVER: &str = "taking over";

pub fn run(seed: u64) -> Outcome {
    let options =
        if seed.is_multiple_of(3) { Options::default() } else { world::listing(driver::members(seed)) };
    driver::run(seed, Options { follows: true, ..options }, |driver| Box::pin(story(driver)))
}

async fn story(driver: &mut Driver) {
    driver.set_phases(phase);
    [COPYING, FOLLOWING, TAKING_OVER].into_iter().for_each(|phase| driver.require(phase));
    let mut zookeeper = ZooKeeper::new(driver.world.seed());
    zookeeper.write(80);
    let mut moving = Move { driver, zookeeper, relay: 0, turn: 0, attempt: 0, outdated: Vec::new() };
    moving.begin().await;
    // The number of transactions that only the files of the stopped servers have.
    let mut tail = 0;
    loop {
        moving.follow().await;
        let committed = moving.zookeeper.zxid;
        moving.prepare(tail).await;
        if moving.attempt > 2 && !moving.driver.lacks_faults(TAKING_OVER) {
            break;
        }
        moving.abort(committed).await;
        tail = moving.driver.random.random_range(usize::from(moving.attempt == 1)..8);
    }
    moving.take_over().await;
    moving.reconnect_client().await;
}

fn phase(state: &State) -> Option<&'static str> {
    match state.follow().map(|follow| (follow.copy, follow.take_over))? {
        (CopyState::Partial, _) => Some(COPYING),
        (CopyState::Exact, TakeOver::NotBegun) => Some(FOLLOWING),
        (_, TakeOver::Prepared | TakeOver::Appending) => Some(TAKING_OVER),
        _ => None,
    }
}

struct Move<'a> {
    driver: &'a mut Driver,
    zookeeper: ZooKeeper,
    /// The member with the current connection to ZooKeeper, and the number of its next step.
    relay: usize,
    turn: u64,
    /// The number of the last attempt to take over.
    attempt: u64,
    /// Steps that must be refused if they arrive now.
    outdated: Vec<FollowStep>,
}

impl Move<'_> {
    async fn begin(&mut self) {
        let world = self.driver.world.clone();
        loop {
            let leader = self.driver.settle().await;
            if world.member(leader).is_following() {
                break;
            }
            self.driver.call(leader, world.member(leader).begin_to_follow()).await;
        }
        world
            .wait_until("the ensemble is ready", DEADLINE, || world.member(0).serving().get().is_ready())
            .await;
    }

    /// Opens connections until one has caught up with ZooKeeper, and has served a requested comparison.
    async fn follow(&mut self) {
        let notes = Notes { problem: "no server answers".to_owned(), warnings: Vec::new() };
        self.request(FollowStep::Note { notes: notes.clone() }, &|follow, _| follow.notes == notes).await;
        self.request(FollowStep::Compare, &|follow, _| follow.proof.is_comparison_wanted).await;
        while self.connection().await.is_none() {
            if self.driver.random.random_bool(0.3) {
                self.zookeeper.elect(self.zookeeper.zxid);
            }
        }
        let leader = self.driver.settle().await;
        let follow = self.driver.read(leader, facts);
        let is_proven = follow.proof.equal > 0 && follow.proof.compared == Some(self.zookeeper.zxid);
        assert!(is_proven && follow.phase() == "Following", "MODEL: the ensemble reports {follow:?}");
        // No session can be created before the take-over.
        self.driver.world.propose_and_wait(leader, commands::begin()).await;
        self.judge();
    }

    /// Continues from the leader's state. Returns `None` after a step whose outcome is unknown, or that was refused.
    async fn connection(&mut self) -> Option<()> {
        self.relay = self.driver.leader().await;
        let (follow, mut zxid) = self.driver.read(self.relay, |state| (facts(state), state.last_zxid()));
        self.turn = follow.turn;
        // Sometimes ZooKeeper no longer has the missing transactions.
        if follow.copy != CopyState::Exact || self.driver.random.random_bool(0.15) {
            zxid = self.copy().await?;
        }
        self.replay(zxid).await?;
        if self.driver.lacks_faults(COPYING) {
            return None;
        }
        self.relay(CopyStep::Joined { configuration: "server.1=old:2888:3888".to_owned() }).await?;
        loop {
            let zxid = self.zookeeper.zxid;
            self.zookeeper.write(self.driver.random.random_range(1..20));
            self.replay(zxid).await?;
            if !self.driver.lacks_faults(FOLLOWING) {
                return self.relay(CopyStep::Compared { difference: None }).await;
            }
        }
    }

    /// Empties the tree, and copies ZooKeeper's while it changes. Returns the zxid at which the copy began.
    async fn copy(&mut self) -> Option<Zxid> {
        // The paths are sorted, because their order differs between runs.
        let mut paths: Vec<String> = self.driver.read(self.relay, |state| state.own_paths().collect());
        paths.sort_by(|one, other| other.cmp(one));
        self.relay(CopyStep::Discard { paths: Vec::new() }).await?;
        for paths in paths.chunks(8) {
            self.relay(CopyStep::Discard { paths: paths.to_vec() }).await?;
        }
        let zxid = self.zookeeper.zxid;
        self.relay(CopyStep::Start { zxid }).await?;
        self.zookeeper.write(self.driver.random.random_range(0..4));
        let mut sessions = Vec::from_iter(self.zookeeper.content.sessions.clone());
        let (mut waiting, mut nodes) = (vec![String::new()], Vec::new());
        while let Some(path) = waiting.pop() {
            self.zookeeper.write(self.driver.random.random_range(0..4));
            nodes.extend(self.zookeeper.content.nodes.get(&path).cloned());
            waiting.extend(self.zookeeper.content.children(&path));
            if waiting.is_empty() || self.driver.random.random_bool(0.3) {
                self.relay(CopyStep::Parts { sessions, nodes }).await?;
                (sessions, nodes) = (Vec::new(), Vec::new());
            }
        }
        Some(zxid)
    }

    /// Relays all transactions after `zxid`.
    async fn replay(&mut self, mut zxid: Zxid) -> Option<()> {
        while zxid < self.zookeeper.zxid {
            let (transactions, last) = self.zookeeper.after(zxid, self.driver.random.random_range(1..12));
            self.relay(CopyStep::Replay { transactions }).await?;
            zxid = last;
        }
        Some(())
    }

    async fn relay(&mut self, step: CopyStep) -> Option<()> {
        let (step, handle) =
            (FollowStep::Copy { turn: self.turn, step }, self.driver.world.member(self.relay));
        let answer = self.driver.call(self.relay, handle.follow_step(step.clone())).await;
        self.judge();
        if let Err(error) = answer? {
            // Only the delayed step of an earlier connection can have taken this turn.
            let turn = facts(&handle.state().read()).turn;
            assert!(turn > self.turn, "MODEL: {step:?} was refused at turn {turn}: {error}");
            return None;
        }
        self.turn += 1;
        self.outdated.push(step);
        if self.driver.random.random_bool(0.1) {
            let step = self.outdated.choose(&mut self.driver.random)?.clone();
            self.expect_refusal(step).await;
        }
        Some(())
    }

    /// Begins an attempt, and appends `tail` transactions in batches that overlap.
    async fn prepare(&mut self, tail: usize) {
        self.attempt += 1;
        let (attempt, relayed) = (self.attempt, self.zookeeper.zxid);
        let is_prepared =
            |follow: &Follow, _| (follow.attempt, follow.take_over) == (attempt, TakeOver::Prepared);
        self.request(FollowStep::Prepare { attempt }, &is_prepared).await;
        self.expect_refusal(self.last_step(attempt - 1)).await;
        self.zookeeper.write(tail);
        let mut count = 0;
        while count < tail {
            self.expect_refusal(self.last_step(attempt)).await;
            count += self.driver.random.random_range(1..5);
            let (transactions, last) = self.zookeeper.after(relayed, count);
            self.request(FollowStep::Append { attempt, transactions }, &|_, zxid| zxid == last).await;
        }
    }

    /// Ends the attempt. ZooKeeper starts again without the tail, so a copy that contains it is useless.
    async fn abort(&mut self, committed: Zxid) {
        let copy = if committed == self.zookeeper.zxid { CopyState::Exact } else { CopyState::Stale };
        self.request(FollowStep::Abort, &|follow, _| {
            (follow.take_over, follow.copy) == (TakeOver::Aborted, copy)
        })
        .await;
        self.expect_refusal(self.last_step(self.attempt)).await;
        self.zookeeper.elect(committed);
    }

    /// Takes over. From then on, the members expire sessions and containers themselves.
    async fn take_over(&mut self) {
        self.driver.interrupt_next();
        self.request(self.last_step(self.attempt), &|follow, _| !follow.is_active()).await;
        self.expect_refusal(FollowStep::Abort).await;
        let (mut expected, later) = (self.zookeeper.content.clone(), Zxid(self.zookeeper.zxid.0 + 1));
        expected.expire(later);
        let leader = self.driver.settle().await;
        let size = |content: &Content| content.nodes.len() + content.sessions.len();
        let has_expired = || size(&self.driver.read(leader, content)) <= size(&expected);
        self.driver.world.wait_until("sessions and containers expire", DEADLINE, has_expired).await;
        self.driver.settle().await;
        for member in self.driver.world.running() {
            let mut found = self.driver.read(member, content);
            // The model does not have the zxids of the expiries.
            found.nodes.values_mut().for_each(|node| node.stat.pzxid = node.stat.pzxid.min(later.0));
            expect_content(member, &found, &expected);
        }
    }

    /// Requires that a client of ZooKeeper keeps its session, and writes in an epoch that ZooKeeper cannot reach.
    async fn reconnect_client(&mut self) {
        let (member, world) = (self.driver.any_member(), &self.driver.world);
        world.wait_all_serving(DEADLINE).await;
        let asked = ConnectRequest {
            session_id: SessionId(LASTING_SESSION),
            password: session_password(LASTING_SESSION).to_vec().into(),
            last_zxid_seen: self.zookeeper.zxid,
            ..new_session(10_000)
        };
        let connection = Connection::open(world, 0, member, asked).await;
        let kept = connection.filter(|connection| connection.granted.session_id.0 == LASTING_SESSION);
        let Some(mut connection) = kept else {
            panic!("SES: member {member} refuses a session of ZooKeeper")
        };
        let replies = connection.call(&[raw::create("/moved", "", 0)]).await;
        let epoch = self.zookeeper.epoch + EPOCH_MARGIN;
        assert!(
            matches!(&replies[..], [reply] if reply.result.is_ok() && reply.zxid.epoch() >= epoch),
            "MODEL: the first write, which needs at least epoch {epoch}, got {replies:?}"
        );
    }

    fn last_step(&self, attempt: u64) -> FollowStep {
        FollowStep::TakeOver { attempt, zxid: self.zookeeper.zxid, epoch: self.zookeeper.epoch }
    }

    /// Commits a step on any member. `effect` gets the facts and the zxid.
    async fn request(&mut self, step: FollowStep, effect: &(dyn Fn(&Follow, Zxid) -> bool + Sync)) {
        let effect = |state: &State| effect(&facts(state), state.last_zxid());
        self.driver.commit(Via::AnyMember, Command::Follow(Box::new(step)), &effect).await;
        self.judge();
    }

    async fn expect_refusal(&mut self, step: FollowStep) {
        let member = self.driver.any_member();
        let handle = self.driver.world.member(member);
        let answer = self.driver.call(member, handle.follow_step(step.clone())).await;
        assert!(!matches!(answer, Some(Ok(()))), "MODEL: {step:?} was accepted out of turn");
        self.judge();
    }

    fn judge(&self) {
        for member in self.driver.world.running() {
            let handle = self.driver.world.member(member);
            let (serves, state) = (self.driver.world.serves(member), handle.state().read());
            let Some(follow) = state.follow().filter(|follow| follow.is_active()) else { continue };
            assert!(!serves, "MODEL: member {member} serves clients before the take-over");
            if follow.copy != CopyState::Exact || handle.is_loading() {
                continue;
            }
            let zxid = state.last_zxid();
            let Some(expected) = self.zookeeper.content_at(zxid) else {
                panic!("MODEL: member {member} is at zxid {zxid}, which ZooKeeper never had")
            };
            expect_content(member, &content(&state), expected);
            assert!(
                follow.proof.mismatches == 0,
                "MODEL: member {member} doubts an exact copy: {}",
                follow.proof
            );
        }
    }
}

fn facts(state: &State) -> Follow {
    Follow::clone(state.follow().expect("the ensemble has begun to follow"))
}

fn expect_content(member: usize, found: &Content, expected: &Content) {
    expect_equal(member, &found.nodes, &expected.nodes);
    expect_equal(member, &found.sessions, &expected.sessions);
}

fn content(state: &State) -> Content {
    let sessions = state.sessions().map(|session| (session.id.0, session.timeout_ms)).collect();
    let mut content = Content { sessions, ..Content::default() };
    state.each_stored_node(&mut |node| {
        let stat = StoredStat {
            czxid: node.czxid.0,
            mzxid: node.mzxid.0,
            pzxid: node.pzxid.0,
            ctime_ms: node.ctime_ms,
            mtime_ms: node.mtime_ms,
            version: node.version,
            cversion: node.cversion as i32,
            aversion: node.aversion,
            ephemeral_owner: node.owner,
        };
        let (path, data) = (node.path.to_owned(), node.data.map(Bytes::copy_from_slice));
        if !path.starts_with("/zookeeper/") {
            content.nodes.insert(path.clone(), CopiedNode { path, data, acl: node.acl.clone(), stat });
        }
    });
    content
}
