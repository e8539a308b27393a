//! Tests `keeperExtensions=true` with the current client of ClickHouse, and with Debian's older server.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use zke_e2e::packages::install_without_services;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::python::Python;
use zke_kit::wait::wait_for;
use zke_kit::{build, server};

const LIMIT: Duration = Duration::from_secs(180);

fn start() -> Result<Ensemble> {
    Ensemble::start(
        &server::zkd(build::zkd(&Checkout::find()?, &Progress::default())?),
        "keeperExtensions=true",
    )
}

#[test]
#[ignore = "downloads ClickHouse: cargo xtask test --only click-house"]
fn keeper_map_works_with_all_flags_and_with_long_xids() -> Result<()> {
    let python = Python::with("chdb", &["chdb-core==26.12.0", "--no-deps"], &Progress::default())?;
    let (ensemble, script) = (start()?, Checkout::find()?.path("e2e/tests/clickhouse/keeper_map.py"));
    let long = "<use_xid_64>true</use_xid_64>";
    let more = format!("{long}<use_compression>true</use_compression><identity>user:password</identity>");
    for (member, settings) in ensemble.iter().zip(["", long, &more]) {
        let folder = TempDir::new()?;
        let client = python.script(&script).env("AWS_EC2_METADATA_DISABLED", "true").within(LIMIT);
        let flags = client
            .arg(folder.path())
            .args([&member.address.port().to_string(), settings])
            .output()
            .with_context(|| member.last_log_lines())?;
        ensure!(
            flags.trim() == "FILTERED_LIST MULTI_READ CHECK_NOT_EXISTS CREATE_IF_NOT_EXISTS REMOVE_RECURSIVE",
            "{flags}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "installs ClickHouse: cargo xtask test --only click-house"]
fn two_servers_replicate_a_table_while_the_leader_is_killed() -> Result<()> {
    install_without_services(
        &[("clickhouse-server", "clickhouse-server"), ("curl", "curl")],
        &Progress::default(),
    )?;
    let mut ensemble = start()?;
    let replicas = [Replica::start(&ensemble)?, Replica::start(&ensemble)?];
    for row in 0..30 {
        if row % 10 == 5 {
            let leader = ensemble.start_all()?;
            ensemble[leader].kill()?;
        }
        // Both replicas get each row, and ClickHouse removes the duplicate.
        for replica in [row % 2, 1 - row % 2] {
            replicas[replica].expect(&format!("INSERT INTO t VALUES ({row})"), "")?;
        }
    }
    replicas.iter().try_for_each(|replica| replica.expect("SELECT count(), sum(k) FROM t", "30\t435"))
}

struct Replica {
    _process: Running,
    folder: TempDir,
    port: u16,
}

impl Replica {
    fn start(ensemble: &Ensemble) -> Result<Self> {
        let (folder, ports) = (TempDir::new()?, free_ports(3)?);
        let (port, peer_port, tcp_port, path) = (ports[0], ports[1], ports[2], folder.path());
        let node = |member: &server::Server| {
            format!("<node><host>127.0.0.1</host><port>{}</port></node>", member.address.port())
        };
        let config = format!(
            "<yandex><path>./</path><listen_host>127.0.0.1</listen_host><http_port>{port}</http_port>
            <interserver_http_host>127.0.0.1</interserver_http_host><interserver_http_port>{peer_port}</interserver_http_port>
            <logger><console>1</console><level>warning</level></logger><tcp_port>{tcp_port}</tcp_port>
            <mark_cache_size>1000000</mark_cache_size><profiles><default/></profiles><quotas><default/></quotas>
            <users><default><password/><profile>default</profile><quota>default</quota>
            <networks><ip>127.0.0.1</ip></networks></default></users>
            <zookeeper>{}<session_timeout_ms>5000</session_timeout_ms></zookeeper></yandex>",
            ensemble.iter().map(node).collect::<String>()
        );
        fs::write(path.join("config.xml"), config)?;
        let program =
            Program::from(attached()).args(["clickhouse-server", "--config-file=config.xml"]).directory(path);
        let replica = Self { _process: Running(program.spawn(&path.join("log"))?), folder, port };
        let engine = format!(
            "ReplicatedMergeTree('/t', '{port}') ORDER BY k SETTINGS zookeeper_session_expiration_check_period = 1"
        );
        replica.expect(&format!("CREATE TABLE t (k UInt32) ENGINE = {engine}"), "")?;
        Ok(replica)
    }

    /// Repeats a query until it has this result.
    fn expect(&self, query: &str, expected: &str) -> Result<()> {
        let url = format!("http://127.0.0.1:{}", self.port);
        wait_for(query, LIMIT, || {
            let said =
                Program::new("curl").args(["--silent", "--noproxy", "*", "--data", query, &url]).output()?;
            ensure!(said.trim() == expected, "{said}");
            Ok(Some(()))
        })
        .with_context(|| fs::read_to_string(self.folder.path().join("log")).unwrap_or_default())
    }
}
