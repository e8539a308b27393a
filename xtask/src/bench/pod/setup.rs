//! Starts this command again in namespaces with slow volumes and a slow network, and checks both delays there.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use zke_cluster::go;
use zke_cluster::pki::Pki;
use zke_kit::checkout::Checkout;
use zke_kit::packages;
use zke_kit::process::{isolated, own_program};
use zke_kit::program::Program;
use zke_kit::progress::Progress;

use super::cpu_limit;
use crate::bench::plan::Plan;
use crate::servers::{Product, Programs};

/// The number of members of each product. Those with the same number share a volume.
pub const MEMBERS: u8 = 3;
const DEVICE_WRITE_MS: f64 = 2.0;
const ROUND_TRIP_MS: f64 = 1.0;
/// Both addresses lead to the namespace itself, the second one with the delay. They are from the range for documentation.
const NEAR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
pub const FAR: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 2);
/// The variable that passes a [`Setup`] to the process in the namespaces, which cannot download anything.
const VARIABLE: &str = "ZKE_BENCH_POD";
/// Each step has a time limit of its own.
const RUN_LIMIT: Duration = Duration::from_secs(24 * 3_600);
const NEEDS: [(&str, &str); 5] = [
    ("unshare", "util-linux"),
    ("losetup", "mount"),
    ("mkfs.ext4", "e2fsprogs"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
];

/// The programs and folders of a run.
#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub programs: Programs,
    pub etcd: Option<PathBuf>,
    pub binaries: PathBuf,
    slow: PathBuf,
    /// The folder with the certificates and the data.
    pub folder: PathBuf,
    pub results: PathBuf,
}

/// The measured delays, as medians.
#[derive(Serialize, Deserialize)]
pub struct Delays {
    pub flush_ms: f64,
    pub new_block_flush_ms: f64,
    pub round_trip_ms: f64,
}

impl Setup {
    pub fn new(
        checkout: &Checkout,
        plan: &Plan,
        programs: Programs,
        binaries: PathBuf,
        folder: &Path,
        results: &Path,
        progress: &Progress,
    ) -> Result<Setup> {
        packages::install_programs(&NEEDS, progress)?;
        Pki::for_server(folder, vec![Ipv4Addr::LOCALHOST, FAR])?;
        let store = [fs::read(folder.join("server.key"))?, fs::read(folder.join("server.crt"))?].concat();
        fs::write(folder.join("server.pem"), store).context("write the key store")?;
        let etcd =
            plan.products.contains(&Product::Etcd).then(|| go::etcd(checkout, progress)).transpose()?;
        let slow = go::slow(checkout, progress)?;
        Ok(Setup { programs, etcd, binaries, slow, folder: folder.to_owned(), results: results.to_owned() })
    }

    /// Returns the setup if [`Setup::enter`] has started this process.
    pub fn inherited() -> Result<Option<Setup>> {
        let setup = env::var(VARIABLE).ok().map(|text| serde_json::from_str(&text));
        setup.transpose().with_context(|| format!("parse {VARIABLE}"))
    }

    /// Runs the command line of this process with the delays.
    pub fn enter(&self) -> Result<()> {
        let mut program = Program::from(isolated())
            .arg(&self.slow)
            .args(format!("network {ROUND_TRIP_MS}ms {NEAR} {FAR}").split(' '));
        for number in 1..=MEMBERS.into() {
            program = program
                .arg(&self.slow)
                .args(["volume", &format!("{DEVICE_WRITE_MS}ms")])
                .arg(self.volume(number));
        }
        let succeeded = program
            .arg(own_program()?)
            .args(env::args_os().skip(1))
            .env(VARIABLE, serde_json::to_string(self)?)
            .within(RUN_LIMIT)
            .shown();
        cpu_limit::remove_unused();
        ensure!(succeeded?, "the benchmark failed; see the error above");
        Ok(())
    }

    /// Returns the slow volume of the member with this number, counted from 1.
    pub fn volume(&self, number: usize) -> PathBuf {
        self.folder.join(format!("volume-{number}"))
    }

    /// Measures the delays, and fails if they do not reach a child of this process.
    pub fn check_delays(&self) -> Result<Delays> {
        let check =
            Program::new(&self.slow).arg("check").arg(self.volume(1).join("check")).arg(FAR.to_string());
        let delays: Delays = serde_json::from_str(&check.output()?).context("parse the measured delays")?;
        let Delays { flush_ms, round_trip_ms, .. } = delays;
        ensure!(
            flush_ms >= DEVICE_WRITE_MS && round_trip_ms >= ROUND_TRIP_MS,
            "the delays do not work on this kernel: a flush took {flush_ms} ms, and a round trip {round_trip_ms} ms"
        );
        Ok(delays)
    }
}
