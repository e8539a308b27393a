//! Both ensembles in memory. The new one is the real replicated state, and the old servers are a model.
//!
//! A *point* lies before and after each effect of a command. The safety invariants are checked at each point, and a fault
//! can happen there.

use std::cell::RefCell;
use std::ops::ControlFlow::Break;

use anyhow::{Result, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{BufMut as _, Bytes};
use futures::FutureExt as _;
use zke_admin::follow::{FollowAnswer, FollowRequest, FollowStatus, Phase, Tail};
use zke_tree::{
    Command, CopyState, CopyStep, FOLLOW_LEVEL, FollowStep, LogIndex, MemberId, Origin, Proposal, State, Term,
};
use zke_wire::Zxid;

use crate::operate::PollResult;
use crate::operate::take_over::steps::Goal;
use crate::operate::take_over::{Checks, Move, NewMembers, OldServers};

const CONFIGURATION: &str = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
const EPOCH: i64 = 3;
/// The number of polls after which a step times out.
const POLLS_MAX: u32 = 4 * TICKS_PER_SERVER;
/// The time for the start or stop of one server. A command that does not wait for the stop reaches its commit sooner.
const TICKS_PER_SERVER: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The command is killed.
    Kill,
    /// The call returns an error.
    Error,
}

/// The state of an old server. It changes some time after the command that controls it has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    Running,
    Stopping,
    Stopped,
    Starting,
}

pub struct World {
    state: State,
    index: u64,
    ticks: u32,
    /// An entry that is proposed, but not visible yet. It is committed before the next one.
    proposed: Option<FollowStep>,
    pub servers: [Server; 3],
    /// The last zxid in the log of each old server.
    logs: [i64; 3],
    /// The last zxid that ZooKeeper has acknowledged to a client.
    acknowledged: i64,
    pub can_read_stopped_logs: bool,
    pub is_handed_over: bool,
    /// The number of proposals, stops, starts and hand-overs of all commands.
    effects: u32,
    /// The fault that has not happened yet, and the number of points before it.
    pub fault: Option<(Fault, u32)>,
}

impl World {
    pub fn following() -> Self {
        let zxid = (EPOCH << 32) + 5;
        let mut world = Self {
            state: State::new(),
            index: 0,
            ticks: 0,
            proposed: None,
            servers: [Server::Running; 3],
            logs: [zxid; 3],
            acknowledged: zxid,
            can_read_stopped_logs: true,
            is_handed_over: false,
            effects: 0,
            fault: None,
        };
        assert!((2..=FOLLOW_LEVEL).all(|to| world.apply(Command::RaiseApplyLevel { to })));
        assert!(world.apply(Command::Follow(Box::new(FollowStep::Begin))));
        world.follow();
        world
    }

    /// Runs one command. Returns `None` if it was killed.
    pub fn run(&mut self, goal: Goal) -> Option<Result<String>> {
        let (state, effects) = (self.answer(), self.effects);
        let link = Link(RefCell::new(&mut *self));
        let result =
            Move { goal, checks: &Checks::default(), note: |_| {} }.run(&link, &link, &state).now_or_never();
        assert!(goal != Goal::Rehearse || self.effects == effects, "a rehearsal has changed something");
        result
    }

    pub fn phase(&self) -> Phase {
        self.state.follow().unwrap().phase().into()
    }

    /// Whether an earlier command has left an abort, or an entry that makes the members refuse the next attempt.
    pub fn must_abort(&self) -> bool {
        self.phase() == Phase::Aborted
            || matches!(self.proposed, Some(FollowStep::Abort | FollowStep::Prepare { .. }))
    }

    /// Lets all servers finish their start or stop.
    pub fn settle(&mut self) {
        (0..3 * TICKS_PER_SERVER).for_each(|_| self.tick());
    }

