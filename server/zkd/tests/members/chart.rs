//! Servers with the settings of the Helm chart without the operator, after a change of their number.

use std::thread::sleep;
use std::time::Duration;

use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;

/// Without the chart's key, a majority with these lines would create an ensemble after half a second.
const CHART: &str =
    "zke.helmChart=true\nstandaloneEnabled=false\ntickTime=500\ninitLimit=1\nminSessionTimeout=4000\n";

/// Starts the first server with only its own line, or with all lines.
fn start_first(members: &mut Members, is_alone: bool) {
    let lines = members.lines[..if is_alone { 1 } else { 3 }].join("\n");
    members[0].configure(&format!("{CHART}{lines}\n")).unwrap();
    members[0].launch().unwrap();
}

#[test]
fn added_servers_never_serve_and_say_what_to_do() {
    let mut members = Members::configure(3, CHART);
    start_first(&mut members, true);
    members[0].wait_serving().unwrap();
    Raw::connect(members[0].address).0.call(raw::create("/kept", "data", 0)).unwrap();
    members[0].shut_down().unwrap();

    (1..3).for_each(|member| members[member].launch().unwrap());
    members[1].wait_logged("a new ensemble needs all of them", 1).unwrap();
    sleep(Duration::from_secs(3));
    start_first(&mut members, false);
    members[0].wait_logged("the ensemble has 1 members, and not 3: set replicaCount back", 1).unwrap();
    members[2].wait_logged("If you have raised replicaCount, set replicaCount back", 1).unwrap();
    assert_eq!([members[1].mode(), members[2].mode()], [None, None]);
    members[0].wait_serving().unwrap();
    assert_eq!(raw::data_of(Raw::connect(members[0].address).0.call(raw::get("/kept"))).0, "data");
}

#[test]
fn a_remaining_server_does_not_serve_alone_and_says_what_to_do() {
    let mut members = Members::start_configured(CHART);
    Raw::connect(members[0].address).0.call(raw::create("/kept", "data", 0)).unwrap();
    members.iter_mut().for_each(|server| server.kill().unwrap());
    start_first(&mut members, true);
    members[0].wait_logged("the ensemble has 3 members, and not 1: set replicaCount back", 1).unwrap();
    sleep(Duration::from_secs(2));
    assert_eq!(members[0].mode(), None);

    (1..3).for_each(|member| members[member].launch().unwrap());
    members[1].wait_serving().unwrap();
    assert_eq!(raw::data_of(Raw::connect(members[1].address).0.call(raw::get("/kept"))).0, "data");
}
