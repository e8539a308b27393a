//! The members of any product, with TLS, slow volumes and a CPU limit, which reach each other over the slow network.

use std::fs;
use std::net::Ipv4Addr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use zke_bench_results::Measurement;
use zke_kit::ports::free_ports;
use zke_kit::program::Program;
use zke_kit::server::Server;

use super::case::{Case, First};
use super::cpu_limit::{Cpu, Group};
use super::setup::{FAR, Setup};
use crate::bench::plan::Plan;
use crate::bench::{FILL_LIMIT, LOAD_LIMIT, Options, SETTINGS};
use crate::servers::{self, Product, Programs};

/// Time limit for the start of three JVMs with half a core each.
const START_LIMIT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct Members<'a> {
    pub product: Product,
    setup: &'a Setup,
    members: Vec<(Server, Ports)>,
    groups: Vec<Group>,
}

#[derive(Clone, Copy)]
struct Ports {
    clients: u16,
    peers: u16,
    elections: u16,
    /// Plain text, only to find the leader.
    status: u16,
}

impl<'a> Members<'a> {
    /// Starts `count` members, with this additional line in `zoo.cfg`.
    pub fn start(
        setup: &'a Setup,
        options: &Options,
        product: Product,
        count: u8,
        setting: &str,
    ) -> Result<Self> {
        let free = free_ports(4 * usize::from(count))?;
        let named =
            |&[clients, peers, elections, status]: &[u16; 4]| Ports { clients, peers, elections, status };
        let all: Vec<_> = free.as_chunks().0.iter().map(named).collect();
        let command = command(setup, options, product)?;
        let (mut members, mut groups) = (Vec::new(), Vec::new());
        for (number, &ports) in (1..).zip(&all) {
            let name = format!("{}-{}", product.name(), ports.status);
            let group = Group::create(&name)?;
            let command = [group.command(), command.clone()].concat();
            groups.push(group);
            let mut server = Server::new(
                command,
                &setup.volume(number).join(name),
                (Ipv4Addr::LOCALHOST, ports.status).into(),
            );
            if product == Product::Etcd {
                fs::write(server.config(), etcd_config(setup, &server, ports, &all))
                    .context("configure etcd")?;
            } else {
                server.number(number)?;
                server.configure(&(zoo_cfg(setup, ports, &all) + setting))?;
            }
            server.launch()?;
            members.push((server, ports));
        }
        Ok(Members { product, setup, members, groups })
    }

    /// Changes the CPU limit. It waits until the members serve, because their first limit decides their numbers of threads.
    pub fn limit(&self, cpu: Cpu) -> Result<()> {
        self.leader()?;
        self.groups.iter().try_for_each(|group| group.limit(cpu))
    }

    /// Runs the load generator, and fails if a reply is wrong.
    pub fn load(
        &self,
        case: Case,
        fixed_rate: u32,
        ramp: Duration,
        measure: Duration,
    ) -> Result<Measurement> {
        let words = case.arguments(fixed_rate);
        let words = format!("{words} --warm-up-ms {} --measure-ms {}", ramp.as_millis(), measure.as_millis());
        let output =
            self.generator(case.first())?.args(words.split(' ')).within(LOAD_LIMIT + ramp + measure).output();
        let measured: Measurement = serde_json::from_str(&output.with_context(|| self.logs())?)?;
        let cause = measured.first_error.as_deref().unwrap_or("wrong replies");
        ensure!(
            measured.errors + measured.wrong_bodies == 0,
            "the load `{words}` failed: {cause}\n{}",
            self.logs()
        );
        Ok(measured)
    }

    /// Returns [`Group::periods`] of each member.
    pub fn periods(&self) -> Result<Vec<[f64; 2]>> {
        self.groups.iter().map(Group::periods).collect()
    }

    pub fn fill(&self, plan: &Plan) -> Result<()> {
        self.generator(First::Leader)?
            .args(plan.tree_arguments("fill"))
            .within(FILL_LIMIT)
            .run()
            .with_context(|| self.logs())
    }

