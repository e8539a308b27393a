//! One member as under the operator: certificates for each caller, a blank disk, and a Job that fills it.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use tempfile::TempDir;
use tonic::transport::Channel;
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{
    DiskState, SetAsideRequest, SetServingRequest, StatusRequest, StatusResponse, TakeControlRequest,
};
use zke_kit::ports::free_ports;
use zke_kit::server::Server;
use zke_kit::wait::{wait_for, wait_until};
use zke_net::tls::{ClientIdentity, connect};
use zke_test_ca::{Certified, for_uris};
use zke_test_client::raw::{self, Raw};

use crate::archive::inspect::set_state;
use crate::archive::program::{Ended, serve, text, turn, zkd};
use crate::fetch::get;

pub const MEMBER: &str = "zkensemble://apps/prod/prod-0";

pub struct Certificates {
    ca: Certified,
    dir: PathBuf,
}

impl Certificates {
    pub fn new(dir: &Path) -> Certificates {
        Certificates { ca: Certified::ca(), dir: dir.to_owned() }
    }

    /// Creates a folder with the CA and one identity, whose files are named `leaf`.
    pub fn folder(&self, name: &str, leaf: &str) -> PathBuf {
        let dir = self.dir.join(name);
        fs::create_dir(&dir).unwrap();
        let [ca, certificate, key] = self.pems(&[&format!("zkensemble://apps/prod/{name}")]);
        fs::write(dir.join("ca.crt"), ca).unwrap();
        fs::write(dir.join(format!("{leaf}.crt")), certificate).unwrap();
        fs::write(dir.join(format!("{leaf}.key")), key).unwrap();
        dir
    }

    /// Returns the CA, a certificate with these names, and its key.
    pub fn pems(&self, uris: &[&str]) -> [Vec<u8>; 3] {
        let leaf = self.ca.issue(for_uris(uris));
        [self.ca.pem(), leaf.pem(), leaf.key_pem()].map(String::into_bytes)
    }
}

/// Starts `prod-0` on a blank disk. Returns it with its ports for the operator and for members.
pub fn launch(dir: &Path, certificates: &Certificates) -> (Server, [u16; 2]) {
    launch_pod("prod-0", &[("POD_NAMESPACE", "apps")], dir, certificates)
}

/// Like [`launch`], with the name and the environment of the pod. The ensemble is always in `apps`.
pub fn launch_pod(
    pod: &str,
    environment: &[(&str, &str)],
    dir: &Path,
    certificates: &Certificates,
) -> (Server, [u16; 2]) {
    let [admin, peer] = free_ports(2).unwrap()[..] else { panic!("two were asked for") };
    let tls_dir = certificates.folder(pod, pod);
    let lines = format!(
        "zke.mode=managed\nzke.peerPort={peer}\nzke.adminPort={admin}\nzke.tlsDir={}\n\
         zke.peerAddress={{pod}}.peers.apps.svc:{peer}\nzke.ensemble=apps/prod\n",
        tls_dir.display()
    );
    let command = [env!("CARGO_BIN_EXE_zkd"), "--pod-name", pod, "--config"].map(str::to_owned);
    let mut server = Server::alone(command.to_vec(), &dir.join("data"), &lines).unwrap();
    server.launch_in(environment).unwrap();
    (server, [admin, peer])
}

pub struct Operator {
    pub runtime: tokio::runtime::Runtime,
    pub member: AdminClient<Channel>,
}

impl Operator {
    pub fn connect(address: &str, tls_dir: &Path) -> Operator {
        Operator::connect_to(MEMBER, address, tls_dir)
    }

    pub fn connect_to(member: &str, address: &str, tls_dir: &Path) -> Operator {
        let read = |name: &str| fs::read(tls_dir.join(name)).unwrap();
        let identity = ClientIdentity::load(&read("ca.crt"), &read("tls.crt"), &read("tls.key")).unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let channel = wait_for("the admin port", Duration::from_secs(30), || {
            Ok(Some(runtime.block_on(connect(address, member, &identity))?))
        })
        .unwrap();
        Operator { runtime, member: AdminClient::new(channel) }
    }

