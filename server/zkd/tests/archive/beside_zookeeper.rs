//! Blank servers whose file lists a running Apache ZooKeeper: `cargo xtask migration`.

use std::net::TcpStream;
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::archive::program::turn;
use crate::archive::zookeeper::{OLD_JARS, command};
use crate::ensemble::Members;

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn blank_servers_create_no_ensemble_beside_zookeeper_nor_after_it_has_stopped() {
    let _turn = turn();
    let mut members = Members::configure(3, "tickTime=500\ninitLimit=1\nsyncLimit=10\n");
    members[2].command = command(OLD_JARS, "");
    members[2].launch().unwrap();
    let election_port: u16 = members.lines[2].split(':').nth(2).unwrap().parse().unwrap();
    let begun = Instant::now();
    while TcpStream::connect(("127.0.0.1", election_port)).is_err() {
        assert!(begun.elapsed() < Duration::from_secs(120), "{}", members[2].last_log_lines());
        sleep(Duration::from_millis(100));
    }
    (0..2).for_each(|member| members[member].launch().unwrap());
    members[0].wait_logged("is a running Apache ZooKeeper", 1).unwrap();
    members[2].kill().unwrap();
    members[0].wait_logged("the servers with its data are missing: server.3", 1).unwrap();
    assert_eq!([members[0].mode(), members[1].mode()], [None, None]);
}
