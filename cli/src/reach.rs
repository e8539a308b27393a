//! Finds the ensemble that the arguments name, and queries its members.

pub mod client_pods;
pub mod cluster;
mod credential_plugin;
mod deployment;
mod inquiry;
pub mod login;
pub mod member;
mod proxy;
pub mod session;
pub mod temporary_pod;
pub mod unmanaged;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use zke_admin::insight::Summary;
use zke_config::encoding::{NotUtf8, decode};
use zke_config::{ADMIN_SOCKET, Layout};

use crate::exit::{Exit, sentence};
use crate::output;
use cluster::{Cluster, Managed};
pub use deployment::Deployment;
use login::Login;
use member::{Member, Route};
use unmanaged::Unmanaged;

pub const CLIENT_PORT: u16 = 2181;
pub const SECURE_CLIENT_PORT: u16 = zke_api::secure_client_port(false);
pub const HTTP_PORT: u16 = 8080;

#[derive(Args)]
#[command(next_help_heading = "Which ensemble")]
pub struct ConnectOptions {
    /// The ensemble [default: the only one in the namespace]
    #[arg(short, long, global = true, value_name = "NAME")]
    pub ensemble: Option<String>,
    /// The namespace of the ensemble [default: that of the kubeconfig]
    #[arg(short, long, global = true, value_name = "NAME")]
    namespace: Option<String>,
    /// The context in the kubeconfig
    #[arg(long, global = true, value_name = "NAME")]
    context: Option<String>,
    /// The kubeconfig [default: as for kubectl]
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// On machines or in Docker: the client ports of the servers
    #[arg(long, global = true, env = "ZKE_HOSTS", value_name = "HOST[:PORT],...", value_delimiter = ',', value_parser = host)]
    hosts: Vec<String>,
    /// On machines or in Docker: the dataDir of a zkd on this machine, to change that member. Can be repeated
    #[arg(long = "data-dir", global = true, value_name = "DIR")]
    pub data_dirs: Vec<PathBuf>,
    /// Like --data-dir, for the directories in this zoo.cfg
    #[arg(long = "config", global = true, value_name = "FILE")]
    configs: Vec<PathBuf>,
    /// The admin socket for the `dataDir` of each of `configs`.
    #[arg(skip)]
    sockets: BTreeMap<PathBuf, PathBuf>,
    /// How long to wait for one answer
    #[arg(long, global = true, value_name = "TIME", default_value = "10s", value_parser = crate::common_args::duration)]
    request_timeout: Duration,
    #[command(flatten)]
    pub login: Login,
    /// The long names of all options on the command line, without their dashes, and their values.
    #[arg(skip)]
    pub typed: BTreeMap<String, Vec<String>>,
}

/// The ensemble and the members that the arguments select.
pub struct Target<'a> {
    pub place: &'a ConnectOptions,
    pub deployment: Deployment,
    pub members: Vec<Member>,
}

impl ConnectOptions {
    /// Puts the `dataDir` of each `--config` at the start of `data_dirs`. Call it once, before the options are used.
    pub fn read_configs(&mut self) -> Result<()> {
        for (number, file) in self.configs.iter().enumerate() {
            let text = zke_net::bounded::read_settings(file)
                .and_then(|bytes| decode(&bytes, NotUtf8::Latin1))
                .map_err(|error| Exit::Usage.because(format!("cannot read {}: {error}", file.display())))?;
            let variables = env::vars_os()
                .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
            let layout = Layout::of(file, &text, variables);
            let Layout { data_dir, admin_socket, .. } = layout.map_err(|error| Exit::Usage.wrap(error))?;
            self.sockets.insert(data_dir.clone(), admin_socket);
            self.data_dirs.insert(number, data_dir);
        }
        Ok(())
    }

