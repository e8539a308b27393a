//! The calls with which the operator restores a running ensemble in place.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use bytes::BytesMut;
use tempfile::TempDir;
use zke_admin::v1::{self as api, DiskState, StatusResponse};
use zke_kit::server::Server;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ConnectRequest, OpCode, Response, SessionId, Zxid};

use crate::archive::managed::{Certificates, Operator, launch_pod};
use crate::archive::program::{Ended, text, turn, zkd};
use crate::archive::zxid_of;

struct Pod {
    name: &'static str,
    server: Server,
    operator: Operator,
    admin: String,
    peer: String,
    dir: PathBuf,
}

/// Calls a method of the admin API.
macro_rules! call {
    ($pod:expr, $method:ident, $request:expr) => {
        $pod.operator.runtime.block_on($pod.operator.member.clone().$method($request))
    };
}

mod pause;
mod volumes;

impl Pod {
    /// Starts a member of the previous apply level.
    fn launch(name: &'static str, dir: &Path, certificates: &Certificates) -> Pod {
        let (server, ports) = launch_pod(name, &[("ZKE_APPLY_LEVEL", "5")], &dir.join(name), certificates);
        let [admin, peer] = ports.map(|port| format!("127.0.0.1:{port}"));
        let operator =
            Operator::connect_to(&format!("zkensemble://apps/prod/{name}"), &admin, &dir.join("operator"));
        Pod { name, server, operator, admin, peer, dir: dir.to_owned() }
    }

    #[track_caller]
    fn wait(&self, is_reached: impl Fn(&StatusResponse) -> bool) -> StatusResponse {
        wait_for("a status", Duration::from_secs(30), || {
            let status = call!(self, status, api::StatusRequest {})?.into_inner();
            ensure!(is_reached(&status), "{status:?}");
            Ok(Some(status))
        })
        .unwrap()
    }

    /// Runs a command with the identity of the same name.
    fn job(&self, command: &str, options: &str) -> Ended {
        let (member, tls) = (format!("zkensemble://apps/prod/{}", self.name), self.dir.join(command));
        let door = vec![command, "--member", &member, "--address", &self.admin, "--tls-dir", text(&tls)];
        zkd(&[door, options.split(' ').collect()].concat())
    }

    fn back_up(&self, name: &str) -> (String, Zxid) {
        let artifact = self.job("backup", &format!("--name {name} --to {}", text(&self.dir))).succeeded();
        (format!("{}/{}", text(&self.dir), artifact["path"].as_str().unwrap()), zxid_of(&artifact))
    }

    fn set_serving(&self, serving: bool) {
        call!(self, set_serving, api::SetServingRequest { control_epoch: 0, serving }).unwrap();
    }

    /// Adds a blank pod without a vote, so that this one stays the leader, and admits clients.
    fn serve_with(&self, other: &Pod) {
        let own = self.wait(|status| status.role() == api::Role::Leader && status.apply_level >= 5);
        let member_id = other.wait(|status| status.disk_state() == DiskState::Blank).member_id;
        call!(other, join, api::JoinRequest { ensemble_id: own.ensemble_id, expect_member_id: member_id })
            .unwrap();
        let member =
            Some(api::Member { member_id, pod: other.name.into(), peer_address: other.peer.clone() });
        let add = api::AddLearnerRequest { control_epoch: 0, expect_config_index: own.config_index, member };
        call!(self, add_learner, add).unwrap();
        self.set_serving(true);
        other.wait(|status| status.ready);
    }
}

/// Writes until the member closes the connection. Returns the last acknowledged zxid.
fn write_until_cut(mut client: Raw) -> Zxid {
    let (mut request, mut last) = (BytesMut::new(), Zxid(0));
    raw::set("/a", "today").encode(1, &mut request);
    while client.try_write(&request)
        && let Some(frame) = client.try_frame()
    {
        last = Response::decode(OpCode::SetData, frame).unwrap().0.zxid;
    }
    last
}

