//! Members under the operator on the volume of another ensemble, and on a restored copy of their own.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use zke_admin::briefing::FILE;
use zke_admin::v1::{self as api, DiskState};
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use super::Pod;
use crate::archive::managed::Certificates;
use crate::archive::program::turn;

/// Longer than any election.
const ELECTIONS: Duration = Duration::from_secs(3);

fn id(byte: &str) -> String {
    byte.repeat(16)
}

/// Writes the operator's file for all pods.
#[expect(clippy::disallowed_methods, reason = "the rename need not be durable")]
fn brief(temp: &TempDir, briefing: &Value) {
    let next = temp.path().join("next");
    fs::write(&next, briefing.to_string()).unwrap();
    fs::rename(next, temp.path().join(FILE)).unwrap();
}

/// Starts the ensemble `ab…` on these pods. They read the operator's file from their next start on.
fn ensemble<const N: usize>(temp: &TempDir, names: [&'static str; N]) -> [Pod; N] {
    let certificates = Certificates::new(temp.path());
    certificates.folder("operator", "tls");
    let pods = names.map(|name| Pod::launch(name, temp.path(), &certificates));
    let ids = pods.each_ref().map(|pod| pod.wait(|it| it.disk_state() == DiskState::Blank).member_id);
    let (pod, peer_address) = (pods[0].name.to_owned(), pods[0].peer.clone());
    let request =
        api::BootstrapRequest { ensemble_id: id("ab"), expect_member_id: ids[0], pod, peer_address };
    call!(pods[0], bootstrap, request).unwrap();
    pods[0].lead();
    pods[1..].iter().for_each(|other| pods[0].serve_with(other));
    if N > 1 {
        let change = || {
            let expect_config_index = pods[0].wait(|_| true).config_index;
            let request = api::ChangeVotersRequest {
                expect_config_index,
                voter_member_ids: ids.to_vec(),
                ..Default::default()
            };
            call!(pods[0], change_voters, request).is_ok()
        };
        wait_until("all members vote", SERVE_LIMIT, change).unwrap();
    }
    let live = temp.path().join("live.cfg");
    fs::write(&live, "maxClientCnxns=0\n").unwrap();
    for pod in &pods {
        pod.wait(|it| it.ready && it.voter_sets.iter().map(|set| set.member_ids.len()).eq([N]));
        pod.server.edit(|text| format!("{text}\ndynamicConfigFile={}\n", live.display())).unwrap();
    }
    pods
}

impl Pod {
    fn lead(&self) {
        self.wait(|it| it.role() == api::Role::Leader && it.apply_level >= 5);
        self.set_serving(true);
    }

    fn recover(&self, ensemble_id: &str) {
        let expect_member_id = self.wait(|_| true).member_id;
        // The process may restart before it answers.
        let _ = call!(
            self,
            recover,
            api::RecoverRequest { ensemble_id: ensemble_id.to_owned(), expect_member_id }
        );
        self.wait(|it| it.ensemble_id == ensemble_id && it.member_id != expect_member_id);
        self.lead();
    }

    fn expect_node(&self, path: &str) {
        self.wait(|it| it.ready);
        Raw::connect(self.server.address).0.call(raw::exists(path)).unwrap();
    }
}

/// Kills the pods that run, and starts those with these ordinals.
fn run_only(pods: &mut [Pod], ordinals: &[usize]) {
    pods.iter_mut().filter(|pod| pod.server.pid().is_ok()).for_each(|pod| pod.server.kill().unwrap());
    ordinals.iter().for_each(|ordinal| pods[*ordinal].server.launch().unwrap());
}

#[test]
fn a_single_member_serves_only_the_expected_ensemble() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let mut pods = ensemble(&temp, ["prod-0"]);
    Raw::connect(pods[0].server.address).0.call(raw::create("/kept", "", 0)).unwrap();
    let is_refused = |it: &api::StatusResponse| it.not_ready_reason.contains("another ensemble");
    brief(&temp, &json!({"ensembleId": id("cd")}));
    run_only(&mut pods, &[0]);
    pods[0].wait(|it| is_refused(it) && it.role() == api::Role::Leader);
    assert_eq!(pods[0].server.say("isro"), "null");
    brief(&temp, &json!({"ensembleId": id("ab")}));
    pods[0].expect_node("/kept");

    // A member that serves refuses a recovery. The file can be late for the new id.
    pods[0].set_serving(false);
    pods[0].wait(|it| !it.ready);
    pods[0].recover(&id("ef"));
    pods[0].wait(|it| is_refused(it) && it.serving);
    brief(&temp, &json!({"ensembleId": id("ef"), "formerIds": [id("ab")]}));
    pods[0].expect_node("/kept");
}

#[test]
fn a_restored_copy_waits_for_all_voters_or_for_a_recovery() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let mut pods = ensemble(&temp, ["prod-0", "prod-1", "prod-2"]);
    Raw::connect(pods[0].server.address).0.call(raw::create("/kept", "", 0)).unwrap();
    let claim = |uid: &str| brief(&temp, &json!({"claimUids": {"prod-0": uid}}));
    let record = pods[0].server.data().join("claim");
    let wait_recorded = |uid: &str| {
        let has_it = || fs::read(&record).is_ok_and(|file| String::from_utf8_lossy(&file).contains(uid));
        wait_until("the uid is recorded", SERVE_LIMIT, has_it).unwrap();
    };
    let waits = |it: &api::StatusResponse| it.restored_copy && it.not_ready_reason.contains("ZkRecovery");

    claim("first");
    run_only(&mut pods, &[0, 1]);
    pods[0].expect_node("/kept");
    wait_recorded("first");

    pods[0].server.kill().unwrap();
    claim("second");
    run_only(&mut pods, &[0, 1]);
    pods[0].wait(waits);
    sleep(ELECTIONS);
    assert!(pods[..2].iter().all(|pod| !pod.wait(|_| true).ready));
    pods[2].server.launch().unwrap();
    pods[0].expect_node("/kept");
    wait_recorded("second");
    run_only(&mut pods, &[0, 1]);
    pods[0].expect_node("/kept");

    pods[0].server.kill().unwrap();
    claim("third");
    run_only(&mut pods, &[0]);
    pods[0].wait(waits);
    pods[0].recover(&id("ef"));
    pods[0].expect_node("/kept");
    wait_recorded("third");
}