    /// Lets time pass: a server may finish its start or stop, and a client writes. The copy lags behind that write.
    fn tick(&mut self) {
        self.ticks += 1;
        let changing = self.servers.iter_mut().find(|it| matches!(it, Server::Stopping | Server::Starting));
        if let Some(server) = changing.filter(|_| self.ticks.is_multiple_of(TICKS_PER_SERVER)) {
            *server = if *server == Server::Starting { Server::Running } else { Server::Stopped };
        }
        if self.serving().len() < 2 {
            return;
        }
        if self.phase() == Phase::Aborted {
            self.follow();
        }
        self.acknowledged += 1;
        for server in self.serving() {
            self.logs[server] = self.acknowledged;
        }
    }

    fn serving(&self) -> Vec<usize> {
        (0..3).filter(|at| matches!(self.servers[*at], Server::Running | Server::Stopping)).collect()
    }

    /// Connects the new leader to ZooKeeper.
    fn follow(&mut self) {
        self.commit();
        let is_stale = self.state.follow().unwrap().copy == CopyState::Stale;
        let start = is_stale.then_some(CopyStep::Start { zxid: Zxid(self.acknowledged) });
        for step in start.into_iter().chain([CopyStep::Joined { configuration: CONFIGURATION.to_owned() }]) {
            self.proposed = Some(FollowStep::Copy { turn: self.state.follow().unwrap().turn, step });
            assert!(self.commit());
        }
    }

    /// Commits the proposed entry. Returns whether the state has accepted it.
    fn commit(&mut self) -> bool {
        let Some(step) = self.proposed.take() else { return false };
        let (is_take_over, zxid) = (matches!(step, FollowStep::TakeOver { .. }), self.state.last_zxid());
        let is_accepted = self.apply(Command::Follow(Box::new(step)));
        assert!(
            !(is_take_over && is_accepted) || zxid.0 >= self.acknowledged,
            "an acknowledged write is lost"
        );
        is_accepted
    }

    fn apply(&mut self, command: Command) -> bool {
        self.index += 1;
        self.state.begin_entry(LogIndex(self.index), Term(1));
        let proposal = Proposal {
            now: Default::default(),
            settings: Default::default(),
            origin: Origin { member: MemberId(1), incarnation: 1 },
            first_sequence: self.index,
            commands: vec![command],
        };
        let mut is_accepted = false;
        self.state.apply(&proposal, &mut |_, applied| is_accepted = applied.result.is_ok());
        is_accepted
    }

    fn answer(&self) -> FollowAnswer {
        let follow = self.state.follow().unwrap();
        FollowAnswer {
            status: FollowStatus { phase: self.phase(), lag_ms: follow.lag_ms(), ..FollowStatus::default() },
            zxid: self.state.last_zxid().0,
            attempt: follow.attempt,
            obstacle: follow.obstacle(),
            servers: ["a", "b", "c"].map(|host| (host.to_owned(), 2181)).into(),
            configuration: follow.configuration.clone(),
            running: self.serving().iter().map(usize::to_string).collect(),
            ..FollowAnswer::default()
        }
    }

    /// Returns the entry for a request. Unlike zkd, it does not probe the old servers again before a take-over.
    fn entry(&self, request: &FollowRequest) -> Option<FollowStep> {
        Some(match *request {
            FollowRequest::Status | FollowRequest::Probe | FollowRequest::ProbeWith { .. } => return None,
            FollowRequest::Compare => FollowStep::Compare,
            FollowRequest::Prepare => FollowStep::Prepare { attempt: self.answer().attempt + 1 },
            FollowRequest::Append { attempt, ref transactions } => {
                let decoded = transactions.iter().map(|text| BASE64_STANDARD.decode(text).unwrap());
                FollowStep::Append { attempt, transactions: decoded.map(Bytes::from).collect() }
            }
            FollowRequest::TakeOver { attempt, zxid, epoch, .. } => {
                FollowStep::TakeOver { attempt, zxid: Zxid(zxid), epoch }
            }
            FollowRequest::Abort => FollowStep::Abort,
        })
    }

