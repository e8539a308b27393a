//! Three real processes from three `server.N` lines: sessions and data survive when members stop and start.

mod addresses;
mod agreement;
mod arm64;
mod audit;
mod backup;
mod chart;
mod conversion;
mod emptied;
mod encryption;
mod hangs;
mod image;
mod keeper;
mod library;
mod local_sessions;
mod manual;
mod memory;
mod metrics;
mod process;
mod read_only;
pub mod reconfig;
mod recovery;
mod secrets;
mod service;
mod slow_disk;
mod strangers;
mod streams;
mod transfer;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use zke_kit::ports::free_ports;
use zke_kit::wait::{wait_for, wait_until};
use zke_test_client::raw::{self, Raw, same_session};
use zke_wire::{ConnectRequest, ErrorCode, FrameDecoder, OpCode, Request, Response};

use crate::ensemble::Members;
use crate::fetch::get;

/// Time limit for a change in the ensemble.
pub const LIMIT: Duration = Duration::from_secs(30);

fn sync() -> Request {
    Request::Sync { path: "/".to_owned() }
}

#[test]
fn a_session_and_its_writes_are_the_same_on_every_member() {
    let members = Members::start();
    let (mut first, granted) = Raw::connect(members.client(0));
    first.call(raw::create("/mine", "a", 1)).unwrap();
    first.call(raw::watching(raw::get("/mine"))).unwrap();

    let (mut second, _) = Raw::connect(members.client(1));
    second.call(sync()).unwrap();
    assert_eq!(raw::data_of(second.call(raw::get("/mine"))).0, "a");
    // A client is notified of a change that was made through another member.
    second.call(raw::set("/mine", "b")).unwrap();
    assert_eq!(&*first.event().1.path, "/mine");

    // The session moves to the third member. Its connection to the first is closed, and later requests there have no
    // effect.
    let mut moved = Raw::dial(members.client(2));
    let again = moved.ask_session(&same_session(&granted));
    assert_eq!((again.session_id, again.password), (granted.session_id, granted.password));
    assert!(first.hung_up());
    let stat = raw::stat_of(moved.call(raw::exists("/mine")));
    assert_eq!((stat.ephemeral_owner, stat.version), (granted.session_id.0, 1));
    moved.call(Request::Close).unwrap();
    second.call(sync()).unwrap();
    assert_eq!(second.call(raw::exists("/mine")), Err(ErrorCode::NoNode));
}

#[test]
fn acknowledged_writes_and_the_session_survive_the_leader() {
    let mut members = Members::start();
    let leader = members.leader().unwrap();
    let (mut client, granted) = Raw::connect(members.client(leader));
    client.call(raw::create("/w", "", 0)).unwrap();
    client.call(raw::create("/e", "", 1)).unwrap();
    // The leader dies while a client of a follower has unanswered writes: each is answered, once, in order.
    let other = (leader + 1) % 3;
    let (mut writer, _) = Raw::connect(members.client(other));
    let writes: Vec<_> = (1..=300).map(|xid| (xid, raw::create("/w/n-", "", 2))).collect();
    writer.send_all(&writes);
    for (answered, (xid, _)) in writes.iter().enumerate() {
        if answered == 50 {
            members[leader].kill().unwrap();
        }
        let (header, response) = writer.reply(OpCode::Create);
        assert_eq!((header.xid, header.err), (*xid, None));
        assert_eq!(response, Response::Create { path: format!("/w/n-{answered:010}") });
    }
    assert!(client.hung_up());
    let mut moved = members.resume_session(other, &granted);
    assert_eq!(raw::stat_of(moved.call(raw::exists("/e"))).ephemeral_owner, granted.session_id.0);
    assert_eq!(raw::stat_of(moved.call(raw::exists("/w"))).num_children, 300);
    // The killed member restarts and catches up.
    members[leader].launch().unwrap();
    let mut back = members.resume_session(leader, &granted);
    assert_eq!(raw::stat_of(back.call(raw::exists("/w"))).num_children, 300);
}

