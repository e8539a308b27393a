//! Blank servers whose file lists a running Apache ZooKeeper: `cargo xtask migration`.

use std::net::TcpStream;
use std::time::Duration;

use anyhow::Context as _;
use zke_kit::wait::wait_until;

use crate::archive::program::turn;
use crate::archive::zookeeper::{OLD_JARS, command};
use crate::ensemble::Members;

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn blank_servers_create_no_ensemble_beside_zookeeper_nor_after_it_has_stopped() {
    let _turn = turn();
    let mut members =
        Members::configure(3, "zke.firstStartNeedsAll=false\ntickTime=500\ninitLimit=1\nsyncLimit=10\n");
    members[2].command = command(OLD_JARS, "");
    members[2].launch().unwrap();
    let election_port: u16 = members.lines[2].split(':').nth(2).unwrap().parse().unwrap();
    let listens = || TcpStream::connect(("127.0.0.1", election_port)).is_ok();
    wait_until("ZooKeeper listens", Duration::from_secs(120), listens)
        .with_context(|| members[2].last_log_lines())
        .unwrap();
    (0..2).for_each(|member| members[member].launch().unwrap());
    members[0].wait_logged("is a running Apache ZooKeeper", 1).unwrap();
    members[2].kill().unwrap();
    members[0].wait_logged("the servers with its data are missing: server.3", 1).unwrap();
    assert_eq!([members[0].mode(), members[1].mode()], [None, None]);
}
