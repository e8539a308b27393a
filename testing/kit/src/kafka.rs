//! One Kafka broker on loopback that keeps its state in an ensemble.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::ports::free_ports;
use crate::process::Running;
use crate::program::Program;

/// The main classes of the broker and of the producer, in the project `e2e/kafka`.
pub const BROKER: &str = "kafka.Kafka";
pub const PRODUCER: &str = "dev.zkensemble.e2e.Produce";

const PROPERTIES: &str = "kafka.properties";
const LOG: &str = "kafka.log";

#[derive(Debug)]
pub struct Kafka {
    address: String,
    folder: PathBuf,
}

impl Kafka {
    /// Creates `folder` with the configuration of a broker on a free port, and starts nothing.
    pub fn configure(folder: &Path, hosts: &str, settings: &str) -> Result<Self> {
        let kafka = Self { address: format!("127.0.0.1:{}", free_ports(1)?[0]), folder: folder.to_owned() };
        let properties = format!(
            "broker.id=1\nlisteners=PLAINTEXT://{}\nlog.dirs={}\nlog.cleaner.enable=false\n\
             zookeeper.connect={hosts}\n{settings}\n",
            kafka.address,
            kafka.topics().display()
        );
        let written =
            fs::create_dir_all(folder).and_then(|()| fs::write(folder.join(PROPERTIES), properties));
        written.context("configure Kafka").map(|()| kafka)
    }

    /// Starts the broker with a command for [`BROKER`], and does not wait for it.
    pub fn launch(&self, java: Program) -> Result<Running> {
        java.arg(self.folder.join(PROPERTIES)).spawn(&self.folder.join(LOG)).map(Running)
    }

    /// Writes one record to each topic with a command for [`PRODUCER`]. Returns their offsets, one on each line.
    pub fn produce(&self, java: Program, topics: impl IntoIterator<Item = String>) -> Result<String> {
        let offsets = java.arg(&self.address).args(topics).output();
        offsets.with_context(|| fs::read_to_string(self.folder.join(LOG)).unwrap_or_default())
    }

    /// The folder with a folder for each partition.
    pub fn topics(&self) -> PathBuf {
        self.folder.join("topics")
    }
}