#[test]
fn without_a_quorum_clients_are_disconnected_and_later_resume_their_sessions() {
    let mut members = Members::start();
    let (mut client, granted) = Raw::connect(members.client(0));
    client.call(raw::create("/kept", "", 1)).unwrap();
    members[1].kill().unwrap();
    members[2].kill().unwrap();
    let lost = Instant::now();
    // A member may serve without a leader for at most a third of the smallest session timeout, which is 4 s.
    assert!(client.hung_up());
    assert!(lost.elapsed() < Duration::from_secs(3), "served for too long without a quorum");
    let mut probe = Raw::dial(members.client(0));
    probe.write(b"srvr");
    assert_eq!(probe.rest(), "This ZooKeeper instance is not currently serving requests\n");
    members[1].launch().unwrap();
    members[2].launch().unwrap();
    let mut again = members.resume_session(0, &granted);
    assert!(again.call(raw::exists("/kept")).is_ok());
}

#[test]
fn a_terminated_member_exits_cleanly_and_keeps_its_data_and_sessions() {
    let mut members = Members::start();
    let (mut client, granted) = Raw::connect(members.client(0));
    client.send_all(&[(1, raw::create("/last", "", 0)), (2, raw::get("/last"))]);
    assert_eq!(client.reply(OpCode::Create).0.err, None);
    assert_eq!(client.reply(OpCode::GetData).0.err, None);
    for member in 0..3 {
        let asked = Instant::now();
        assert!(members[member].terminate().unwrap().success());
        assert!(asked.elapsed() < Duration::from_secs(8), "member {member} took {:?}", asked.elapsed());
    }
    assert!(client.hung_up());
    // All three start at the same time, and all data is there.
    for member in 0..3 {
        members[member].launch().unwrap();
    }
    let mut again = members.resume_session(1, &granted);
    assert!(again.call(raw::exists("/last")).is_ok());
    let ahead = ConnectRequest { last_zxid_seen: zke_wire::Zxid(1), ..same_session(&granted) };
    // Wait for this member too: each member serves only after contact with the new leader.
    members[2].wait_serving().unwrap();
    assert_eq!(Raw::dial(members.client(2)).ask_session(&ahead).session_id, granted.session_id);
}

/// Real writes to a real file system that does not complete them: they hang in the kernel, as with a lost volume.
#[test]
#[ignore = "mounts file systems of its own, as root: cargo xtask test --all"]
fn a_leader_whose_disk_hangs_is_replaced_and_exits() {
    let mut members = Members::start_on_own_disks(3, "syncLimit=1\n");
    let leader = members.leader().unwrap();
    let other = (leader + 1) % 3;
    let (mut client, _) = Raw::connect(members.client(other));
    client.call(raw::create("/w", "", 0)).unwrap();
    let mut thaw = members.hang_disk(leader, 8);
    let hung = Instant::now();
    let (mut written, mut longest) = (0, Duration::ZERO);
    // Clients write without a pause, because a majority of the disks works.
    while (0..3).filter(|member| *member != leader).all(|member| !members[member].leads()) {
        assert!(hung.elapsed() < Duration::from_secs(6), "nobody took over");
        let begun = Instant::now();
        client.call(raw::set("/w", &written.to_string())).unwrap();
        (written, longest) = (written + 1, longest.max(begun.elapsed()));
    }
    println!("replaced after {:.1?}; the longest of {written} writes took {longest:.1?}", hung.elapsed());
    assert!(!members[leader].wait_end().unwrap().success());
    assert!(thaw.wait().unwrap().success());
    members[leader].launch().unwrap();
    // A new session: the old one had no contact while the disk hung, and may have expired.
    members[leader].wait_serving().unwrap();
    let (mut back, _) = Raw::connect(members.client(leader));
    back.call(sync()).unwrap();
    assert_eq!(raw::data_of(back.call(raw::get("/w"))).0, (written - 1).to_string());
}

