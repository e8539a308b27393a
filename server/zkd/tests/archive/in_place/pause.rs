//! The pause for the safety backup of an ensemble of the Helm chart.

use std::thread;
use std::time::Duration;

use tempfile::TempDir;
use zke_kit::server::{SERVE_LIMIT, Server};
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use super::write_until_cut;
use crate::archive::program::{Ended, text, turn, zkd};
use crate::archive::zxid_of;
use crate::ensemble::Members;

/// Longer than a leader needs to admit clients.
const ADMISSION: Duration = Duration::from_secs(3);

fn at(member: &Server, arguments: &[&str]) -> Ended {
    zkd(&[arguments, &["--socket", text(&member.socket())]].concat())
}

/// Tries each member, because a paused one does not tell its role at the client port.
fn at_the_leader(members: &Members, arguments: &[&str]) {
    let succeeds = || members.iter().any(|member| at(member, arguments).report["result"] == "Succeeded");
    wait_until("the leader answers", SERVE_LIMIT, succeeds).unwrap();
}

#[test]
fn a_pause_survives_an_election_and_ends_on_request_or_with_a_restart_of_all_members() {
    let _turn = turn();
    let (temp, mut members) = (TempDir::new().unwrap(), Members::start_configured("zke.helmChart=true\n"));
    let leader = members.iter().position(Server::leads).unwrap();
    let other = (leader + 1) % 3;
    let (mut client, session) = Raw::connect(members[other].address);
    client.call(raw::create("/a", "yesterday", 0)).unwrap();
    let writer = thread::spawn(|| write_until_cut(client));
    at_the_leader(&members, &["pause"]);
    let safety = at(&members[other], &["backup", "--name=safety", "--to", text(temp.path())]).succeeded();
    members[other].wait_logged("has paused the clients", 1).unwrap();
    members[leader].shut_down().unwrap();
    thread::sleep(ADMISSION);
    assert!(members.iter().all(|member| member.mode().is_none()), "a new leader has ended the pause");
    assert!(writer.join().unwrap() <= zxid_of(&safety));

    at_the_leader(&members, &["pause", "--end"]);
    members[other].wait_serving().unwrap();
    let resumed = Raw::dial(members[other].address).ask_session(&raw::same_session(&session));
    assert_eq!(resumed.session_id, session.session_id);

    at_the_leader(&members, &["pause"]);
    members.iter_mut().filter(|member| member.pid().is_ok()).for_each(|member| member.kill().unwrap());
    members.start_all().unwrap();
    Raw::connect(members[leader].address).0.call(raw::set("/a", "later")).unwrap();
}
