//! The layout of the chart: zkd has the folder `zkd` of each volume and counts from 0, and ZooKeeper has `data` and counts from 1.

use super::mistakes::has;
use super::*;

/// Starts ZooKeeper with this `dataDir` and this `dataLogDir` on the volume.
fn launch_old(members: &mut Members, member: usize, [data, log]: [&str; 2]) {
    let lines = if members.len() > 1 { members.lines.join("\n") } else { String::new() };
    let server = &mut members[member];
    let [data, log] = [data, log].map(|folder| server.data().join(folder));
    // As in Bitnami's image.
    if fs::create_dir(&data).is_ok() {
        fs::write(data.join("myid"), (member + 1).to_string()).unwrap();
    }
    let (data, log) = (data.display(), log.display());
    server
        .configure(&format!("dataDir={data}\ndataLogDir={log}\ninitLimit=10\nsyncLimit=5\n{lines}"))
        .unwrap();
    relaunch(server, command(JARS, ""));
}

fn configure_new(members: &Members, member: usize, settings: &str) {
    let renumber = |(id, line): (usize, &String)| {
        line.replacen(&format!("server.{}", id + 1), &format!("server.{id}"), 1)
    };
    let lines = Vec::from_iter(members.lines.iter().enumerate().map(renumber)).join("\n");
    let data = members[member].data().join("zkd");
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("myid"), member.to_string()).unwrap();
    let chart = "zke.helmChart=true\nstandaloneEnabled=false\nzke.maxStopDelayMs=0\nzke.logFilter=off";
    members[member].configure(&format!("dataDir={}\n{chart}\n{settings}\n{lines}", data.display())).unwrap();
}

fn swap(members: &mut Members, settings: &str) {
    for member in 0..members.len() {
        configure_new(members, member, settings);
        launch_zkd(&mut members[member], &[SETTING]);
    }
    members.wait_serving().unwrap();
}

fn start_old(members: &mut Members) {
    (0..members.len()).for_each(|member| launch_old(members, member, ["data"; 2]));
    members.wait_serving().unwrap();
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn replaced_volumes_get_their_myid_and_zookeeper_its_list_of_servers() {
    let _turn = turn();
    let mut members = Members::configure(3, "");
    start_old(&mut members);
    let lists = listed(&members).unwrap();
    swap(&mut members, "");
    assert!(members.iter().all(|server| server.log().contains("added the fence")), "at every log level");
    create(&members[0], "/kept");
    for replaced in [2..3, 0..3] {
        for member in replaced.clone() {
            members[member].kill().unwrap();
            members[member].lose_disk(member).unwrap();
            configure_new(&members, member, "");
            members[member].start().unwrap();
            let has_vote = || members[member].mode().is_some_and(|mode| mode != "observer");
            zke_kit::wait::wait_until("the new volume votes", zke_kit::server::SERVE_LIMIT, has_vote)
                .unwrap();
        }
        if replaced.len() == 3 {
            hand_back(&members[0], "--yes").failed("MemberRefused", "set zke.minServerId");
            swap(&mut members, "zke.minServerId=1");
        }
        hand_back(&members[0], "--yes").succeeded_without_artifact();
        start_old(&mut members);
        assert!(members.iter().all(|server| has(server, "/kept")));
        assert_eq!(listed(&members).unwrap(), lists);
        swap(&mut members, "");
    }
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn an_unused_zookeeper_is_swapped_but_no_empty_tree_begins_beside_other_files() {
    let _turn = turn();
    for folders in [["data", "log"], ["own/store"; 2], ["data"; 2]] {
        let mut members = Members::configure(1, "");
        fs::create_dir(members[0].data().join("own")).unwrap();
        launch_old(&mut members, 0, folders);
        members.wait_serving().unwrap();
        if folders != ["data"; 2] {
            create(&members[0], "/kept");
            configure_new(&members, 0, "");
            expect_refusal(&mut members[0], &[SETTING], &format!("{} has files of ZooKeeper", folders[1]));
            let volume = members[0].data();
            fs::create_dir_all(volume.join("data/version-2")).unwrap();
            for file in fs::read_dir(volume.join(folders[1]).join("version-2")).unwrap().map(Result::unwrap) {
                fs::rename(file.path(), volume.join("data/version-2").join(file.file_name())).unwrap();
            }
            swap(&mut members, "");
            assert!(has(&members[0], "/kept"));
            continue;
        }
        swap(&mut members, "");
        create(&members[0], "/kept");
        fs::remove_file(members[0].data().join("data/myid")).unwrap();
        hand_back(&members[0], "--yes").succeeded_without_artifact();
        start_old(&mut members);
        swap(&mut members, "");
        assert!(has(&members[0], "/kept"));
    }
}

#[test]
#[ignore = "needs Apache ZooKeeper: cargo xtask migration"]
fn a_single_server_that_is_not_standalone_is_swapped_twice() {
    let _turn = turn();
    let mut members = Members::configure(1, "");
    let line = members.lines[0].clone();
    members[0]
        .edit(|text| format!("{text}standaloneEnabled=false\ninitLimit=10\nsyncLimit=5\n{line}\n"))
        .unwrap();
    for path in ["/first", "/second"] {
        // The second start writes a snapshot that lists the server.
        for _ in 0..2 {
            relaunch(&mut members[0], command(JARS, ""));
            members.wait_serving().unwrap();
        }
        create(&members[0], path);
        launch_zkd(&mut members[0], &[SETTING]);
        members.wait_serving().unwrap();
        assert!(has(&members[0], "/first"));
        hand_back(&members[0], "--yes").succeeded_without_artifact();
    }
}
