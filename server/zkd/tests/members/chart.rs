//! Servers with the settings of the Helm chart without the operator, after a change of their number.

use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};
use zke_zookeeper_files::FENCE;

use super::LIMIT;
use super::slow_disk::http;
use crate::ensemble::Members;
use crate::fetch::get;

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
fn added_servers_join_the_ensemble_and_a_needed_member_delays_its_stop() {
    let mut members = Members::configure(3, CHART);
    start_first(&mut members, true);
    members[0].wait_serving().unwrap();
    Raw::connect(members[0].address).0.call(raw::create("/kept", "data", 0)).unwrap();
    members[0].shut_down().unwrap();

    (1..3).for_each(|member| members[member].launch().unwrap());
    members[1].wait_logged("a new ensemble needs all of them", 1).unwrap();
    sleep(Duration::from_secs(1));
    start_first(&mut members, true);
    (1..3).for_each(|member| members[member].wait_serving().unwrap());
    members[0].shut_down().unwrap();

    members[1].signal(Signal::TERM).unwrap();
    members[1].wait_logged("delaying the stop", 1).unwrap();
    let mut client = Raw::connect(members[2].address).0;
    client.call(raw::create("/later", "", 0)).unwrap();
    assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "data");
    start_first(&mut members, false);
    assert!(members[1].wait_end().unwrap().success());
    assert!(!members[1].log().contains("grace period"));
}

#[test]
fn client_addresses_that_were_stored_before_are_no_longer_published() {
    let mut members = Members::configure(3, &CHART.replace("helmChart", "firstStartNeedsAll"));
    let wait_for_addresses = |members: &Members, addresses: usize| {
        let are_published = || {
            let text = raw::data_of(Raw::connect(members[0].address).0.call(raw::get("/zookeeper/config"))).0;
            (text.matches("server.").count(), text.matches(';').count()) == (3, addresses)
        };
        wait_until("the configuration is written", LIMIT, are_published).unwrap();
    };
    let with_addresses = members.lines.join("\n");
    members.iter().for_each(|member| member.edit(|text| text + &with_addresses).unwrap());
    members.start_all().unwrap();
    wait_for_addresses(&members, 3);
    for member in members.iter_mut() {
        member.kill().unwrap();
        member.edit(|text| text.replace("firstStartNeedsAll", "helmChart")).unwrap();
    }
    members.start_all().unwrap();
    wait_for_addresses(&members, 0);
}

/// The disruption budget counts the member that is cut off, so Kubernetes may evict another one.
#[test]
fn a_member_that_is_cut_off_stays_ready_for_a_while_and_the_delayed_stop_protects_the_quorum() {
    const GRACE: Duration = Duration::from_secs(6);
    let mut members = Members::configure(3, &format!("{CHART}syncLimit=12\n"));
    let ((address, lines), cut) = (http(), members[0].data().with_extension("fault"));
    let is_ready = || get(address, "/readyz").0 == 200;
    members[0].edit(|text| format!("{text}\n{lines}")).unwrap();
    members.launch_with_fault(0, "ZKE_BLOCK_RAFT", cut.to_str().unwrap());
    (1..3).for_each(|member| members[member].launch().unwrap());
    members.wait_serving().unwrap();
    wait_until("the first member is ready", LIMIT, is_ready).unwrap();

    std::fs::write(&cut, "").unwrap();
    wait_until("its lease ends", LIMIT, || members[0].mode().is_none()).unwrap();
    let lost = Instant::now();
    assert!(is_ready());
    (1..3).for_each(|member| members[member].wait_serving().unwrap());
    members[1].signal(Signal::TERM).unwrap();
    members[1].wait_logged("delaying the stop", 1).unwrap();
    Raw::connect(members[2].address).0.call(raw::create("/written", "", 0)).unwrap();
    wait_until("the grace ends", LIMIT, || !is_ready()).unwrap();
    assert!((GRACE / 2..GRACE * 3 / 2).contains(&lost.elapsed()), "{:?}", lost.elapsed());
    assert!(members[1].mode().is_some());

    std::fs::remove_file(&cut).unwrap();
    assert!(members[1].wait_end().unwrap().success());
    assert!(!members[1].log().contains("grace period"));
    wait_until("the first member is ready again", LIMIT, is_ready).unwrap();

    [2, 0].into_iter().for_each(|member| members[member].kill().unwrap());
    members[0].launch().unwrap();
    wait_until("the restarted member has loaded its data", LIMIT, || {
        std::net::TcpStream::connect(address).is_ok() && !get(address, "/readyz").1.contains("loading")
    })
    .unwrap();
    assert!(!is_ready());
}

#[test]
fn empty_volumes_are_fenced_and_begin_an_ensemble_also_after_they_have_met_a_lost_one() {
    let mut members = Members::configure(3, &format!("{CHART}zke.replaceZooKeeper=true\n"));
    let start_empty = |members: &mut Members, member: usize| {
        let server = &mut members[member];
        let data = server.data().join("zkd");
        server.lose_disk(member + 1).unwrap();
        std::fs::create_dir(&data).unwrap();
        std::fs::copy(server.data().join("myid"), data.join("myid")).unwrap();
        server.launch_in(&[("ZKD_DATADIR", data.to_str().unwrap())]).unwrap();
    };
    (0..3).for_each(|member| start_empty(&mut members, member));
    members.wait_serving().unwrap();
    assert!(members.iter().all(|server| server.data().join("data/version-2").join(FENCE).exists()));

    (1..3).for_each(|member| members[member].kill().unwrap());
    (1..3).for_each(|member| start_empty(&mut members, member));
    members[1].wait_logged("added the fence", 2).unwrap();
    members[0].kill().unwrap();
    start_empty(&mut members, 0);
    members.wait_serving().unwrap();
}

#[test]
fn a_remaining_server_does_not_serve_alone_and_says_what_to_do() {
    let mut members = Members::start_configured(CHART);
    Raw::connect(members[0].address).0.call(raw::create("/kept", "data", 0)).unwrap();
    members.iter_mut().for_each(|server| server.kill().unwrap());
    start_first(&mut members, true);
    members[0].wait_logged("the ensemble has 3 members, and not 1: set replicaCount back", 1).unwrap();
    assert_eq!(members[0].mode(), None);

    (1..3).for_each(|member| members[member].launch().unwrap());
    members[1].wait_serving().unwrap();
    assert_eq!(raw::data_of(Raw::connect(members[1].address).0.call(raw::get("/kept"))).0, "data");
}