    fn tail(&self, at: usize, after: i64) -> Result<String> {
        ensure!(self.can_read_stopped_logs || self.servers[at] != Server::Stopped, "the log is unreadable");
        let (server, zxid) = (at as i64 + 1, self.logs[at]);
        let transactions = (zxid >= after).then(|| (after + 1..=zxid).map(transaction).collect());
        Ok(serde_json::to_string(&Tail {
            server,
            accepted_epoch: EPOCH,
            epoch: EPOCH,
            zxid,
            after,
            transactions,
        })?)
    }

    /// Checks the invariants, and returns the fault of this point.
    fn pass_point(&mut self) -> Option<Fault> {
        match self.phase() {
            Phase::TakenOver => assert_eq!(self.servers, [Server::Stopped; 3], "both ensembles can serve"),
            _ => assert!(!self.is_handed_over, "clients are led to members that do not serve"),
        }
        let (fault, points) = self.fault?;
        self.fault = points.checked_sub(1).map(|points| (fault, points));
        (points == 0).then_some(fault)
    }
}

/// Returns a transaction that opens a session, in Base64.
fn transaction(zxid: i64) -> String {
    let mut bytes = Vec::new();
    // Session, cxid, zxid, time, type and timeout.
    for (value, size) in [(zxid, 8), (0, 4), (zxid, 8), (0, 8), (-10, 4), (4_000, 4)] {
        bytes.put_int(value, size);
    }
    BASE64_STANDARD.encode(bytes)
}

/// The access of one command to both ensembles.
struct Link<'a>(RefCell<&'a mut World>);

impl Link<'_> {
    /// Passes a point, and then runs `action`.
    async fn then<T>(&self, action: impl FnOnce(&mut World) -> T) -> Result<T> {
        let fault = self.0.borrow_mut().pass_point();
        match fault {
            None => Ok(action(&mut self.0.borrow_mut())),
            Some(Fault::Error) => bail!("the call has failed"),
            Some(Fault::Kill) => std::future::pending().await,
        }
    }

    /// Moves each server towards the state `end`, which is allowed only in these phases.
    async fn control(&self, changing: Server, end: Server, phases: &[Phase]) -> Result<()> {
        for at in 0..3 {
            let change = |world: &mut World| {
                assert!(phases.contains(&world.phase()), "a server is {changing:?} in {}", world.phase());
                world.effects += 1;
                if world.servers[at] != end {
                    world.servers[at] = changing;
                }
            };
            self.then(change).await?;
        }
        self.then(|_| ()).await
    }
}

impl NewMembers for Link<'_> {
    async fn ask_until(
        &self,
        request: &FollowRequest,
        judge: impl Fn(&FollowAnswer) -> PollResult<()>,
    ) -> Result<FollowAnswer> {
        for _ in 0..POLLS_MAX {
            let propose = |world: &mut World| {
                world.tick();
                let Some(entry) = world.entry(request) else { return false };
                world.commit();
                (world.proposed, world.effects) = (Some(entry), world.effects + 1);
                true
            };
            let is_refused = self.then(propose).await? && !self.then(World::commit).await?;
            let answer = self.then(|world| world.answer()).await?;
            ensure!(!is_refused || !answer.status.is_active(), "the request is refused");
            if judge(&answer)? == Break(()) {
                return Ok(answer);
            }
        }
        bail!("not finished in time")
    }
}

impl OldServers for Link<'_> {
    async fn prepare(&self) -> Result<()> {
        self.then(|_| ()).await
    }

    async fn stop(&self) -> Result<()> {
        self.control(Server::Stopping, Server::Stopped, &[Phase::TakingOver, Phase::TakenOver]).await
    }

    async fn start(&self) -> Result<()> {
        self.control(Server::Starting, Server::Running, &[Phase::Aborted]).await
    }

    async fn tails(&self, after: Zxid) -> Vec<Result<String>> {
        let mut tails = Vec::new();
        for at in 0..3 {
            tails.push(self.then(|world| world.tail(at, after.0)).await.flatten());
        }
        tails
    }

    async fn hand_over(&self) -> Result<String> {
        self.then(|world| (world.is_handed_over, world.effects) = (true, world.effects + 1)).await?;
        self.then(|_| "Keep the old servers down".to_owned()).await
    }
}
