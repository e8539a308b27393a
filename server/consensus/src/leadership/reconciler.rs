//! The leader's steps that keep the configuration and the membership equal: see [`crate::membership::configuration`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::{AsyncRuntime, ChangeMembers};
use zke_net::causes::chain;
use zke_tree::{Command, MemberId, State};
use zke_wire::{Role, Server, Zxid};

use crate::admin_error::{AdminError, precondition};
use crate::core::Core;
use crate::leader_changes::Motive;
use crate::leadership::Leadership;
use crate::membership::chart_lists::ANNOUNCED_MS;
use crate::membership::config_index;
use crate::membership::configuration::disks::{self, BlankDisks, Finding};
use crate::membership::configuration::plan::{self, Change, MemberView};
use crate::membership::configuration::{file, published, same_lines, shown};
use crate::membership::promises::Promises;
use crate::options::Configured;
use crate::raft::sync_tracker::SAMPLE_INTERVAL_MS;
use crate::runtime::checks::CHECK_INTERVAL_MS;
use crate::transport::addresses::Addresses;
use crate::types::PeerNode;

/// The time without an answer after which the leader probes the address of a member: several heartbeats.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// Makes the membership follow the configuration, or the configuration follow the membership.
pub(crate) struct Reconciler<R: AsyncRuntime> {
    pub(crate) core: Arc<Core<R>>,
    pub(crate) leadership: Arc<Leadership<R>>,
    pub(crate) addresses: Arc<Addresses<R>>,
    pub(crate) promises: Arc<Promises>,
}

impl<R: AsyncRuntime> Reconciler<R> {
    /// Keeps the configuration and the membership equal while this member leads. Returns when `term` has ended.
    pub(crate) async fn run(&self, term: u64) {
        let (mut told, mut blank) = (String::new(), BlankDisks::default());
        let begun_ms = self.core.clock.boot_ms();
        while self.core.leads(term) {
            let step = match &self.core.options.configured {
                // At the election, the log did not yet say that the ensemble follows.
                Configured::Nowhere if self.core.options.follows => {
                    self.start_serving_if_wanted();
                    Ok(())
                }
                Configured::Nowhere => std::future::pending().await,
                Configured::ByClients { first } => {
                    let resized = self.follow_chart(begun_ms).await;
                    self.follow_clients(first, &mut blank).await.and(resized)
                }
                Configured::ByOperator => self.follow_operator().await,
            };
            match step {
                Ok(()) => told.clear(),
                // The step is retried regularly, but its error is logged only once.
                Err(error) => {
                    let text = error.to_string();
                    if told != text {
                        tracing::warn!(error = chain(&error), "cannot update the membership yet");
                        told = text;
                    }
                }
            }
            for _ in 0..SAMPLE_INTERVAL_MS / CHECK_INTERVAL_MS {
                self.core.checks.next(CHECK_INTERVAL_MS).await;
            }
        }
    }

    /// Admits clients as soon as possible if the ensemble has no operator.
    pub(crate) fn start_serving_if_wanted(&self) {
        let (serving, control_epoch) = {
            let known = self.core.replica.summary();
            (known.serving, known.control_epoch)
        };
        if self.core.options.serve_at_once
            && !serving
            && !self.core.is_paused()
            && !self.core.member.is_handing_back()
            && !self.core.must_begin_to_follow()
            && !self.has_other_name()
            && self.has_majority_of_file()
        {
            // If the proposal is refused because the backlog is full, clients are already being served.
            let _ = self.core.proposals.propose(Command::SetServing { control_epoch, serving: true });
        }
    }

    /// Whether the membership has another name for this disk than this process. The file then does not describe the
    /// ensemble of the disk, and must not be applied to it.
    fn has_other_name(&self) -> bool {
        let member = &self.core.member;
        self.core.membership().get_node(&member.id().0).is_some_and(|node| node.name != member.name())
    }

    /// Whether a majority of the participants in this server's file has a vote. An ensemble with imported
    /// data starts with one voter. If the data was imported on each server, there are several ensembles, and
    /// none of them may serve clients.
    fn has_majority_of_file(&self) -> bool {
        let Configured::ByClients { first } = &self.core.options.configured else { return true };
        let membership = self.core.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let voting = |(id, node): (&u64, &PeerNode)| voters.contains(id).then(|| node.name.clone());
        let voting: BTreeSet<String> = membership.nodes().filter_map(voting).collect();
        let participants = || first.iter().filter(|server| server.role == Role::Participant);
        let present = participants().filter(|server| voting.contains(&PeerNode::of(server).name));
        present.count() > participants().count() / 2
    }

