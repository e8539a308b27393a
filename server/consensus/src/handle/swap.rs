//! Takes the steps of a swap and of its way back: see [`crate::membership::swap`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use openraft::AsyncRuntime;
use zke_net::causes::chain;
use zke_tree::{EnsembleId, State};

use crate::admin_error::{AdminError, failed};
use crate::handle::restoration::{OldSessions, Restoration};
use crate::handle::status::Role;
use crate::handle::{MemberHandle, Parts};
use crate::link::serving::Serving;
use crate::membership::founding::{Answer, Decision, FoundingRequest, InitialServer, Occupant};
use crate::membership::swap::standing::{Phase, Standing};
use crate::membership::swap::{SWAP_LOG, Swap, SwapError, way_back, way_in};
use crate::transport::peer::Transport as _;
use crate::types::PeerNode;

/// The pause between two questions while the servers take their steps. Clients wait meanwhile.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
/// The pause while a server is missing. A ZooKeeper in its place logs an error for each question.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which a reason to wait must last before it is logged, in milliseconds.
const LASTING_MS: u64 = 1_000;
/// Time limit for one attempt to catch up before an export.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(3);
/// The time between two checks of the fence. ZooKeeper needs about as long to start and to find its leader.
const FENCE_INTERVAL: Duration = Duration::from_secs(5);

/// The state of a hand-back on all servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HandBack {
    /// It has not begun, and nothing is known that would stop it.
    Possible,
    /// It has begun, and waits for this reason.
    Waiting(String),
    Done,
}

impl<R: AsyncRuntime> MemberHandle<R> {
    /// `None` without `zke.replaceZooKeeper`.
    pub fn swap(&self) -> Option<&Arc<Swap>> {
        self.parts.promises.swap.as_ref()
    }

    /// Returns when the disk belongs to an ensemble, or may create an empty one. After an import, it never returns,
    /// because the process restarts.
    pub(super) async fn swap_in(
        &self,
        random: EnsembleId,
        listed: &[InitialServer],
    ) -> Result<(), AdminError> {
        let (Some(swap), core) = (self.swap(), &self.parts.core) else { return Ok(()) };
        let mut untold_since_ms = None;
        while core.member.identity().ensemble.is_none() {
            let answers = self.ask_all(listed, &FoundingRequest::Swap).await?;
            self.learn_sockets(listed, &answers);
            let own = (core.member.name(), swap.standing());
            let why = match way_in::next(listed, own, &answers, core.options.is_in_chart) {
                way_in::Step::Advance(next) => {
                    self.take_step(swap, move |swap| swap.advance(next)).await?;
                    continue;
                }
                way_in::Step::Import { epoch_above } => {
                    return self.import(swap, random, listed, epoch_above).await;
                }
                way_in::Step::BeginEmpty => return Ok(()),
                way_in::Step::Wait(why) if listed.len() == 1 => return Err(AdminError::Refused(why)),
                way_in::Step::Wait(why) => Some(why),
                way_in::Step::WaitAsUsual => match self.decide(listed, &answers, false) {
                    Decision::Outside { why, .. } | Decision::Wait { why } => Some(why),
                    Decision::Found { .. } => None,
                },
            };
            let now_ms = core.clock.boot_ms();
            if std::mem::replace(&mut *swap.problem.lock(), why.clone()) != why {
                untold_since_ms = Some(now_ms);
            } else if untold_since_ms.take_if(|since_ms| now_ms >= *since_ms + LASTING_MS).is_some() {
                tracing::warn!(target: SWAP_LOG, reason = why, "waiting to become a member");
            }
            R::sleep(if untold_since_ms.is_some() { BUSY_INTERVAL } else { IDLE_INTERVAL }).await;
        }
        swap.problem.lock().take();
        // This disk has created an empty ensemble.
        if swap.is_undecided() {
            self.take_step(swap, |swap| swap.advance(Standing::joined(swap.standing().files.position)))
                .await?;
        }
        Ok(())
    }

    async fn import(
        &self,
        swap: &Swap,
        ensemble: EnsembleId,
        listed: &[InitialServer],
        epoch_above: u64,
    ) -> Result<(), AdminError> {
        let state = swap.tree.lock().take().ok_or(SwapError::Withdrawn)?;
        tracing::info!(target: SWAP_LOG, %ensemble, zxid = %state.last_zxid(), nodes = state.node_count(), "importing the newest copy");
        let own = listed.iter().find(|server| server.node.name == self.parts.core.member.name());
        let address = own.map(|own| own.node.address.clone()).unwrap_or_default();
        let asked = Restoration { ensemble, address, epoch_above, sessions: OldSessions::Keep };
        self.begin_with(self.parts.core.member.id(), asked, move || Ok(state)).await?;
        std::future::pending().await
    }

