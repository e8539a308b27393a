//! Enforces NetworkPolicies with the firewall of kube-router: one process in the network of each node.
//!
//! Only the pods of one test and of the operator are filtered, so other tests can run at the same time. The firewall
//! does not see the labels of pods in other namespaces.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use zke_kit::checkout::{lock, make_once};
use zke_kit::packages::install_programs;
use zke_kit::process::Running;
use zke_kit::program::find;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::ensemble::READY_LIMIT;
use crate::go;
use crate::network::{NODES, SERVICES};
use crate::scenario::Scenario;

/// The firewalls of all nodes. They remove their rules when this value is dropped, or when the test is killed.
#[derive(Debug)]
pub struct Firewall {
    processes: Vec<Running>,
    _turn: File,
}

impl Firewall {
    /// Starts the firewalls. A node can have only one, so this waits until other tests have stopped theirs.
    pub fn start(scenario: &Scenario) -> Result<Self> {
        let (cluster, progress) = (&scenario.cluster, Progress::default());
        install_programs(&[("ipset", "ipset")], &progress)?;
        let (program, tools) = (go::firewall(&scenario.checkout, &progress)?, tools(scenario)?);
        let mut firewall =
            Self { processes: Vec::new(), _turn: lock(&cluster.state().join("firewall.lock"))? };
        for node in NODES {
            let log = scenario.file(&format!("{}-firewall.log", node.name()));
            let mut command = Command::new("nsenter");
            command.arg(format!("--net={}", cluster.network_of(node)?));
            command.args(["--", "env", &format!("PATH={}", tools.display())]).arg(&program);
            command.arg("--kubeconfig").arg(cluster.kubeconfig());
            command.args(["--hostname-override", &node.name(), "--service-cluster-ip-range", SERVICES]);
            // The periodic sync repairs the rules after a failed sync.
            command.args([
                "--iptables-sync-period=30s",
                &format!("--namespaces={},zke-system", scenario.namespace),
            ]);
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(File::create(&log)?);
            firewall.processes.push(Running(command.spawn().context("start kube-router")?));
            // kube-router writes this rule at the end of its first sync.
            let rules = || cluster.enter(node)?.arg("iptables-legacy-save").output();
            wait_for("the rules of kube-router", READY_LIMIT, || {
                Ok(rules()?.contains("explicitly ACCEPT").then_some(()))
            })
            .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
        }
        Ok(firewall)
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        for process in &mut self.processes {
            drop(process.stdin.take());
            // A process that does not end is killed.
            let _ = wait_for("the end of kube-router", READY_LIMIT, || Ok(process.try_wait()?));
        }
    }
}

/// Returns a folder with the programs that kube-router calls. They use the legacy tables, which kube-proxy does not
/// use: kube-router saves and restores a whole table, which would undo concurrent changes of kube-proxy.
fn tools(scenario: &Scenario) -> Result<PathBuf> {
    let folder = scenario.cluster.state().join("firewall-tools");
    make_once(&folder, |folder| {
        ["iptables", "iptables-save", "iptables-restore", "ipset"].into_iter().try_for_each(|name| {
            let program = name.replace("iptables", "iptables-legacy");
            Ok(symlink(find(&program).with_context(|| format!("find {program}"))?, folder.join(name))?)
        })
    })?;
    Ok(folder)
}
