//! The first start of an ensemble without an operator: with the `server.N` lines of a zoo.cfg, or with a
//! single server.
//!
//! A single server creates its ensemble at once, unless it may belong to one that has grown. Several servers check each
//! other's disks until all participants are there, or a setting lets a majority begin without the others. Then one of them gets a majority
//! to agree on the new ensemble ([`crate::membership::founding`] makes the decisions) and initializes it, and the
//! leader adds the other servers by the ids of their disks. After a crash in between, the next server that starts
//! continues with what was agreed. But a server that has received a request for its vote is joining, and cannot
//! continue without the first entry. If the creator fails before it has sent that entry, the others wait for it.
//!
//! A disk that belongs to an ensemble stays in it, also if it is removed and added again. If the other servers have a
//! different ensemble, this is logged.

use std::time::Duration;

use futures::future::join_all;
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use zke_storage::DiskState;
use zke_tree::{EnsembleId, MemberId, State};

use crate::admin_error::{AdminError, failed, precondition};
use crate::handle::{MemberHandle, Parts};
use crate::membership::chart_lists;
use crate::membership::founding::{
    self, Answer, Ballot, Decision, FoundingRequest, InitialConfig, InitialServer, Occupant, Record,
    UNKNOWN_ENSEMBLE, is_majority,
};
use crate::types::PeerNode;

/// The time between two checks of the other servers.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two checks whether the log is applied. The other servers get no answer until then.
const LOADED_POLL: Duration = Duration::from_millis(20);
/// The number of checks between two queries to the other servers, while this server is outside an ensemble or cannot
/// find its own. In that state it can only log the reason.
const CHECKS_PER_QUESTION: u32 = 10;
/// The number of checks, 15 s, after which a member that has not caught up logs the possible causes.
const CHECKS_WITHOUT_LEADER: u32 = 3 * CHECKS_PER_QUESTION;
/// The delay between the attempts of two servers to create the ensemble, in checks. This is two seconds, far longer
/// than the creation takes.
const CHECKS_PER_TURN: usize = 4;
/// The number of checks, 5 s, for which a sole server listens for an ensemble. A leader calls a silent member several
/// times a second, and members without a leader call for each election.
const CHECKS_FOR_CALL: u32 = 10;
const MAY_NOT_FOUND: &str = "with db.autocreate=false, this server only joins an ensemble: start the servers that have \
    the data. To begin with an empty tree, create the file initialize in dataDir, and restart this server";