    /// Tries the servers that have not answered at the addresses at which the others reach them.
    fn learn_sockets(&self, listed: &[InitialServer], answers: &[Result<Answer, String>]) {
        let is_silent = |address: &str| {
            listed.iter().zip(answers).any(|(it, answer)| it.node.address == address && answer.is_err())
        };
        let reported =
            answers.iter().flatten().flat_map(|answer| &answer.swap).flat_map(|swap| &swap.sockets);
        for (address, socket) in reported.filter(|(address, _)| is_silent(address)) {
            self.parts.addresses.learn(address, *socket);
        }
    }

    /// Runs a short step on a thread that may wait for the disk. It is completed also if the caller stops waiting.
    async fn take_step(
        &self,
        swap: &Arc<Swap>,
        step: impl FnOnce(&Swap) -> Result<(), SwapError> + Send + 'static,
    ) -> Result<(), AdminError> {
        let (swap, parts) = (swap.clone(), self.parts.clone());
        let job = move || {
            step(&swap)?;
            if swap.standing().phase.is_handing_back() {
                parts.core.member.hand_back();
                parts.serving.review();
                swap.woken.notify_one();
            }
            Ok(())
        };
        self.parts.promises.worker.run(job).await.map_err(failed)?
    }

    /// Asks all servers about a hand-back, and does not begin one. Fails if it has not begun, and would not succeed.
    /// `occupant` finds what runs in the place of a server that has not answered.
    pub async fn check_hand_back<F: Future<Output = Option<Occupant>>>(
        &self,
        listed: &[InitialServer],
        occupant: impl Fn(PeerNode) -> F,
    ) -> Result<HandBack, AdminError> {
        let (servers, ensemble) =
            (self.all_servers(listed).await, self.parts.core.member.identity().ensemble);
        let answers = self.ask_all(&servers, &FoundingRequest::HandBack).await?;
        if answers.iter().flatten().filter_map(Answer::standing).any(|it| it.phase.is_handing_back()) {
            let mut searches = Vec::new();
            for (server, _) in servers.iter().zip(&answers).filter(|(_, answer)| answer.is_err()) {
                let (node, found) = (server.node.clone(), occupant(server.node.clone()));
                searches.push(async move { (found.await == Some(Occupant::ZooKeeper)).then_some(node) });
            }
            let in_zookeeper = Vec::from_iter(join_all(searches).await.into_iter().flatten());
            let obstacle = way_back::obstacle(&servers, ensemble, &answers, &in_zookeeper, Phase::HandedBack);
            return Ok(obstacle.map_or(HandBack::Done, HandBack::Waiting));
        }
        let obstacle = match self.serving().get() {
            Serving::No(reason) => {
                Some(self.swap().and_then(|swap| swap.problem()).unwrap_or(reason.to_string()))
            }
            Serving::Yes => way_back::obstacle(&servers, ensemble, &answers, &[], Phase::Joined),
        };
        obstacle.map_or(Ok(HandBack::Possible), |why| Err(AdminError::Refused(why)))
    }

    /// Makes this member stop serving permanently. The others follow, and the rest needs no caller.
    pub async fn begin_hand_back(&self) -> Result<(), AdminError> {
        let Some(swap) = self.swap() else { return Ok(()) };
        self.take_step(swap, Swap::stop).await
    }

    /// Keeps the fence in place, and takes this member's steps of a hand-back, for as long as it is polled. Returns at
    /// once without the setting.
    pub async fn run_swap(&self, listed: &[InitialServer]) {
        if let Some(swap) = self.swap() {
            join(self.check_fence(swap), self.run_hand_back(swap, listed)).await;
        }
    }

    async fn check_fence(&self, swap: &Arc<Swap>) {
        let mut told = None;
        loop {
            let owned = swap.clone();
            let checked = self.parts.promises.worker.run(move || owned.check()).await;
            let error = checked.map_err(SwapError::from).flatten().err().map(|error| chain(&error));
            match &error {
                _ if error == told => {}
                Some(error) if swap.is_overtaken() => {
                    tracing::error!(target: SWAP_LOG, error, "ZooKeeper has written to its files after the \
                                                              swap: zkd keeps running on this server, but \
                                                              will not start again until you choose which \
                                                              data to keep");
                }
                Some(error) => {
                    tracing::warn!(target: SWAP_LOG, error, "cannot check the files of ZooKeeper for new \
                                                             writes and for the fence, the file that keeps \
                                                             ZooKeeper from starting: zkd keeps trying")
                }
                None => {
                    tracing::info!(target: SWAP_LOG, "the files of ZooKeeper are fenced, and have no newer \
                                                      writes: ZooKeeper cannot start on this volume, and no \
                                                      action is needed")
                }
            }
            told = error;
            R::sleep(FENCE_INTERVAL).await;
        }
    }

