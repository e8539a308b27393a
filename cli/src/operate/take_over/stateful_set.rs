//! Controls old servers that run as a StatefulSet in the namespace of the ZkEnsemble, with the rights of the user.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use futures::future::{join_all, try_join_all};
use indicatif::ProgressBar;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Service};
use serde_json::{Value, json};
use zke_admin::follow::FollowRequest;
use zke_wire::Zxid;

use super::checks::Checks;
use super::members::Members;
use super::readers::Readers;
use super::{NewMembers as _, OldServers, hazards, host_names, service};
use crate::exit::Exit;
use crate::operate::until;
use crate::reach::cluster::{Effect, Managed, name_of};
use crate::reach::{CLIENT_PORT, Target};

#[derive(Args)]
#[command(next_help_heading = "Old servers in Kubernetes")]
pub struct SetOptions {
    /// The StatefulSet of the old servers, in the namespace of the ZkEnsemble. It is scaled to 0
    #[arg(long, value_name = "NAME")]
    statefulset: Option<String>,
    /// Point this old Service to the new members afterwards. Can be repeated
    #[arg(long = "service", value_name = "NAME", requires = "statefulset")]
    services: Vec<String>,
    /// Confirm that the operator or GitOps tool of these objects is stopped or suspended
    #[arg(long, requires = "statefulset")]
    controller_stopped: bool,
}

pub struct OldSet<'a> {
    asked: &'a SetOptions,
    managed: &'a Managed,
    set: Value,
    pods: Vec<String>,
    /// The pods that are not switched off.
    live_pods: Vec<String>,
    checks: &'a Checks,
    members: Members<'a>,
    client_port: u16,
    readers: Readers<'a>,
    timeout: Duration,
}

impl<'a> OldSet<'a> {
    /// Reads the StatefulSet, if the options name one.
    pub async fn find(
        target: &'a Target<'_>,
        asked: &'a SetOptions,
        servers: &[(String, u16)],
        checks: &'a Checks,
        timeout: Duration,
    ) -> Result<Option<Self>> {
        let Some(name) = &asked.statefulset else { return Ok(None) };
        let managed = target.deployment.managed().ok_or_else(|| {
            Exit::Usage.because("--statefulset needs a ZkEnsemble: use --stop, --start and --tail")
        })?;
        let set = managed.cluster.get::<StatefulSet>(name).await?;
        let pods = hazards::pods_of(&set, servers).ok_or_else(|| {
            Exit::Conflict.because(format!(
                "StatefulSet {name} is not the followed ensemble: spec.bootstrap.follow.servers must list each of its pods, as {name}-0.{}",
                hazards::text(&set["spec"]["serviceName"])
            ))
        })?;
        let client_port = servers.first().map_or(CLIENT_PORT, |(_, port)| *port);
        let is_off =
            |pod: &str| checks.switched_off.iter().any(|at| servers[*at].0.split('.').next() == Some(pod));
        let live_pods = pods.iter().filter(|pod| !is_off(pod)).cloned().collect();
        Ok(Some(Self {
            asked,
            managed,
            set,
            pods,
            live_pods,
            checks,
            members: Members::of(target, timeout)?,
            client_port,
            readers: Readers::new(managed, timeout),
            timeout,
        }))
    }

    pub async fn clean_up(&self) {
        self.readers.delete().await;
    }

    fn expect_no_controller(&self, kind: &str, object: &Value) -> Result<()> {
        let Some(controller) = hazards::controller(object).filter(|_| !self.asked.controller_stopped) else {
            return Ok(());
        };
        Err(Exit::Conflict.because(format!(
            "{controller} would undo the change of {kind} {}: stop or suspend it, and add --controller-stopped",
            name_of(object)
        )))
    }

    async fn scale(&self, replicas: usize, effect: Effect) -> Result<()> {
        self.managed
            .cluster
            .patch::<StatefulSet>(name_of(&self.set), json!({"spec": {"replicas": replicas}}), effect)
            .await
    }