impl<R: AsyncRuntime> MemberHandle<R> {
    /// Brings a blank disk into an ensemble, and returns when the disk belongs to one. The only participant creates its
    /// own ensemble. If no server of the file has an ensemble, they create one together. Otherwise this server waits
    /// until it is added.
    ///
    /// `random` becomes the id of a new ensemble. When a majority of the participants is there, this function
    /// waits for the others for at most `wait_max`, if they are absent. `occupant` finds what runs in the place of a
    /// server that has not answered.
    pub async fn first_start<F: Future<Output = Option<Occupant>>>(
        &self,
        random: EnsembleId,
        listed: &[InitialServer],
        wait_max: Duration,
        occupant: impl Fn(PeerNode) -> F,
    ) -> Result<(), AdminError> {
        let parts = &self.parts;
        let mut since: Option<R::Instant> = None;
        let (mut turns, mut told, mut before) = (0, String::new(), String::new());
        let (mut joining_checks, mut sole_checks) = (0_u32, 0_u32);
        loop {
            self.swap_in(random, listed).await?;
            let identity = parts.core.member.identity();
            let is_initialized = parts.core.raft.is_initialized().await.map_err(failed)?;
            if is_initialized || identity.state.has_left() {
                return Ok(());
            }
            if let [alone] = listed
                && alone.node.name == parts.core.member.name()
                && identity.state != DiskState::Joining
            {
                if identity.ensemble.is_none() {
                    sole_checks = sole_checks.saturating_add(1);
                    if let Some(why) = self.sole_obstacle(sole_checks).await? {
                        if why != told {
                            tracing::warn!(reason = why, "waiting to become a member");
                            told = why;
                        }
                        R::sleep(CHECK_INTERVAL).await;
                        continue;
                    }
                }
                let ensemble = identity.ensemble.unwrap_or(random);
                let voters = [(identity.member, alone.node.clone())].into();
                self.initialize(ensemble, identity.member, voters).await?;
                continue;
            }
            match identity.ensemble {
                None => {}
                Some(ensemble) if identity.state == DiskState::Member => {
                    return self.initialize_again(ensemble, identity.member).await;
                }
                // The leader of the ensemble has added this disk.
                Some(ensemble) => {
                    joining_checks = joining_checks.saturating_add(1);
                    if joining_checks == CHECKS_PER_QUESTION {
                        tracing::warn!(
                            %ensemble,
                            "waiting for the leader of the ensemble that has added this server: start its other \
                             servers. If that ensemble is lost, stop this server, and move the files of zkd aside"
                        );
                    }
                    R::sleep(CHECK_INTERVAL).await;
                    continue;
                }
            }
            let answers = self.ask_all(listed, &FoundingRequest::Status).await?;
            let present =
                listed.iter().zip(&answers).filter(|(server, answer)| server.votes && answer.is_ok());
            if is_majority(present.count(), participants(listed)) {
                since.get_or_insert_with(R::Instant::now);
            } else {
                since = None;
            }
            let has_waited = !parts.core.options.first_start_needs_all
                && since.is_some_and(|since| since.elapsed() >= wait_max);
            let mut decision = self.decide(listed, &answers, has_waited);
            if !matches!(decision, Decision::Outside { .. })
                && let Some((found, why)) = find_occupant(listed, &answers, &occupant).await
            {
                // A server that fails while it loads gets the whole time for its next start.
                since = None;
                decision = match found.has_tree() {
                    true => Decision::Outside { ensemble: UNKNOWN_ENSEMBLE, why },
                    false => Decision::Wait { why },
                };
            }
            let why = match decision {
                Decision::Found { .. } if !parts.core.options.may_found => MAY_NOT_FOUND.to_owned(),
                Decision::Found { turn } if turns >= turn * CHECKS_PER_TURN => {
                    match self.found(random, listed, &answers, has_waited).await? {
                        None => continue,
                        Some(why) => why,
                    }
                }
                Decision::Found { .. } => {
                    turns += 1;
                    R::sleep(CHECK_INTERVAL).await;
                    continue;
                }
                Decision::Outside { ensemble, why } => {
                    parts.promises.meet(ensemble).await.map_err(failed)?;
                    if why == told {
                        R::sleep(CHECK_INTERVAL * CHECKS_PER_QUESTION).await;
                    }
                    why
                }
                Decision::Wait { why } => why,
            };
            // Log a reason only if it lasts for two checks, because most reasons are temporary.
            if why == before && why != told {
                tracing::warn!(reason = why, "waiting to become a member");
                told.clone_from(&why);
            }
            before = why;
            R::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns why the only server of a file creates no ensemble at this check. A `reconfig` does not change that file, so
    /// an ensemble that has grown may count on this server.
    async fn sole_obstacle(&self, check: u32) -> Result<Option<String>, AdminError> {
        let Parts { core, promises, .. } = &*self.parts;
        let options = &core.options;
        let can_grow = options.can_grow();
        if can_grow && let Some(ensemble) = promises.caller.get() {
            promises.meet(*ensemble).await.map_err(failed)?;
        }
        Ok(match promises.record().met.filter(|_| can_grow) {
            Some(ensemble) => Some(format!(
                "ensemble {ensemble} has called this server, so this blank disk waits until its leader adds it. If that \
                 takes more than a minute, read the logs of its other servers. To begin with an empty tree instead, \
                 stop them, and start this server with a new directory"
            )),
            None if !options.may_found => Some(MAY_NOT_FOUND.to_owned()),
            None => (can_grow && check <= CHECKS_FOR_CALL).then(|| {
                "with reconfigEnabled, a blank server first listens five seconds for the leader of an existing ensemble"
                    .to_owned()
            }),
        })
    }

    /// Like [`founding::decide`], with the reasons that fit this server's settings.
    pub(super) fn decide(
        &self,
        listed: &[InitialServer],
        answers: &[Result<Answer, String>],
        has_waited: bool,
    ) -> Decision {
        let core = &self.parts.core;
        let mut decision = founding::decide(listed, core.member.name(), answers, has_waited);
        let in_chart = chart_lists::reason(answers).filter(|_| core.options.is_in_chart);
        let way_on = match core.options.is_in_chart || self.swap().is_some() {
            true => "",
            false => {
                ". If this ensemble has never had data, zke.firstStartNeedsAll=false lets a majority begin with an \
                 empty tree"
            }
        };
        let incomplete =
            founding::lacks_servers(listed, answers).filter(|_| core.options.first_start_needs_all);
        let incomplete = incomplete.map(|why| why + way_on);
        if let Decision::Outside { why, .. } | Decision::Wait { why } = &mut decision
            && let Some(reason) = in_chart.or(incomplete)
        {
            *why = reason;
        }
        decision
    }

    /// Returns whether the tree differs from that of a new server, after the log is applied. Only for a member that is
    /// its own quorum.
    pub async fn has_data(&self) -> bool {
        while !self.parts.serving.has_caught_up() {
            R::sleep(LOADED_POLL).await;
        }
        !self.parts.core.replica.peek::<R, _>(State::is_empty).await
    }

    /// Waits until this standalone disk may begin the ensemble of the file, and logs the reason for the wait.
    pub async fn wait_for_conversion(&self, listed: &[InitialServer]) -> Result<(), AdminError> {
        let (mut told, mut before) = (String::new(), String::new());
        loop {
            let answers = self.ask_all(listed, &FoundingRequest::Status).await?;
            let me = self.parts.core.member.name();
            let Some(why) = founding::conversion_obstacle(listed, me, &answers) else { return Ok(()) };
            if why == before && why != told {
                tracing::warn!(reason = why, "cannot begin an ensemble with the data of this server yet");
                told.clone_from(&why);
            }
            before = why;
            R::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Makes one attempt to get a majority to agree, and to initialize the ensemble. `seen` contains the
    /// answers from the last check. Returns the reason if the attempt failed.
    async fn found(
        &self,
        random: EnsembleId,
        listed: &[InitialServer],
        seen: &[Result<Answer, String>],
        has_waited: bool,
    ) -> Result<Option<String>, AdminError> {
        let parts = &self.parts;
        let (me, name) = (parts.core.member.id(), parts.core.member.name());
        let participants = participants(listed);
        let rounds = seen.iter().flatten().map(|answer| answer.record.promised.round);
        let ballot = Ballot { round: rounds.max().unwrap_or_default().saturating_add(1), by: me };
        let answers = self.ask_all(listed, &FoundingRequest::Promise(ballot)).await?;
        match founding::decide(listed, name, &answers, has_waited) {
            Decision::Found { .. } => {}
            Decision::Outside { why, .. } | Decision::Wait { why } => return Ok(Some(why)),
        }
        let Some(initial_config) =
            founding::initial_config(participants, ballot, &received_records(listed, &answers), random)
        else {
            return Ok(Some("other servers are creating an ensemble right now".to_owned()));
        };
        let answers = self.ask_all(listed, &FoundingRequest::Agree(ballot, initial_config.clone())).await?;
        if !founding::is_agreed(participants, ballot, &received_records(listed, &answers)) {
            return Ok(Some("less than a majority of the servers has agreed to a new ensemble".to_owned()));
        }
        let InitialConfig { ensemble, voters } = initial_config;
        if !voters.contains_key(&me) {
            let names: Vec<_> = voters.values().map(|node| node.name.as_str()).collect();
            return Ok(Some(format!(
                "one of these servers must create the agreed ensemble: {}",
                names.join(", ")
            )));
        }
        if answers.iter().flatten().any(|answer| answer.record.has_seen_other_ensemble()) {
            tracing::warn!(
                "all participants have empty directories now, so the new ensemble lacks the data that one had before. \
                 If you need that data, stop all servers, and import, restore or recover it"
            );
        }
        tracing::info!(%ensemble, voters = voters.len(), participants, "creating a new ensemble");
        match self.initialize(ensemble, me, voters).await {
            // Another server has created the ensemble at the same time, and has added this one.
            Err(_) if parts.core.member.identity().state == DiskState::Joining => Ok(None),
            begun => begun.map(|()| None),
        }
    }

    /// Sends the question to all servers at the same time, after this one has answered it. Observers do not
    /// take part in the agreement.
    pub(super) async fn ask_all(
        &self,
        listed: &[InitialServer],
        question: &FoundingRequest,
    ) -> Result<Vec<Result<Answer, String>>, AdminError> {
        let Parts { core, promises, addresses, .. } = &*self.parts;
        let question = |server: &InitialServer| {
            if server.votes || question.is_about_swap() { question.clone() } else { FoundingRequest::Status }
        };
        let me = core.member.name();
        let own = match listed.iter().find(|server| server.node.name == me) {
            Some(own) => Some(promises.answer(core, question(own), me).await.map_err(failed)?),
            None => None,
        };
        let ask = |server: &InitialServer| {
            let (node, question) = (server.node.clone(), question(server));
            let own = own.clone().filter(|_| node.name == me);
            async move {
                if let Some(own) = own {
                    return Ok(own);
                }
                let (hello, question) = (core.member.probe_hello(), question.encode());
                let answer =
                    addresses.ask(&node, hello, question, Answer::decode, |answer| &answer.disk.name).await;
                match answer {
                    Ok(answer) if answer.disk.name == node.name => Ok(answer),
                    Ok(answer) => {
                        Err(format!("the server reports the name {}: its myid differs", answer.disk.name))
                    }
                    Err(error) => Err(error.to_string()),
                }
            }
        };
        Ok(join_all(listed.iter().map(ask)).await)
    }

    /// Continues after a crash between the two steps of [`MemberHandle::initialize`].
    async fn initialize_again(&self, ensemble: EnsembleId, me: MemberId) -> Result<(), AdminError> {
        let agreed = self
            .parts
            .promises
            .record()
            .agreed
            .filter(|(_, initial_config)| initial_config.ensemble == ensemble);
        let Some((_, initial_config)) = agreed else {
            return Err(precondition(
                "ensemble creation was interrupted and this disk has no server list: move the files of zkd aside, and start again",
            ));
        };
        self.initialize(ensemble, me, initial_config.voters).await
    }

    /// Returns when this server has found a leader of its ensemble. Until then, it logs a message if the other servers
    /// have a different ensemble, which cannot use the data on this disk.
    pub async fn find_ensemble(&self, listed: &[InitialServer]) {
        let parts = &self.parts;
        let mut told = String::new();
        for checks in 1_u32.. {
            if parts.core.member.is_retired() {
                tracing::warn!(
                    "this server serves no clients, because its disk was replaced or removed. If /zookeeper/config \
                     lists it, stop it, move its data away, and start it with only its myid. If not, run \
                     `reconfig -add` with its line"
                );
                return;
            }
            if parts.serving.has_caught_up() || parts.core.is_stopping() || parts.core.member.is_isolated() {
                return;
            }
            R::sleep(CHECK_INTERVAL).await;
            if !checks.is_multiple_of(CHECKS_PER_QUESTION) {
                continue;
            }
            if checks == CHECKS_WITHOUT_LEADER && listed.len() > 1 {
                tracing::warn!(
                    "this server has not caught up yet. Unless it is copying a large tree, check that a majority of the \
                     servers runs and can reach it, and that no other running server has the same myid"
                );
            }
            let Some(own) = parts.core.member.identity().ensemble else { continue };
            let Ok(answers) = self.ask_all(listed, &FoundingRequest::Status).await else { continue };
            let others = listed.iter().zip(&answers);
            let mut others =
                others.filter_map(|(server, answer)| Some((server, answer.as_ref().ok()?.disk.ensemble?)));
            let Some((server, other)) = others.find(|(_, ensemble)| *ensemble != own) else { continue };
            let why = format!(
                "the data of this server belongs to ensemble {own}, and {} is in ensemble {other}: this server \
                 serves no clients and keeps its data. \
                 To use this data, stop all servers, run `zkd recover` here, and follow its advice. If the other \
                 ensemble is the right one, stop this server, move its data away, and start it with only its myid",
                server.node.name
            );
            if told != why {
                tracing::error!("{why}");
                told = why;
            }
        }
    }
}

/// Returns the strongest evidence that a server without an answer is running, and the message about it.
async fn find_occupant<F: Future<Output = Option<Occupant>>>(
    listed: &[InitialServer],
    answers: &[Result<Answer, String>],
    occupant: &impl Fn(PeerNode) -> F,
) -> Option<(Occupant, String)> {
    let mut checks = Vec::new();
    for (server, answer) in listed.iter().zip(answers) {
        let Err(error) = answer else { continue };
        let found = occupant(server.node.clone());
        checks.push(async move { found.await.map(|found| (found, found.obstacle(&server.node, error))) });
    }
    join_all(checks).await.into_iter().flatten().min()
}

fn participants(listed: &[InitialServer]) -> usize {
    listed.iter().filter(|server| server.votes).count()
}

/// The records of the participants that have answered.
fn received_records(listed: &[InitialServer], answers: &[Result<Answer, String>]) -> Vec<(PeerNode, Record)> {
    let answered = listed.iter().zip(answers).filter(|(server, _)| server.votes);
    answered
        .filter_map(|(server, answer)| Some((server.node.clone(), answer.as_ref().ok()?.record.clone())))
        .collect()
}
