//! Runs `examples/compose.yaml` with containerd, without Docker and without the operator. Each container uses the network
//! of another node, and a file `hosts` replaces Docker's DNS.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use zke_e2e::cluster::Cluster;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::inside::LOCAL;
use zke_e2e::network::{NODES, NodeNumber};
use zke_e2e::scenario::Scenario;
use zke_e2e::{cgroup, document};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

use crate::pods::{ask, wait_for_answer};

/// A script that creates a sequential node and prints its name.
const CREATE: &str = "
import sys
from kazoo.client import KazooClient
client = KazooClient(sys.argv[1], timeout=30)
client.start(60)
print(client.create('/compose/', sequence=True, makepath=True))";

/// A script that connects to the port for servers from a public address, which is reserved for documentation.
const STRANGER: &str = "ip address add 192.0.2.1 dev lo
\"$0\" -c \"import socket; socket.create_connection(('$1', 2888), 30, ('192.0.2.1', 0)).recv(1)\"
ip address delete 192.0.2.1/32 dev lo";

/// A container that is deleted when this value is dropped.
struct Container<'a> {
    cluster: &'a Cluster,
    node: NodeNumber,
    name: &'a str,
}

impl Container<'_> {
    fn run(&self, service: &Value) -> Result<()> {
        self.remove();
        let variables = service["environment"].as_object().into_iter().flatten();
        self.cluster
            .ctr(self.node)?
            .args(["run", "--detach", "--snapshotter", &self.cluster.snapshotter()?, &self.log_option()])
            .arg(format!("--cgroup={}/{}", cgroup::root_of(self.node), self.name))
            .arg(format!("--with-ns=network:{}", self.node.namespace()))
            .arg(format!("--mount=type=bind,src={LOCAL}/compose-hosts,dst=/etc/hosts,options=rbind:ro"))
            .args(
                variables
                    .map(|(name, value)| format!("--env={name}={}", value.to_string().trim_matches('"'))),
            )
            .args([service["image"].as_str().context("a service without an image")?, self.name])
            .run()
    }

    fn log_option(&self) -> String {
        format!("--log-uri=file://{LOCAL}/compose-{}.log", self.name)
    }

    fn ctr(&self, line: &str) -> Result<()> {
        self.cluster.ctr(self.node)?.args(line.split(' ')).arg(self.name).run()
    }

    fn kill(&self) -> Result<()> {
        self.ctr("tasks delete --force")
    }

    /// Removes the container if it exists.
    fn remove(&self) {
        let _ = (self.kill(), self.ctr("containers delete"));
    }
}

impl Drop for Container<'_> {
    fn drop(&mut self) {
        self.remove();
    }
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --all"]
fn the_compose_file_of_the_official_image_forms_an_ensemble() -> Result<()> {
    let scenario = Scenario::visit("compose")?;
    let file: Value = serde_saphyr::from_str(&document::read(&scenario, "examples/compose.yaml")?)?;
    let services = file["services"].as_object().context("the file has no services")?;
    let cluster = &scenario.cluster;
    let containers: Vec<_> =
        services.keys().zip(NODES).map(|(name, node)| Container { cluster, node, name }).collect();
    let hosts: Vec<_> = containers.iter().map(|it| format!("{} {}\n", it.node.address(), it.name)).collect();
    fs::write(scenario.file("hosts"), hosts.concat())?;
    let log = scenario.fresh_file("zoo1.log")?;
    containers.iter().try_for_each(|container| container.run(&services[container.name]))?;

    let addresses = NODES.map(|node| format!("{}:2181", node.address()));
    let write_at_each = |first: u32| {
        (first..).zip(&addresses).try_for_each(|(number, address)| {
            wait_for_answer(address, "srvr", "Mode: ")?;
            let created = Program::new(scenario.python.program()).args(["-c", CREATE, address]).output()?;
            ensure!(
                created.trim() == format!("/compose/{number:010}"),
                "{created}: {}",
                ask(address, "srvr")?
            );
            Ok(())
        })
    };
    write_at_each(0)?;
    containers.iter().try_for_each(Container::kill)?;
    containers.iter().try_for_each(|it| it.ctr(&format!("tasks start --detach {}", it.log_option())))?;
    write_at_each(3)?;

    let stranger = cluster.enter(NODES[0])?.args(["sh", "-c", STRANGER]).arg(scenario.python.program());
    stranger.arg(NODES[0].address().to_string()).run()?;
    wait_for("the refusal of a public address", READY_LIMIT, || {
        Ok(fs::read_to_string(&log)?.contains("its address is public").then_some(()))
    })
}