    pub fn status(&mut self) -> StatusResponse {
        self.runtime.block_on(self.member.status(StatusRequest {})).unwrap().into_inner()
    }

    pub fn set_aside(&mut self, expect_member_id: u64) -> Result<(), tonic::Status> {
        self.runtime.block_on(self.member.set_aside(SetAsideRequest { expect_member_id })).map(drop)
    }

    pub fn let_clients_in(&mut self) {
        let take = self.member.take_control(TakeControlRequest { holder: "test".to_owned() });
        let control_epoch = self.runtime.block_on(take).unwrap().into_inner().control_epoch;
        assert_eq!(control_epoch, 1, "the old ensemble's operators mean nothing here");
        let serve = self.member.set_serving(SetServingRequest { control_epoch, serving: true });
        self.runtime.block_on(serve).unwrap();
    }
}

#[test]
fn a_member_that_was_copied_to_another_namespace_does_not_start() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let (mut copy, _) =
        launch_pod("prod-0", &[("POD_NAMESPACE", "staging")], temp.path(), &Certificates::new(temp.path()));
    assert!(!copy.wait_end().unwrap().success());
    let log = copy.log();
    assert!(log.contains("is a copy of a member of apps/prod"), "{log}");
}

#[test]
fn a_job_restores_a_blank_disk_and_each_identity_is_limited_to_its_role() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let archives = temp.path().join("archives");
    let source = serve(&temp.path().join("source"));
    let (mut client, _) = Raw::connect(source.address);
    client.call(raw::create("/kept", "data", 0)).unwrap();
    client.call(raw::create("/gone", "data", 1)).unwrap();
    let taken = zkd(&["backup", "--socket", text(&source.socket()), "--name", "n", "--to", text(&archives)]);
    let file = archives.join(taken.succeeded()["path"].as_str().unwrap());
    let (socket, checked) = (source.socket(), temp.path().join("checked"));
    let expecting = |id: &str| {
        zkd(&[
            "backup",
            "--socket",
            text(&socket),
            "--name",
            "n",
            "--to",
            text(&checked),
            "--ensemble-id",
            id,
        ])
    };
    expecting(&"ef".repeat(16)).failed("WrongEnsemble", "belongs to ensemble");
    assert!(!checked.exists(), "nothing is written");
    expecting(taken.succeeded()["ensembleID"].as_str().unwrap()).succeeded();

    let certificates = Certificates::new(temp.path());
    let (mut server, [admin, _]) = launch(temp.path(), &certificates);
    let address = format!("127.0.0.1:{admin}");
    let mut operator = Operator::connect(&address, &certificates.folder("operator", "tls"));
    let blank = operator.status();
    assert_eq!(blank.disk_state(), DiskState::Blank);

    let (for_backup, for_restore) =
        (certificates.folder("backup", "tls"), certificates.folder("restore", "tls"));
    let backup = |tls_dir: &Path, name: &str| {
        zkd(&[
            "backup",
            "--member",
            MEMBER,
            "--address",
            &address,
            "--tls-dir",
            text(tls_dir),
            "--name",
            name,
            "--to",
            text(&archives),
        ])
    };
    let member_id = format!("{:016x}", blank.member_id);
    let restore = |tls_dir: &Path, ensemble: &str, member_id: &str, pod: &str| -> Ended {
        zkd(&[
            "restore",
            text(&file),
            "--member",
            MEMBER,
            "--address",
            &address,
            "--tls-dir",
            text(tls_dir),
            "--ensemble-id",
            ensemble,
            "--member-id",
            member_id,
            "--pod",
            pod,
            "--peer-address",
            "prod-0.peers.apps.svc:2888",
            "--epoch-above",
            "700",
        ])
    };
    let (ensemble, another) = ("ab".repeat(16), "cd".repeat(16));
    backup(&for_backup, "early").failed("MemberRefused", "does not belong to an ensemble");
    restore(&for_backup, &ensemble, &member_id, "prod-0").failed("MemberRefused", "may not call Restore");
    restore(&for_restore, &ensemble, &"1".repeat(16), "prod-0")
        .failed("MemberRefused", "the member's disk has the id");
    restore(&for_restore, &ensemble, &member_id, "prod-1").failed("MemberRefused", "this is member prod-0");
    assert_eq!(operator.status().disk_state(), DiskState::Blank);

    let restored = restore(&for_restore, &ensemble, &member_id, "prod-0");
    restored.succeeded();
    let again = restore(&for_restore, &ensemble, &member_id, "prod-0");
    again.succeeded();
    assert!(again.message().starts_with("the member has this data already"), "{}", again.message());
    restore(&for_restore, &another, &member_id, "prod-0").failed("DiskNotBlank", &ensemble);

    let status = operator.status();
    assert_eq!((status.disk_state(), &status.ensemble_id), (DiskState::Member, &ensemble));
    assert_eq!((status.member_id, status.serving), (blank.member_id, false));
    assert_eq!(status.members[0].peer_address, "prod-0.peers.apps.svc:2888");
    assert!(server.mode().is_none(), "nobody is let in before the operator says so");
    operator.let_clients_in();
    server.wait_serving().unwrap();
    let (mut client, _) = Raw::connect(server.address);
    assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "data");
    assert!(client.call(raw::exists("/gone")).is_err());
    let created = raw::stat_of(client.call(raw::set("/kept", "new")));
    assert!(created.mzxid.epoch() > 700 + 65_536, "{}", created.mzxid);

    backup(&for_restore, "late").failed("MemberRefused", "may not call Snapshot");
    let artifact = backup(&for_backup, "late").succeeded();
    assert_eq!(artifact["ensembleID"], ensemble.as_str());
    assert_eq!(artifact["memberID"], member_id.as_str());

    let refused = operator.set_aside(blank.member_id).unwrap_err();
    assert!(refused.message().contains("serves clients"), "{refused}");
    expect_damaged_snapshot_to_be_set_aside(server, || {
        Operator::connect(&address, &temp.path().join("operator"))
    });
}

