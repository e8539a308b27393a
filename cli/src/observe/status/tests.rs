//! Compares the example outputs in `docs/reference/cli.md` with the real output in the same situations.

use serde_json::{Value, from_value, json};
use zke_kit::document::{blocks, section};

use super::*;

const EARLIER: &str = "2026-01-01T02:59:18Z";

type Answers = Vec<(String, Result<Summary>)>;

/// Returns the answers of three members. The first is the leader, and the last lags by `lag` entries.
fn members(lag: u64) -> Answers {
    let peer = |(ordinal, lag_entries)| {
        let progress = Some(Progress { lag_entries, in_sync: lag_entries == 0, silent: false });
        Peer { name: format!("zk-{ordinal}"), votes: true, progress }
    };
    let peers = [(0, 0), (1, 0), (2, lag)].map(peer);
    let member = |((role, connections), peer): ((&str, u64), &Peer)| {
        let summary = json!({
            "name": peer.name, "role": role, "serving": true, "version": "0.7.0", "uptimeMs": 300_000_000, "nodes": 5210,
            "dataBytes": 1_300_000, "sessions": 36, "zxid": 0x2_0001_f3a0_i64, "connections": connections, "peers": peers,
        });
        (peer.name.clone(), Ok(from_value(summary).unwrap()))
    };
    [("leader", 12), ("follower", 13), ("follower", 11)].into_iter().zip(&peers).map(member).collect()
}

fn reported(waiting: Option<&str>) -> Value {
    let members =
        ["zk-0", "zk-1", "zk-2"].map(|name| json!({"name": name, "role": "Voter", "state": "InSync"}));
    let ready = json!({
        "type": "Ready", "status": waiting.map_or("True", |_| "False"), "reason": "AsSpecified",
        "message": waiting.unwrap_or_default(), "lastTransitionTime": EARLIER,
    });
    json!({"members": members, "conditions": [ready]})
}

fn down() -> Result<Summary> {
    Err(Exit::Unavailable.because("its pod does not run"))
}

fn expect(heading: &str, answers: &Answers, status: Value) {
    let reported = KubernetesStatus { status: &from_value(status).unwrap(), is_current: true };
    let now = "2026-01-01T03:00:00Z".parse().unwrap();
    let text = compose(Some("kafka/zk".to_owned()), answers, Some(reported), now).text();
    let shown = blocks(section(include_str!("../../../../docs/reference/cli.md"), heading).unwrap(), "text");
    assert!(shown[0] == text.trim_end(), "{heading} must show:\n{text}");
}

#[test]
fn healthy() {
    expect("### Healthy", &members(0), reported(None));
}

#[test]
fn a_swap_or_a_hand_back_is_not_reported_as_a_lost_quorum() {
    let at = |stage| Ok(Summary { nodes: 5, swap: Some(stage), ..Summary::default() });
    let text =
        |answers: [_; 2]| compose(None, &answers.map(|it| (String::new(), it)), None, Timestamp::MIN).text();
    let waiting = text([down(), at(SwapStage::Waiting)]);
    assert!(waiting.contains("is in a swap") && !waiting.contains("znodes"), "{waiting}");
    assert!(text([down(), at(SwapStage::HandedBack)]).contains("1 of 2 members have finished"));
    assert!(text([SwapStage::HandedBack; 2].map(at)).contains("has handed its data back"));
}

#[test]
fn a_pause_is_not_reported_as_a_lost_quorum() {
    let answers = [(String::new(), Ok(Summary { nodes: 5, paused: true, ..Summary::default() }))];
    assert!(compose(None, &answers, None, Timestamp::MIN).text().contains("is paused for a restore"));
}

#[test]
fn a_member_lags() {
    expect("### A member lags", &members(4_812), reported(None));
}

#[test]
fn a_member_that_does_not_answer_the_leader_has_no_lag() {
    for asked in [1, 3] {
        let mut answers = members(4_812);
        answers.truncate(asked);
        answers[0].1.as_mut().unwrap().peers[2].progress.as_mut().unwrap().silent = true;
        let members = compose(None, &answers, None, Timestamp::MIN).members;
        assert_eq!(members.iter().map(|row| row.lag).collect::<Vec<_>>(), [Some(0), Some(0), None]);
    }
}

#[test]
fn during_an_update() {
    let (mut answers, mut status) =
        (members(0), reported(Some("waiting for member 2 to be back, in sync and ready")));
    answers[2].1 = down();
    status["operation"] = json!({
        "type": "Update", "replicas": 3, "specGeneration": 2, "startedAt": EARLIER, "deadline": EARLIER,
        "removal": {"pod": "zk-2", "podUID": "", "memberID": "", "logIndex": 1},
    });
    expect("### During an update", &answers, status);
}

