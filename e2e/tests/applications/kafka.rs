//! A real Kafka broker with the settings of the manual.

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use zke_e2e::document;
use zke_kit::kafka::{BROKER, Kafka, PRODUCER};
use zke_kit::process::Running;

use super::host::Host;
use super::{Application, blocks_of};
use crate::security::client::Mounted;

pub struct Broker<'a> {
    host: &'a Host<'a>,
    chroot: &'static str,
    kafka: Kafka,
    process: Running,
    steps: usize,
    _folder: TempDir,
}

impl<'a> Broker<'a> {
    pub fn plain(host: &'a Host<'a>) -> Result<Self> {
        let [settings, _, _] = blocks_of(host.scenario, "## Kafka", "properties")?;
        Self::start(host, "/kafka", &settings, &[])
    }

    pub fn with_certificate(host: &'a Host<'a>, secret: &Mounted) -> Result<Self> {
        let [_, settings, _] = blocks_of(host.scenario, "## Kafka", "properties")?;
        Self::start(host, "/kafka", &secret.here(&settings), &[])
    }

    pub fn with_password(host: &'a Host<'a>, secret: &Mounted) -> Result<Self> {
        let [_, settings, variable] = blocks_of(host.scenario, "## Kafka", "properties")?;
        let settings = Vec::from_iter(settings.lines().filter(|line| !line.contains("keystore"))).join("\n");
        let option = secret.here(variable.strip_prefix("KAFKA_OPTS=").context("no variable")?);
        Self::start(host, "/second", &secret.here(&settings).replace("/kafka\n", "/second\n"), &[option])
    }

    fn start(host: &'a Host<'a>, chroot: &'static str, settings: &str, options: &[String]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let kafka = Kafka::configure(folder.path(), "replaced-by-the-page", settings)?;
        let process = kafka.launch(host.java("kafka", options, BROKER)?)?;
        let mut broker = Self { host, chroot, kafka, process, steps: 0, _folder: folder };
        broker.works("launch")?;
        Ok(broker)
    }

    /// Checks the ACL of a topic. `zke` gets these options.
    pub fn expect_acl(&self, options: &str, entry: &str) -> Result<()> {
        let (scenario, chroot) = (self.host.scenario, self.chroot);
        let command =
            format!("zke -n {} {options} acl get {chroot}/brokers/topics/orders", scenario.namespace);
        let acl = document::typed(scenario, &command)?;
        ensure!(acl.contains(entry), "{entry} is not in {acl}");
        Ok(())
    }
}

impl Application for Broker<'_> {
    /// A new topic needs the controller, and so the broker's session.
    fn works(&mut self, step: &str) -> Result<()> {
        let topics = ["orders", step].map(str::to_owned);
        let offsets = self.kafka.produce(self.host.java("kafka", &[], PRODUCER)?, topics)?;
        ensure!(offsets == format!("{}\n0\n", self.steps), "Kafka has the offsets {offsets}");
        ensure!(self.process.try_wait()?.is_none(), "the broker has ended");
        self.steps += 1;
        Ok(())
    }
}
