//! `zkd tail`: prints the end of a ZooKeeper server's log for `zke take-over`. It changes no file.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use zke_admin::follow;
use zke_wire::Zxid;
use zke_zookeeper_files::Directory;

use super::import::parse_zxid;

#[derive(Clone, Debug, clap::Args)]
pub struct Tail {
    /// The dataDir of the server, and its dataLogDir if it has one; or volumes that contain them
    #[arg(value_name = "DIR", required_unless_present = "config", value_delimiter = ',')]
    paths: Vec<PathBuf>,
    /// Instead of DIR: the configuration of ZooKeeper
    #[arg(long, value_name = "FILE", conflicts_with = "paths")]
    config: Option<PathBuf>,
    /// Print the transactions after this one
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    after: Zxid,
}

impl Tail {
    fn paths(&self) -> Result<Vec<PathBuf>> {
        let Some(file) = &self.config else { return Ok(self.paths.clone()) };
        let layout = zkd::config::zookeeper_layout(file)?;
        Ok([layout.data_dir].into_iter().chain(layout.log_dir).collect())
    }

    pub fn run(&self) -> Result<String> {
        self.read().context(follow::TAIL_FAILURE)
    }

    fn read(&self) -> Result<String> {
        let (server, directory) = Directory::search(&self.paths()?)?;
        let (end, after) = (directory.position()?, self.after.0);
        let transactions = directory
            .tail(after, end)?
            .map(|all| all.iter().map(|bytes| BASE64_STANDARD.encode(bytes)).collect());
        let tail = follow::Tail {
            server,
            accepted_epoch: directory.accepted_epoch(),
            epoch: end.epoch,
            zxid: end.zxid,
            after,
            transactions,
        };
        Ok(serde_json::to_string(&tail)? + "\n")
    }
}