    /// Returns whether a pod still existed.
    async fn delete_pods(&self, effect: Effect) -> Result<bool> {
        let deleting =
            self.live_pods.iter().map(|pod| self.managed.cluster.delete_existing::<Pod>(pod, effect));
        Ok(try_join_all(deleting).await?.contains(&true))
    }

    async fn point_services(&self, effect: Effect) -> Result<()> {
        if self.asked.services.is_empty() {
            return Ok(());
        }
        let cluster = &self.managed.cluster;
        let clients = cluster.get::<Service>(&format!("{}-client", self.managed.name)).await?;
        let (address, mut headless) = (hazards::text(&clients["spec"]["clusterIP"]), Vec::new());
        for name in &self.asked.services {
            let old = cluster.get::<Service>(name).await?;
            self.expect_no_controller("Service", &old)?;
            if old["spec"]["clusterIP"] == "None" {
                ensure!(
                    hazards::items(&clients["spec"]["ports"])
                        .iter()
                        .any(|port| port["port"] == self.client_port),
                    "cannot use the headless Service {name}, because {} has no port {}: leave it out, and change its clients",
                    name_of(&clients),
                    self.client_port
                );
                // An earlier run has removed the selector.
                if !old["spec"]["selector"].is_null() {
                    service::expect_selects(&old, &self.set)
                        .with_context(|| format!("cannot use Service {name}"))?;
                }
                host_names::point(self.managed, &old, &self.pods, address, effect).await?;
                headless.push(name.clone());
                continue;
            }
            let patch = service::patch(&old, &self.set, self.client_port, &self.managed.name);
            cluster
                .patch::<Service>(name, patch.with_context(|| format!("cannot use Service {name}"))?, effect)
                .await?;
        }
        if effect == Effect::Real && !headless.is_empty() {
            self.members
                .ask_until(&FollowRequest::Probe, |state| host_names::are_resolved(state, &headless, address))
                .await?;
        }
        Ok(())
    }
}

impl OldServers for OldSet<'_> {
    async fn prepare(&self) -> Result<()> {
        if let Some(why) = hazards::data_loss(&self.set) {
            return Err(Exit::Conflict
                .because(format!("cannot stop StatefulSet {}, because {why}", name_of(&self.set))));
        }
        self.expect_no_controller("StatefulSet", &self.set)?;
        self.checks.warnings(hazards::blocked_start(&self.set, &self.pods, &self.live_pods))?;
        self.scale(0, Effect::DryRun).await?;
        self.delete_pods(Effect::DryRun).await?;
        self.point_services(Effect::DryRun).await?;
        try_join_all(self.live_pods.iter().map(|pod| self.readers.start(&self.set, pod))).await.map(drop)
    }

    async fn stop(&self) -> Result<()> {
        self.scale(0, Effect::Real).await?;
        let cluster = &self.managed.cluster;
        let are_gone = async || {
            let set = cluster.get::<StatefulSet>(name_of(&self.set)).await?;
            // Until the controller has seen the change, it would create the pods again.
            if set["spec"]["replicas"] != 0
                || set["status"]["observedGeneration"] != set["metadata"]["generation"]
            {
                return Ok(Continue("waiting for the StatefulSet to accept 0 replicas".to_owned()));
            }
            // The controller may delete only one pod at a time, which would multiply the pause.
            let are_left = self.delete_pods(Effect::Real).await?;
            Ok(if are_left { Continue("waiting for the old pods to end".to_owned()) } else { Break(()) })
        };
        until(&ProgressBar::hidden(), self.timeout, are_gone).await
    }

    async fn start(&self) -> Result<()> {
        self.scale(self.pods.len(), Effect::Real).await
    }

    async fn tails(&self, after: Zxid) -> Vec<Result<String>> {
        join_all(self.live_pods.iter().map(|pod| self.readers.tail(pod, after))).await
    }

    async fn hand_over(&self) -> Result<String> {
        self.point_services(Effect::Real).await?;
        Ok(format!(
            "Keep StatefulSet {} at 0 replicas: helm upgrade or kubectl apply would start it again",
            name_of(&self.set)
        ))
    }
}