fn expect_damaged_snapshot_to_be_set_aside(mut server: Server, connect: impl Fn() -> Operator) {
    server.kill().unwrap();
    let files = server.data().read_dir().unwrap().map(|file| file.unwrap().path());
    let snapshot = files.filter(|file| text(file).contains("/snapshot-")).max().unwrap();
    let mut content = fs::read(&snapshot).unwrap();
    let middle = content.len() / 2;
    content[middle] ^= 1;
    fs::write(&snapshot, content).unwrap();
    server.launch().unwrap();
    let mut operator = connect();
    let status = operator.status();
    assert!(
        status.disk_state() == DiskState::Corrupt && status.disk_detail.contains("snapshot-"),
        "{status:?}"
    );
    // The process may restart before it answers.
    let answer = operator.set_aside(0);
    wait_until("the snapshot is set aside", Duration::from_secs(30), || !snapshot.exists())
        .with_context(|| format!("{answer:?}"))
        .unwrap();
    assert_eq!(connect().status().disk_state(), DiskState::Blank);
}

/// A leader that finds its own state wrong ends before its counter of differences is scraped.
#[test]
fn a_member_whose_state_differed_reports_this_in_its_metrics_after_the_restart() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    let (mut server, [admin, _]) = launch(temp.path(), &certificates);
    Operator::connect(&format!("127.0.0.1:{admin}"), &certificates.folder("operator", "tls")).status();
    server.kill().unwrap();
    set_state(server.data(), zke_storage::DiskState::Diverged);
    let port = free_ports(1).unwrap()[0];
    let lines = format!("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n");
    server.edit(|text| text.replace("admin.enableServer=false\n", &lines)).unwrap();
    server.launch().unwrap();
    let http = SocketAddr::from(([127, 0, 0, 1], port));
    wait_until("the disk is read", Duration::from_secs(30), || {
        TcpStream::connect(http).is_ok() && get(http, "/readyz").1.contains("differs")
    })
    .with_context(|| server.last_log_lines())
    .unwrap();
    let (status, metrics) = get(http, "/metrics");
    let samples: Vec<_> = metrics.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!((status, samples), (200, vec!["zkd_serving 0", "zkd_diverged 1"]));
}
