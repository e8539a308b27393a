//! A new local cluster without images, whose nodes pull from a registry.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use zke_e2e::cluster::Cluster;
use zke_e2e::network::NODES;
use zke_e2e::upstream;
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use crate::registry;

const XTASK: &str = env!("CARGO_BIN_EXE_xtask");
const LIMIT: Duration = Duration::from_secs(900);

/// Commands that pack a release with the programs of the quick start into `$RELEASE`.
pub const PACK: &str =
    r#""$XTASK" release --profile quick --architecture "$(dpkg --print-architecture)" --output "$FOLDER""#;

pub struct EmptyCluster<'a> {
    pub checkout: Checkout,
    pub cluster: Cluster,
    /// A temporary folder outside the checkout. Programs in its subfolder `bin` are on the PATH.
    pub folder: &'a Path,
    /// The address of the registry.
    pub registry: String,
}

/// Starts the cluster, runs the test, and stops the cluster.
pub fn with(test: impl FnOnce(&EmptyCluster<'_>) -> Result<()>) -> Result<()> {
    Program::new(XTASK).args(["cluster", "up"]).within(LIMIT).run()?;
    let run = || {
        let (checkout, progress, folder) = (Checkout::find()?, Progress::default(), tempfile::tempdir()?);
        let (kubectl, helm) = (upstream::kubectl(&progress)?, upstream::helm(&checkout, &progress)?);
        let programs = folder.path().join("bin");
        std::fs::create_dir(&programs)?;
        Program::new("ln").arg("--symbolic").args([&kubectl, &helm, &programs]).run()?;
        let cluster = Cluster::new(checkout.clone(), kubectl);
        let networks = NODES.into_iter().map(|node| cluster.network_of(node)).collect::<Result<Vec<_>>>()?;
        let (_servers, registry) = registry::start(folder.path(), &networks)?;
        test(&EmptyCluster { checkout, cluster, folder: folder.path(), registry })
    };
    run().and(Program::new(XTASK).args(["cluster", "down"]).within(LIMIT).run())
}

impl EmptyCluster<'_> {
    /// Runs commands in the checkout.
    pub fn shell(&self, commands: &str) -> Result<String> {
        Program::new("sh")
            .directory(self.checkout.root())
            .args(["-ec", &format!("PATH=$FOLDER/bin:$PATH\n{commands}")])
            .env("KUBECONFIG", self.cluster.kubeconfig())
            .env("XTASK", XTASK)
            .env("FOLDER", self.folder)
            .env("RELEASE", self.folder.join(concat!("zkensemble-", env!("CARGO_PKG_VERSION"))))
            .within(LIMIT)
            .output()
            .with_context(|| commands.to_owned())
    }
}