/// The only server cannot be replaced, and a restart would not fix its disk. So it waits, and its probe shows the
/// reason.
#[test]
#[ignore = "mounts file systems of its own, as root: cargo xtask test --all"]
fn a_single_server_whose_disk_hangs_is_not_ready_until_its_writes_complete() {
    let http = free_ports(1).unwrap()[0];
    let lines = format!("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={http}\n");
    let members = Members::start_on_own_disks(1, &(lines + "syncLimit=1\n"));
    let probe = |path: &str| get(SocketAddr::from(([127, 0, 0, 1], http)), path);
    let (mut client, _) = Raw::connect(members.client(0));
    client.call(raw::create("/w", "", 0)).unwrap();
    assert_eq!(probe("/readyz").0, 200);
    let asked = Instant::now();
    let mut thaw = members.hang_disk(0, 6);
    std::thread::sleep(Duration::from_millis(500));
    client.send_all(&[(1, raw::set("/w", "late"))]);
    let refused = loop {
        match probe("/readyz") {
            (200, _) => assert!(asked.elapsed() < Duration::from_secs(30), "it stays ready"),
            refused => break refused,
        }
        std::thread::sleep(Duration::from_millis(50));
    };
    assert!(asked.elapsed() > Duration::from_secs(3), "not ready after {:?}", asked.elapsed());
    assert_eq!(refused.0, 503);
    assert!(refused.1.contains("a disk flush is taking too long"), "{}", refused.1);
    assert_eq!(probe("/livez").0, 200);
    assert!(thaw.wait().unwrap().success());
    assert_eq!(client.reply(OpCode::SetData).0.err, None);
    wait_until("it is ready again", LIMIT.saturating_sub(asked.elapsed()), || probe("/readyz").0 == 200)
        .unwrap();
}

/// The leader tries to reach an absent member eighteen times a second.
#[test]
fn an_unreachable_member_and_its_return_are_each_logged_once() {
    let mut members = Members::start();
    let leader = members.leader().unwrap();
    let away = (leader + 1) % 3;
    let before = members[leader].log().lines().count();
    let log = |members: &Members| -> Vec<String> {
        members[leader].log().lines().skip(before).map(str::to_owned).collect()
    };
    members[away].kill().unwrap();
    std::thread::sleep(Duration::from_secs(2));
    wait_until("the absence is logged", LIMIT, || {
        log(&members).iter().any(|line| line.contains("cannot reach"))
    })
    .unwrap();
    let said = log(&members);
    let name = format!("server.{}", away + 1);
    let warnings: Vec<_> =
        said.iter().filter(|line| line.contains(" WARN ") || line.contains(" ERROR ")).collect();
    assert!(
        matches!(&warnings[..], [line] if line.contains("cannot reach") && line.contains(&name)),
        "{said:#?}"
    );
    members[away].launch().unwrap();
    members[away].wait_serving().unwrap();
    let is_back = |line: &str| line.contains("reached a member again") && line.contains(&name);
    wait_until("the return is logged", LIMIT, || log(&members).iter().any(|line| is_back(line))).unwrap();
    let said = log(&members);
    assert_eq!(said.iter().filter(|line| is_back(line)).count(), 1, "{said:#?}");
}

/// While nothing is written, a dead follower has every entry. The operator and `reconfig` rely on the same count.
#[test]
fn a_dead_follower_of_an_idle_ensemble_is_not_in_sync() {
    let mut members = Members::start();
    let leader = members.leader().unwrap();
    let wait_for_followers = |members: &Members, count: u32| {
        let lines = [format!("zk_learners\t{count}\n"), format!("zk_synced_followers\t{count}\n")];
        wait_for("the followers", Duration::from_secs(20), || {
            let figures = members[leader].say("mntr");
            ensure!(lines.iter().all(|line| figures.contains(line)), "{figures}");
            Ok(Some(()))
        })
        .unwrap();
    };
    wait_for_followers(&members, 2);
    members[(leader + 1) % 3].kill().unwrap();
    wait_for_followers(&members, 1);
}

#[test]
fn the_longest_request_is_replicated_and_a_longer_one_stops_no_member() {
    // Long sessions mean long leases, which a build without optimisation needs for this size.
    let members = Members::start_configured("jute.maxbuffer=104857600\nminSessionTimeout=30000\n");
    let follower = (members.leader().unwrap() + 1) % 3;
    members[follower].wait_logged("requests of more than 16 MiB are still refused", 1).unwrap();
    let (mut refused, _) = Raw::connect(members.client(follower));
    refused.write(&(70_u32 << 20).to_be_bytes());
    assert!(refused.hung_up());
    let (mut client, _) = Raw::connect(members.client(follower));
    client.call(raw::create("/long", &"x".repeat(FrameDecoder::REQUEST_LEN_MAX - 100), 0)).unwrap();
}