    /// Makes the configuration follow the lists of the chart's servers. This leader has led since `begun_ms`.
    async fn follow_chart(&self, begun_ms: u64) -> Result<(), AdminError> {
        let now_ms = self.core.clock.boot_ms();
        if !self.core.options.is_in_chart || self.has_other_name() || now_ms < begun_ms + ANNOUNCED_MS {
            return Ok(());
        }
        let Some(configuration) = self.core.replica.peek::<R, _>(State::configuration).await else {
            return Ok(());
        };
        let present: Vec<Server> = configuration.servers().cloned().collect();
        let Some(servers) = self.promises.chart_lists.lock().resized(&present, now_ms) else { return Ok(()) };
        let voters = servers.iter().filter(|server| server.role == Role::Participant).count();
        tracing::info!(
            servers = servers.len(),
            voters,
            "the chart's servers have changed: updating /zookeeper/config"
        );
        self.configure(configuration.version(), &servers).await
    }

    async fn follow_clients(&self, first: &[Server], blank: &mut BlankDisks) -> Result<(), AdminError> {
        if self.has_other_name() {
            return Ok(());
        }
        // Try on every check, because other servers may have joined since the last one.
        self.start_serving_if_wanted();
        let Some(configuration) = self.core.replica.peek::<R, _>(State::configuration).await else {
            return self.configure(Zxid(0), first).await;
        };
        if configuration.servers().any(|server| published(server, &self.core.options) != *server) {
            let servers: Vec<Server> = configuration.servers().cloned().collect();
            return self.configure(configuration.version(), &servers).await;
        }
        // If clients may change the configuration, their changes have priority over a file that may be
        // outdated.
        if !self.core.options.settings.reconfig_enabled
            && let Some(servers) = file::moved(first, &configuration, |server| self.is_there(server, first))
        {
            tracing::info!(
                "server addresses have changed: updating /zookeeper/config from this server's configuration file"
            );
            return self.configure(configuration.version(), &servers).await;
        }
        let members = self.member_views(blank);
        let unfinished = self.core.membership().get_joint_config().get(1).cloned();
        let plan = plan::next(&configuration, &members, unfinished.as_ref(), self.core.member.id().0);
        if let Some(change) = plan.change {
            if let Change::Voters { retire, .. } = &change
                && let Some(lost) = retire.iter().map(|id| &members[id]).find(|known| known.is_lost)
            {
                tracing::warn!("{} has an empty data directory: replacing its old disk", lost.node);
                // Other disks get a new grace period, in which this one begins to join.
                *blank = BlankDisks::default();
            }
            tracing::info!(?change, version = %configuration.version(), "changing the membership to match /zookeeper/config");
            self.carry_out(change).await?;
            self.start_serving_if_wanted();
        }
        let invitations = plan.invite.into_iter().map(|server| self.invite(server));
        let (invited, probed) = futures::join!(join_all(invitations), self.probe_silent(&members, blank));
        invited.into_iter().chain([probed]).collect()
    }

    /// Records the blank disks at the addresses of silent members. Fails if a server there needs a person.
    async fn probe_silent(
        &self,
        members: &BTreeMap<u64, MemberView>,
        blank: &mut BlankDisks,
    ) -> Result<(), AdminError> {
        let own = &self.core.member;
        let mut probes = Vec::new();
        for (id, known) in members.iter().filter(|(_, known)| !known.answers) {
            probes.push(async move {
                let answer = self.addresses.probe(&known.node, own.probe_hello()).await.ok()?;
                Some((*id, Finding::of(*id, &known.node, own.identity().ensemble, &answer)))
            });
        }
        let findings: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
        blank.record(&findings);
        findings.into_iter().try_for_each(|(_, finding)| match finding {
            Finding::Unusable(why) => Err(precondition(why)),
            Finding::OwnDisk | Finding::Blank(_) => Ok(()),
        })
    }

