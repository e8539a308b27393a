//! A standalone server gets `server.N` lines, or loses them again.

use std::fs;

use zke_kit::server::Server;
use zke_kit::wait::wait_until;
use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;
use crate::members::LIMIT;

/// Runs a stopped server without its `server.N` lines and with `extra` lines. Then stops it and restores its file.
fn run_alone<T>(server: &mut Server, extra: &str, work: impl FnOnce(&mut Raw) -> T) -> T {
    let whole = fs::read_to_string(server.config()).unwrap();
    server.edit(|_| format!("{}{extra}\n", without_servers(&whole))).unwrap();
    server.start().unwrap();
    let result = work(&mut Raw::connect(server.address).0);
    server.kill().unwrap();
    server.edit(|_| whole).unwrap();
    result
}

fn without_servers(file: &str) -> String {
    file.split_inclusive('\n').filter(|line| !line.starts_with("server.")).collect::<String>() + "\n"
}

fn launch_until(server: &mut Server, logged: &str) {
    let before = server.log().matches(logged).count();
    server.launch().unwrap();
    wait_until(logged, LIMIT, || server.log().matches(logged).count() > before).unwrap();
}

fn read(client: &mut Raw, path: &str) -> String {
    raw::data_of(client.call(raw::get(path))).0
}

#[test]
fn a_standalone_server_that_gets_three_server_lines_brings_its_data_into_the_ensemble() {
    let mut members = Members::configure(3, "");
    // A package has started this server once.
    run_alone(&mut members[0], "", |_| ());
    let before = run_alone(&mut members[2], "", |client| {
        client.call(raw::create("/kept", "data", 0)).unwrap();
        raw::stat_of(client.call(raw::set("/kept", "last"))).mzxid
    });
    members.start_all().unwrap();
    for member in 0..3 {
        let (mut client, _) = Raw::connect(members.client(member));
        assert_eq!(read(&mut client, "/kept"), "last");
        assert!(raw::stat_of(client.call(raw::set("/kept", "last"))).mzxid > before);
    }
}

#[test]
fn sessions_continue_when_a_standalone_server_becomes_an_ensemble() {
    let mut members = Members::configure(3, "");
    let line = members.lines[0].clone();
    members[0].edit(|text| without_servers(&text)).unwrap();
    members[0].start().unwrap();
    let (mut client, granted) = Raw::connect(members.client(0));
    client.call(raw::create("/lock", "held", 1)).unwrap();
    members[0].kill().unwrap();

    members[0].edit(|text| format!("{text}standaloneEnabled=false\n{line}\n")).unwrap();
    launch_until(&mut members[0], "restarting to begin an ensemble");
    assert_eq!(read(&mut members.resume_session(0, &granted), "/lock"), "held");
}

#[test]
fn a_standalone_disk_is_not_converted_while_another_server_is_missing_or_has_data() {
    let mut members = Members::configure(3, "");
    let create = |client: &mut Raw| client.call(raw::create("/kept", "data", 0)).unwrap();
    run_alone(&mut members[0], "", create);
    run_alone(&mut members[1], "", create);
    members[2].launch().unwrap();
    launch_until(&mut members[0], "servers are missing: server.2");
    launch_until(&mut members[1], "server.1 has data too");
    assert!((0..3).all(|member| members[member].mode().is_none()));
    assert!(members[0].terminate().unwrap().success());

    let found = run_alone(&mut members[0], "", |client| {
        ["/kept", "/zookeeper/config"].map(|path| read(client, path))
    });
    assert_eq!(found, ["data", ""]);
    let mut files = members[0].data().read_dir().unwrap().map(|file| file.unwrap().file_name());
    assert!(!files.any(|name| name.to_string_lossy().starts_with("set-aside-")));
}

#[test]
fn servers_with_separate_trees_wait_and_keep_them_until_one_is_chosen() {
    let mut members = Members::configure(3, "");
    for member in 0..3 {
        run_alone(&mut members[member], "", |client| {
            client.call(raw::create("/own", &member.to_string(), 0)).unwrap()
        });
    }
    (0..3).for_each(|member| members[member].launch().unwrap());
    for member in 0..3 {
        wait_until("it says what to do", LIMIT, || members[member].log().contains("move their data away"))
            .unwrap();
        assert_eq!(members[member].mode(), None);
    }
    (0..3).for_each(|member| members[member].kill().unwrap());
    for member in [0, 2] {
        assert_eq!(run_alone(&mut members[member], "", |client| read(client, "/own")), member.to_string());
        let data = members[member].data().to_owned();
        let myid = fs::read(data.join("myid")).unwrap();
        fs::remove_dir_all(&data).unwrap();
        fs::create_dir(&data).unwrap();
        fs::write(data.join("myid"), myid).unwrap();
    }
    members.start_all().unwrap();
    assert_eq!(read(&mut Raw::connect(members.client(0)).0, "/own"), "1");
}

#[test]
fn the_disk_of_an_ensemble_of_one_becomes_a_standalone_disk_and_then_does_not_serve_alone() {
    let mut members = Members::configure(3, "");
    run_alone(&mut members[0], "", |client| client.call(raw::create("/kept", "data", 0)).unwrap());
    let ensemble_of_one = format!("standaloneEnabled=false\n{}", members.lines[0]);
    run_alone(&mut members[0], &ensemble_of_one, |client| {
        wait_until("there is a configuration", LIMIT, || !read(client, "/zookeeper/config").is_empty())
            .unwrap();
    });
    let found = run_alone(&mut members[0], "", |client| {
        ["/kept", "/zookeeper/config"].map(|path| read(client, path))
    });
    assert_eq!(found, ["data", ""]);
    launch_until(&mut members[0], "waiting for all other servers");
    assert_eq!(members[0].mode(), None, "one of three servers serves");
}