    /// Returns the option that names one of the `data_dirs` to `zkd`. A configuration also names the `dataLogDir`.
    pub fn for_zkd<'a>(&'a self, data_dir: &'a Path) -> [&'a Path; 2] {
        match self.configs.iter().zip(&self.data_dirs).find(|(_, dir)| *dir == data_dir) {
            Some((file, _)) => ["--config".as_ref(), file],
            None => ["--data-dir".as_ref(), data_dir],
        }
    }

    /// Returns the admin socket for one of the `data_dirs`.
    pub fn socket(&self, data_dir: &Path) -> PathBuf {
        self.sockets.get(data_dir).cloned().unwrap_or_else(|| data_dir.join(ADMIN_SOCKET))
    }

    pub fn is_kubernetes(&self) -> bool {
        self.hosts.is_empty() && self.data_dirs.is_empty()
    }

    /// Returns the options with which another command reaches the same ZkEnsemble.
    pub fn naming(&self, managed: &Managed) -> String {
        let file = self.kubeconfig.iter().map(|file| format!("--kubeconfig {file:?} "));
        let cluster: String =
            file.chain(self.context.iter().map(|name| format!("--context {name:?} "))).collect();
        format!("{cluster}-n {} -e {}", managed.cluster.namespace, managed.name)
    }

    pub async fn find(&self, name: Option<&str>) -> Result<Target<'_>> {
        let target = self.find_to_repair(name).await?;
        if let Deployment::Chart(ensemble) = &target.deployment {
            ensemble.expect_running()?;
        }
        Ok(target)
    }

    /// Like [`Self::find`], and accepts an ensemble that an interrupted restore or recovery has left stopped.
    pub async fn find_to_repair(&self, name: Option<&str>) -> Result<Target<'_>> {
        if let Some((one, other)) = self.ensemble.as_deref().zip(name).filter(|(one, other)| one != other) {
            return Err(
                Exit::Usage.because(format!("two ensembles are named, {one} and {other}: name only one"))
            );
        }
        // In zkCli.sh, `create -e PATH` creates an ephemeral node.
        if self.ensemble.as_ref().is_some_and(|name| name.starts_with('/')) {
            return Err(Exit::Usage.because("-e names an ensemble, not a znode: see zke create --ephemeral"));
        }
        let name = name.or(self.ensemble.as_deref());
        let member = |name, route| Member { name, route, request_timeout: self.request_timeout };
        if self.is_kubernetes() {
            let cluster = Cluster::connect(self).await?;
            let of_chart = |ensemble: Unmanaged| {
                if ensemble.replicas() == 0 {
                    ensemble.expect_running()?;
                }
                let secure_port = ensemble.secure_port().unwrap_or(SECURE_CLIENT_PORT);
                let route = |name: &str| match ensemble.zookeepers().find(|pod| pod.name == name) {
                    Some(pod) => Route::ZooKeeperPod(cluster.clone(), pod),
                    None => Route::Pod(cluster.clone(), secure_port),
                };
                let members = ensemble.pods().map(|pod| member(pod.clone(), route(&pod))).collect();
                anyhow::Ok((Deployment::Chart(Box::new(ensemble)), members))
            };
            let (deployment, members) = match cluster.find(name).await {
                Ok(managed) if let Some(ensemble) = Unmanaged::before_move(&managed).await => {
                    of_chart(ensemble)?
                }
                Ok(managed) => {
                    let port = zke_api::secure_client_port(managed.is_chart_compatible());
                    let route = || Route::Pod(cluster.clone(), port);
                    let members =
                        managed.status.members.iter().map(|pod| member(pod.name.clone(), route())).collect();
                    (Deployment::Operator(Box::new(managed)), members)
                }
                Err(error) => of_chart(Unmanaged::find(cluster.clone(), name, error).await?)?,
            };
            return Ok(Target { place: self, deployment, members });
        }
        let kubeconfig = self.kubeconfig.as_ref().map(|_| "--kubeconfig");
        if let Some(name) = name.or(self.namespace.as_deref()).or(self.context.as_deref()).or(kubeconfig) {
            return Err(Exit::Usage.because(format!(
                "{name} refers to Kubernetes, but --hosts, ZKE_HOSTS or --data-dir names servers outside it: use only one of them"
            )));
        }
        let tls = self.login.tls(None).await?;
        let local = self
            .data_dirs
            .iter()
            .map(|dir| member(dir.display().to_string(), Route::Socket(self.socket(dir))));
        let remote = self.hosts.iter().map(|host| member(host.clone(), Route::Host(tls.clone())));
        Ok(Target { place: self, deployment: Deployment::Machines, members: local.chain(remote).collect() })
    }
}

impl Target<'_> {
    /// Queries the state of all members at once. A member that is named twice appears once, with its admin socket.
    pub async fn survey(&self) -> Vec<(&Member, Result<Summary>)> {
        let mut answers =
            join_all(self.members.iter().map(async |member| (member, member.summary().await))).await;
        let mut seen = BTreeSet::new();
        answers.retain(|(_, answer)| {
            answer.as_ref().map_or(true, |summary| seen.insert((summary.name.clone(), summary.close_ticket)))
        });
        answers
    }

    /// Returns the members that answer, and prints a warning for each other member.
    pub async fn reachable(&self) -> Result<Vec<(&Member, Summary)>> {
        answered(self.survey().await)
    }
}

/// Returns the answers, and prints a warning for each member that did not answer.
///
/// # Errors
/// The first error, if no member has answered.
pub fn answered<T>(answers: Vec<(&Member, Result<T>)>) -> Result<Vec<(&Member, T)>> {
    let (mut good, mut errors) = (Vec::new(), Vec::new());
    for (member, answer) in answers {
        match answer {
            Ok(answer) => good.push((member, answer)),
            Err(error) => errors.push(error.context(format!("cannot query {}", member.name))),
        }
    }
    if good.is_empty() {
        return Err(errors.into_iter().next().unwrap_or_else(no_members));
    }
    errors.iter().for_each(|error| output::note(&format!("warning: {}", sentence(error))));
    Ok(good)
}

fn no_members() -> anyhow::Error {
    Exit::Unavailable.because("the ensemble has no running member: see zke status")
}

pub fn leads(summary: &Summary) -> bool {
    (summary.serving || summary.following || summary.paused)
        && matches!(summary.role.as_str(), "leader" | "standalone")
}

/// Limits the time for one answer.
pub async fn within<T>(request_timeout: Duration, answer: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Err(Exit::Unavailable.because(format!("no answer within {request_timeout:?}")));
    tokio::time::timeout(request_timeout, answer).await.unwrap_or_else(late)
}

fn host(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    if text.is_empty() || text.contains('/') {
        return Err("write HOST or HOST:PORT. Put a chroot such as /kafka before the paths of the command");
    }
    let has_port = text.contains(':') && !text.ends_with(']');
    Ok(if has_port { text.to_owned() } else { format!("{text}:{CLIENT_PORT}") })
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    #[test]
    fn a_zoo_cfg_is_decoded_as_by_zkd() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("zoo.cfg");
        let data_dirs = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            let command = ConnectOptions::augment_args(clap::Command::new("zke"));
            let matches = command.get_matches_from(["zke", "--config", file.to_str().unwrap()]);
            let mut options = ConnectOptions::from_arg_matches(&matches).unwrap();
            options.read_configs().map(|()| options.data_dirs)
        };
        assert_eq!(data_dirs(b"dataDir=/donn\xe9es\n").unwrap(), [Path::new("/données")]);
        assert!(data_dirs(b"\xff\xfed\0a\0").unwrap_err().to_string().contains("UTF-16"));
    }
}