#[test]
fn without_a_quorum() {
    let mut answers = members(0);
    (answers[0].1, answers[2].1) = (down(), down());
    let left = answers[1].1.as_mut().unwrap();
    (left.serving, left.connections, left.peers) = (false, 0, Vec::new());
    left.problem = Some("no leader answered within the serving lease: quorum may be lost".to_owned());
    expect("### Without a quorum", &answers, reported(Some("waiting for the members to elect a leader")));
}

#[test]
fn a_restore_in_place_is_not_reported_as_a_lost_quorum() {
    let (mut answers, mut status) = (members(0), reported(Some("waiting for the safety backup")));
    answers.iter_mut().for_each(|(_, answer)| answer.as_mut().unwrap().serving = false);
    status["operation"] = json!({"type": "PrepareRestore", "replicas": 3, "specGeneration": 2, "startedAt": EARLIER, "deadline": EARLIER});
    let reported = KubernetesStatus { status: &from_value(status).unwrap(), is_current: true };
    let text = compose(None, &answers, Some(reported), Timestamp::UNIX_EPOCH).text();
    assert!(text.contains("is being restored: 0 of 3"), "{text}");
}

fn outside_kubernetes(answers: &[(String, Result<Summary>)]) -> String {
    compose(None, answers, None, Timestamp::UNIX_EPOCH).text()
}

#[test]
fn a_lagging_member_is_detected_from_the_report_of_the_leader_alone() {
    assert!(outside_kubernetes(&members(0)[..1]).contains("is healthy"));
    assert!(outside_kubernetes(&members(4_812)[..1]).contains("is degraded"));
}

#[test]
fn a_warning_of_a_member_is_shown_but_does_not_degrade_the_ensemble() {
    let mut answers = members(0);
    answers[1].1.as_mut().unwrap().warning = Some("little memory".to_owned());
    let text = outside_kubernetes(&answers);
    assert!(text.contains("is healthy") && text.contains("zk-1: little memory"), "{text}");
}

#[test]
fn the_lag_of_a_member_does_not_hide_its_slow_disk() {
    let mut answers = members(4_812);
    answers[2].1.as_mut().unwrap().warning = Some("the disk is slow".to_owned());
    let text = outside_kubernetes(&answers);
    assert!(text.contains("zk-2: it is behind") && text.contains("zk-2: the disk is slow"), "{text}");
}

#[test]
fn servers_of_different_ensembles_are_not_healthy() {
    let (mut zkd, mut zookeeper) = (members(0), members(0));
    for ((_, answer), id) in zkd.iter_mut().zip(["a", "a", "b"]) {
        answer.as_mut().unwrap().ensemble_id = Some(id.to_owned());
    }
    let alone = zookeeper[2].1.as_mut().unwrap();
    (alone.role, alone.zxid) = ("standalone".to_owned(), 1);
    for text in [outside_kubernetes(&zkd), outside_kubernetes(&zookeeper)] {
        assert!(text.contains("is degraded") && text.contains("zk-2: it is not in the same"), "{text}");
    }
}

#[test]
fn a_refused_secret_and_the_placement_are_reported_although_the_ensemble_is_ready() {
    let conditions = [
        (condition::READY, "True"),
        (condition::ACCESS_READY, "False"),
        (condition::MAJORITY_COLOCATED, "True"),
    ];
    let conditions = conditions.map(|(type_, status)| {
        let since = Timestamp::UNIX_EPOCH.to_string();
        serde_json::json!({"type": type_, "status": status, "reason": "R", "message": type_, "lastTransitionTime": since})
    });
    let status = from_value(serde_json::json!({"conditions": conditions})).unwrap();
    let shown = operator(KubernetesStatus { status: &status, is_current: true }, Timestamp::UNIX_EPOCH);
    assert_eq!(shown.warnings, [condition::ACCESS_READY, condition::MAJORITY_COLOCATED]);
}

#[test]
fn the_recovery_point_is_shown_and_failing_backups_are_something_to_do() {
    let denied = "ZkBackupSchedule nightly does not archive the log: AccessDenied";
    for (mut point, sentence, is_idle) in [
        (json!({"state": "Known", "time": EARLIER}), "a rebuild would lose the last 42s", true),
        (
            json!({"state": "Known", "time": EARLIER, "reason": "ArchiveComplete"}),
            "all writes up to the hibernation",
            true,
        ),
        (json!({"state": "Unknown"}), "unknown: the cause", true),
        (json!({"state": "Failing", "warnings": [denied]}), "a rebuild would fail: the cause", false),
    ] {
        let mut status = reported(None);
        (point["message"], point["observedTime"]) = (json!("the cause"), json!(EARLIER));
        status["recoveryPoint"] = point;
        let reported = KubernetesStatus { status: &from_value(status).unwrap(), is_current: true };
        let overview = compose(None, &members(0), Some(reported), "2026-01-01T03:00:00Z".parse().unwrap());
        let text = overview.text();
        assert!(text.contains(sentence) && matches!(overview.health, Health::Healthy), "{text}");
        assert_eq!([text.contains("nothing to do"), !text.contains(denied)], [is_idle; 2], "{text}");
    }
}