    /// Whether a server was found at its address in the file. For this server itself, this is true unless
    /// others cannot reach its address.
    fn is_there(&self, server: &Server, file: &[Server]) -> bool {
        let name = PeerNode::of(server).name;
        if name != self.core.member.name() {
            return self.addresses.answered_at_file_address(&name);
        }
        !server.peer.host.is_loopback() || file.iter().all(|server| server.peer.host.is_loopback())
    }

    async fn follow_operator(&self) -> Result<(), AdminError> {
        let membership = self.core.membership();
        let [voters] = membership.get_joint_config().as_slice() else { return Ok(()) };
        let servers: Vec<Server> =
            membership.nodes().filter_map(|(id, node)| shown(node, voters.contains(id))).collect();
        let seen = |state: &State| (state.serving(), state.configuration());
        let (serving, current) = self.core.replica.peek::<R, _>(seen).await;
        let is_shown =
            current.as_ref().is_some_and(|current| same_lines(&current.lines(), &file::lines(&servers)));
        if !serving || servers.is_empty() || is_shown {
            return Ok(());
        }
        self.configure(current.map_or(Zxid(0), |current| current.version()), &servers).await
    }

    async fn configure(&self, expect: Zxid, servers: &[Server]) -> Result<(), AdminError> {
        let servers: Vec<Server> =
            servers.iter().map(|server| published(server, &self.core.options)).collect();
        let servers = file::lines(&servers);
        match self.core.commit(Command::Configure { expect, servers }).await? {
            Ok(_) => Ok(()),
            Err(code) => Err(precondition(format!("the configuration was refused with {code}"))),
        }
    }

    /// Returns the leader's view of each member.
    fn member_views(&self, blank: &BlankDisks) -> BTreeMap<u64, MemberView> {
        let membership = self.core.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let sync = self.leadership.sync();
        let heard = self.core.heard_within(PROBE_AFTER);
        // Before clients are admitted, a slow voter delays no write, but each second without a vote delays them all.
        let has_clients = self.core.replica.summary().serving;
        let known = |(id, node): (&u64, &PeerNode)| {
            let answers = heard.contains(id);
            let known = MemberView {
                node: node.clone(),
                votes: voters.contains(id),
                is_retired: self.core.replica.summary().is_retired(MemberId(*id)),
                keeps_up: sync.as_ref().is_some_and(|sync| sync.keeps_up(*id)),
                in_sync: sync
                    .as_ref()
                    .is_some_and(|sync| sync.in_sync(*id) || !has_clients && sync.keeps_up(*id)),
                answers,
                is_lost: self.core.options.replace_blank_disks && !answers && blank.is_lost(*id),
            };
            (*id, known)
        };
        membership.nodes().map(known).collect()
    }

    async fn carry_out(&self, change: Change) -> Result<(), AdminError> {
        let control_epoch = self.core.replica.peek::<R, _>(State::control_epoch).await;
        let membership = self.core.membership();
        let config = config_index(&membership);
        match change {
            Change::Address { member, node } => {
                let expected = self.core.expect_config(config).await?;
                self.core.change(ChangeMembers::SetNodes(BTreeMap::from([(member, node)])), expected).await?;
            }
            Change::Leader { to } => self.leadership.hand_over(Some(MemberId(to)), Motive::Reconfig).await?,
            Change::Voters { voters, retire } => {
                let ids = |ids: BTreeSet<u64>| ids.into_iter().map(MemberId).collect();
                self.core.change_voters(control_epoch, config, ids(voters), ids(retire)).await?;
            }
        }
        Ok(())
    }

    /// Requests the disk id of a server, and adds it as a learner. If the server does not answer, this is
    /// repeated later.
    async fn invite(&self, server: Server) -> Result<(), AdminError> {
        let node = PeerNode::of(&server);
        let Ok(answer) = self.addresses.probe(&node, self.core.member.invitation_hello()).await else {
            return Ok(());
        };
        if let Some(why) = disks::misfit(&node, self.core.member.identity().ensemble, &answer) {
            return Err(precondition(why));
        }
        let seen = |state: &State| (state.is_retired(answer.member), state.control_epoch());
        let (is_retired, control_epoch) = self.core.replica.peek::<R, _>(seen).await;
        if is_retired {
            // The probe allows the retired server to join again, so the server restarts with a blank disk.
            return Ok(());
        }
        let config = config_index(&self.core.membership());
        self.core.add_learner(control_epoch, config, answer.member, node).await.map(|_| ())
    }
}