    /// Returns the load generator for all members.
    fn generator(&self, first: First) -> Result<Program> {
        let first = self.leader()? + usize::from(first == First::Follower);
        let mut program = Program::new(self.setup.binaries.join("zke-load"))
            .arg("--ca")
            .arg(self.setup.folder.join("ca.crt"))
            .args((self.product == Product::Etcd).then_some("--etcd"));
        for (server, ports) in self.members.iter().cycle().skip(first).take(self.members.len()) {
            program = program
                .args([format!("--server=127.0.0.1:{}", ports.clients), format!("--pid={}", server.pid()?)]);
        }
        Ok(program)
    }

    /// Waits until all members serve, and returns the position of the leader.
    fn leader(&self) -> Result<usize> {
        let leads = |(server, _): &(Server, Ports)| match self.product {
            Product::Etcd => etcd_leads(server),
            _ => server.mode().map(|mode| mode == "leader" || mode == "standalone"),
        };
        let begun = Instant::now();
        loop {
            let roles: Option<Vec<_>> = self.members.iter().map(leads).collect();
            if let Some(leader) = roles.and_then(|roles| roles.iter().position(|leads| *leads)) {
                return Ok(leader);
            }
            ensure!(begun.elapsed() < START_LIMIT, "not all members serve\n{}", self.logs());
            sleep(POLL_INTERVAL);
        }
    }

    fn logs(&self) -> String {
        self.members.iter().map(|(server, _)| server.last_log_lines()).collect()
    }
}

fn command(setup: &Setup, options: &Options, product: Product) -> Result<Vec<String>> {
    match (product, &setup.etcd, &options.baseline) {
        (Product::Etcd, Some(etcd), _) => Ok(vec![etcd.display().to_string(), "--config-file".to_owned()]),
        (Product::Baseline, _, Some(zkd)) => {
            servers::command(product, &Programs { zkd: zkd.clone(), zookeeper: None }, &SETTINGS)
        }
        _ => servers::command(product, &setup.programs, &SETTINGS),
    }
}

fn zoo_cfg(setup: &Setup, own: Ports, all: &[Ports]) -> String {
    let folder = setup.folder.display();
    let mut text = format!(
        "{}initLimit=30\nsyncLimit=5\nmaxClientCnxns=0\nquorumListenOnAllIPs=true\nsslQuorum=true\nssl.clientAuth=none\n\
         serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\nsecureClientPort={}\n",
        SETTINGS.zoo_cfg, own.clients
    );
    for ssl in ["ssl", "ssl.quorum"] {
        text += &format!(
            "{ssl}.keyStore.location={folder}/server.pem\n{ssl}.trustStore.location={folder}/ca.crt\n{ssl}.trustStore.type=PEM\n"
        );
    }
    for (number, Ports { peers, elections, .. }) in (1..).zip(all) {
        text += &format!("server.{number}={FAR}:{peers}:{elections}\n");
    }
    text
}

fn etcd_config(setup: &Setup, server: &Server, own: Ports, all: &[Ports]) -> String {
    let [certificate, key, ca] = ["server.crt", "server.key", "ca.crt"].map(|file| setup.folder.join(file));
    let cluster: Vec<_> =
        all.iter().map(|Ports { peers, .. }| format!("m{peers}=https://{FAR}:{peers}")).collect();
    let config = json!({
        "name": format!("m{}", own.peers),
        "data-dir": server.data(),
        "log-level": "error",
        // etcd keeps every old value. This is the largest size that it recommends.
        "quota-backend-bytes": 8_u64 << 30,
        "initial-cluster": cluster.join(","),
        "initial-advertise-peer-urls": format!("https://{FAR}:{}", own.peers),
        "listen-peer-urls": format!("https://0.0.0.0:{}", own.peers),
        "advertise-client-urls": format!("https://127.0.0.1:{}", own.clients),
        "listen-client-urls": format!("https://127.0.0.1:{}", own.clients),
        // On a port that also serves HTTP, etcd would use a slower gRPC server.
        "listen-client-http-urls": format!("http://{}", server.address),
        "client-transport-security": {"cert-file": certificate, "key-file": key},
        "peer-transport-security": {"cert-file": certificate, "key-file": key, "trusted-ca-file": ca, "client-cert-auth": true},
    });
    config.to_string()
}

/// Returns whether a member of etcd leads, or `None` if it knows no leader.
fn etcd_leads(server: &Server) -> Option<bool> {
    let metrics = server.say("GET /metrics HTTP/1.0\r\n\r\n");
    metrics.contains("\netcd_server_has_leader 1").then(|| metrics.contains("\netcd_server_is_leader 1"))
}
