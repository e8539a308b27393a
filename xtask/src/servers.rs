//! An ensemble of zkd or ZooKeeper processes. Both servers get the same `zoo.cfg`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use zke_kit::ensemble::Ensemble;
use zke_kit::java::QUORUM_PEER;
use zke_kit::network::Network;
use zke_kit::server::Server;

/// The default heap of Debian's ZooKeeper package.
pub const HEAP: &str = "-Xmx1000m";
const COMMON: &str = "initLimit=10\nsyncLimit=5\nmaxClientCnxns=0\n";

#[derive(clap::ValueEnum, Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Product {
    #[value(name = "zookeeper")]
    ZooKeeper,
    #[value(name = "zkd")]
    #[serde(rename = "zkd")]
    Zkd,
    /// Another build of zkd, with which a benchmark compares.
    #[value(skip)]
    Baseline,
    /// Only for `bench --pod`.
    #[value(skip)]
    #[serde(rename = "etcd")]
    Etcd,
}

impl Product {
    pub fn name(self) -> &'static str {
        match self {
            Self::ZooKeeper => "ZooKeeper",
            Self::Zkd => "zkd",
            Self::Baseline => "baseline",
            Self::Etcd => "etcd",
        }
    }
}

/// Settings for both servers.
pub struct Settings {
    /// Lines for `zoo.cfg`.
    pub zoo_cfg: &'static str,
    /// `-Dname=value` arguments for the command line.
    pub properties: &'static [&'static str],
}

#[derive(serde::Serialize, serde::Deserialize)]
pub struct Programs {
    pub zkd: PathBuf,
    /// The folder with ZooKeeper's jars, if it is needed.
    pub zookeeper: Option<PathBuf>,
}

/// Starts `members` servers with empty disks in `folder`. Returns when all of them serve. The first
/// one leads, so that the load of a single client goes to it.
pub fn start(
    product: Product,
    members: u8,
    programs: &Programs,
    settings: &Settings,
    folder: &Path,
) -> Result<Ensemble> {
    let command = command(product, programs, settings)?;
    let zoo_cfg = format!("{COMMON}{}", settings.zoo_cfg);
    let mut ensemble = Ensemble::configure(&command, usize::from(members), &zoo_cfg, folder)?;
    let leader = ensemble.start_all()?;
    ensemble.swap(0, leader);
    Ok(ensemble)
}

/// Starts a server in each namespace of `network`, in the empty `folder`. Returns when all of them serve.
pub fn start_in(
    network: &Network,
    product: Product,
    programs: &Programs,
    settings: &Settings,
    folder: &Path,
) -> Result<Ensemble> {
    let command = command(product, programs, settings)?;
    let lines = network.server_lines();
    let zoo_cfg = format!("{COMMON}sslQuorum=false\n{}{}", settings.zoo_cfg, lines.join("\n"));
    let mut servers = Vec::new();
    for member in 0..lines.len() {
        let command = [&network.inside(member)[..], &command].concat();
        let server = Server::new(command, &folder.join(format!("m{member}")), network.client_address(member));
        server.number(member + 1)?;
        server.configure(&zoo_cfg)?;
        servers.push(server);
    }
    let mut ensemble = Ensemble::of(servers, lines);
    ensemble.start_all()?;
    Ok(ensemble)
}

/// The command line of a server, without the configuration file.
pub fn command(product: Product, programs: &Programs, settings: &Settings) -> Result<Vec<String>> {
    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let properties = owned(settings.properties);
    Ok(match product {
        Product::Etcd => bail!("etcd does not read zoo.cfg"),
        Product::Zkd | Product::Baseline => {
            let zkd = programs.zkd.display().to_string();
            [owned(&["env", "RUST_LOG=warn", &zkd]), properties, owned(&["--config"])].concat()
        }
        Product::ZooKeeper => {
            let jars = programs.zookeeper.as_ref().context("ZooKeeper was not fetched")?.join("*");
            let java = owned(&[
                "java",
                HEAP,
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                "-Dzookeeper.admin.enableServer=false",
                "-cp",
                &jars.display().to_string(),
            ]);
            [java, properties, owned(&[QUORUM_PEER])].concat()
        }
    })
}
