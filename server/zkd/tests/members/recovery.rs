//! `zkd recover`, as docs/repair.md describes it for servers with a zoo.cfg.

use std::process::Command;

use zke_client::raw::{self, Raw};
use zke_kit::server::Server;

use crate::members::Members;
use crate::sync;

fn recover(server: &Server, options: &[&str]) -> String {
    let mut zkd = Command::new(env!("CARGO_BIN_EXE_zkd"));
    let output = zkd.args(["recover", "--data-dir"]).arg(server.data()).args(options).output().unwrap();
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn one_server_of_three_is_recovered_and_an_old_one_that_returns_stays_out() {
    let mut members = Members::start();
    let (mut client, _) = Raw::connect(members.client(1));
    client.call(raw::create("/kept", "data", 0)).unwrap();
    client.call(raw::create("/lock", "", 1)).unwrap();
    let before = raw::stat_of(client.call(raw::set("/kept", "last"))).mzxid;
    assert!(recover(&members[1], &["--accept-data-loss"]).contains("in use by another process"));
    members.iter_mut().for_each(|server| server.kill().unwrap());
    members[0].lose_disk(1).unwrap();

    assert!(recover(&members[0], &[]).contains("does not contain the data of a member"));
    let shown = recover(&members[1], &[]);
    assert!(shown.contains("Nothing was changed"), "{shown}");
    let done = recover(&members[1], &["--accept-data-loss"]);
    assert!(done.contains("Later writes and all sessions are lost"), "{done}");

    [1, 0, 2].into_iter().for_each(|member| members[member].launch().unwrap());
    members[0].wait_serving().unwrap();
    let (mut client, _) = Raw::connect(members.client(0));
    client.call(sync()).unwrap();
    assert_eq!(raw::data_of(client.call(raw::get("/kept"))).0, "last");
    assert!(client.call(raw::exists("/lock")).is_err());
    assert!(raw::stat_of(client.call(raw::set("/kept", "new"))).mzxid > before);
    assert_eq!(members[2].mode(), None, "a server of the old ensemble serves");
    let mut files = members[1].data().read_dir().unwrap();
    assert!(files.any(|file| file.unwrap().file_name().to_string_lossy().starts_with("set-aside-")));
}