    async fn run_hand_back(&self, swap: &Arc<Swap>, listed: &[InitialServer]) {
        loop {
            if !swap.standing().phase.is_handing_back() {
                swap.woken.notified().await;
            }
            match self.step_back(swap, listed).await {
                Ok(pause) => R::sleep(pause).await,
                Err(error) => {
                    let error = chain(&error);
                    if swap.problem.lock().replace(error.clone()).as_ref() != Some(&error) {
                        tracing::warn!(target: SWAP_LOG, error, "cannot hand the data back yet: this server \
                                                                 keeps trying to return its data to \
                                                                 ZooKeeper. If this lasts, correct the \
                                                                 cause of the error");
                    }
                    R::sleep(IDLE_INTERVAL).await;
                }
            }
        }
    }

    /// Returns the pause before the next step.
    async fn step_back(&self, swap: &Arc<Swap>, listed: &[InitialServer]) -> Result<Duration, AdminError> {
        let Parts { core, archives, .. } = &*self.parts;
        let status = self.status();
        if core.member.is_handing_back() && status.role == Role::Leader && core.replica.summary().serving {
            self.set_serving(status.control_epoch, false).await?;
        }
        // A member that serves only asks, so that two of them do not wake each other.
        let question =
            if core.member.is_handing_back() { FoundingRequest::HandBack } else { FoundingRequest::Swap };
        let answers = self.ask_all(&self.all_servers(listed).await, &question).await?;
        let (own, owned) = (swap.standing(), swap.clone());
        match way_back::next(own, core.member.identity().ensemble, &answers) {
            way_back::Step::Stop => self.begin_hand_back().await?,
            way_back::Step::Stage => return self.stage(owned, way_back::id_offset(&answers)).await,
            way_back::Step::Install => {
                drop(archives.run(archives.turn()?, move |_| Ok(owned.install()?)).await?);
                swap.problem.lock().take();
                tracing::warn!(target: SWAP_LOG, zxid = %own.export, "handed the data back: ZooKeeper can start on this volume");
            }
            way_back::Step::BeginAgain => {
                self.take_step(swap, Swap::begin_again).await?;
                core.restart.notify_one();
                return std::future::pending().await;
            }
            way_back::Step::Wait if own.phase == Phase::HandedBack => return Ok(IDLE_INTERVAL),
            way_back::Step::Wait => return Ok(BUSY_INTERVAL),
        }
        Ok(Duration::ZERO)
    }

    /// Writes the export, if the log has ended the service. No later write is acknowledged, and no session expires.
    async fn stage(&self, swap: Arc<Swap>, id_offset: Option<u64>) -> Result<Duration, AdminError> {
        let Parts { core, archives, .. } = &*self.parts;
        #[cfg(feature = "fault")]
        if zke_tree::fault::is_on("export-while-serving") {
            let replica = core.replica.clone();
            self.take_step(&swap, move |swap| swap.stage(&replica.state().read(), id_offset)).await?;
            return Ok(IDLE_INTERVAL);
        }
        let caught_up = async {
            self.wait_applied(self.next_barrier().await?).await;
            Some(core.replica.clone())
        };
        let replica =
            R::timeout(CATCH_UP_LIMIT, caught_up).await.ok().flatten().ok_or(AdminError::NotCurrent)?;
        let stage = move |_: &_| {
            let state = replica.state().read();
            if replica.is_loading() || state.serving() {
                return Ok(BUSY_INTERVAL);
            }
            Ok(swap.stage(&state, id_offset).map(|()| Duration::ZERO)?)
        };
        Ok(archives.run(archives.turn()?, stage).await?.0)
    }

    /// The servers that take part in a hand-back: the members, and the servers of the file that no `reconfig` has removed.
    async fn all_servers(&self, listed: &[InitialServer]) -> Vec<InitialServer> {
        let core = &self.parts.core;
        // In the chart, the configuration follows the file.
        let configured =
            core.replica.peek::<R, _>(State::configuration).await.filter(|_| !core.options.is_in_chart);
        let members = self.status().members;
        let remains = |server: &&InitialServer| {
            let name = &server.node.name;
            members.values().any(|node| node.name == *name)
                || configured
                    .as_ref()
                    .is_none_or(|it| it.servers().any(|line| PeerNode::of(line).name == *name))
        };
        let unlisted =
            members.values().filter(|node| listed.iter().all(|server| server.node.name != node.name));
        let unlisted = unlisted.map(|node| InitialServer { node: node.clone(), votes: false });
        listed.iter().filter(remains).cloned().chain(unlisted).collect()
    }
}