fn restore_in_place(pods: [&Pod; 2], file: &str, ensemble_id: &str) {
    pods[0].set_serving(false);
    let mut epoch = 0;
    for (pod, old) in pods.map(|pod| (pod, pod.wait(|status| !status.ready))) {
        epoch = epoch.max(old.term).max(old.last_zxid >> 32);
        // The process may restart before it answers.
        let _ = call!(pod, set_aside, api::SetAsideRequest { expect_member_id: old.member_id });
    }
    let member_id = pods[0].wait(|status| status.disk_state() == DiskState::Blank).member_id;
    let disk = format!("--member-id {member_id:016x} --pod prod-0 --peer-address {}", pods[0].peer);
    pods[0]
        .job("restore", &format!("{file} --ensemble-id {ensemble_id} --epoch-above {epoch} {disk}"))
        .succeeded();
    pods[0].serve_with(pods[1]);
}

#[test]
fn a_pause_loses_nothing_and_each_restore_in_place_is_ahead_of_all_clients() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let certificates = Certificates::new(temp.path());
    for identity in ["operator", "backup", "restore"] {
        certificates.folder(identity, "tls");
    }
    let [mut leader, mut other] =
        ["prod-0", "prod-1"].map(|name| Pod::launch(name, temp.path(), &certificates));
    let bootstrap = api::BootstrapRequest {
        ensemble_id: "01".repeat(16),
        expect_member_id: leader.operator.status().member_id,
        pod: leader.name.into(),
        peer_address: leader.peer.clone(),
    };
    call!(leader, bootstrap, bootstrap).unwrap();
    leader.serve_with(&other);
    // An update that can still be reverted.
    for pod in [&mut leader, &mut other] {
        pod.server.kill().unwrap();
        pod.server.start().unwrap();
    }
    let (mut client, mut session) = Raw::connect(other.server.address);
    client.call(raw::create("/a", "yesterday", 0)).unwrap();
    client.call(raw::create("/large", &"x".repeat(300_000), 0)).unwrap();
    let (file, yesterday) = other.back_up("yesterday");
    let subtree = format!("{file} --path /large --token t");
    other.job("restore", &subtree).failed("ApplyLevelTooLow", "finalizeAfter");

    let writers = [client, Raw::connect(leader.server.address).0]
        .map(|client| thread::spawn(|| write_until_cut(client)));
    let safety = thread::scope(|scope| {
        let early = temp.path().join("early");
        let (options, other) = (format!("--name safety --after-stop --to {}", text(&early)), &other);
        let backup = scope.spawn(move || zxid_of(&other.job("backup", &options).succeeded()));
        let started = leader.wait(|_| early.exists()).last_zxid;
        leader.wait(|status| status.last_zxid > started + 100);
        leader.set_serving(false);
        backup.join().unwrap()
    });
    let paused = Zxid(leader.wait(|status| !status.serving).last_zxid as i64);
    let mut seen = writers.map(|writer| writer.join().unwrap()).into_iter().max().unwrap();
    assert!(
        yesterday < seen && seen <= paused.min(safety),
        "{seen} was acknowledged, the pause began at {paused}"
    );
    // A member that connects makes the leader review the apply level.
    other.server.kill().unwrap();
    other.server.launch().unwrap();
    other.back_up("after-restart");
    leader.set_serving(true);
    assert_eq!(other.wait(|status| status.ready).apply_level, 5);
    other.server.wait_serving().unwrap();
    assert_eq!(
        Raw::dial(other.server.address).ask_session(&raw::same_session(&session)).session_id,
        session.session_id
    );

    for id in ["02", "03"] {
        restore_in_place([&leader, &other], &file, &id.repeat(16));
        other.server.wait_serving().unwrap();
        let old = ConnectRequest { last_zxid_seen: seen, ..raw::same_session(&session) };
        assert_eq!(Raw::dial(other.server.address).ask_session(&old).session_id, SessionId::NONE);
        (client, session) = Raw::connect(other.server.address);
        assert_eq!(raw::data_of(client.call(raw::get("/a"))).0, "yesterday");
        let written = raw::stat_of(client.call(raw::set("/a", "later"))).mzxid;
        assert!(written.epoch() > seen.epoch(), "{written} after {seen}");
        seen = written;
        client.call(raw::delete("/large")).unwrap();
    }
    let restored = other.job("restore", &format!("{subtree} --ensemble-id {}", "03".repeat(16)));
    assert_eq!(restored.report["subtree"]["created"], 1, "{}", restored.report);
}
