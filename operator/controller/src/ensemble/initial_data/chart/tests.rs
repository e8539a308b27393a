//! The rules for the results of the Jobs. `reconcile/tests/restores/chart.rs` runs whole rounds.

use jiff::Timestamp;
use serde_json::json;
use zke_api::{FromChart, Quantity, ServerClaim};
use zke_plan::{JobState, Rigour};

use super::results::{Checks, Progress};
use super::{names_of, possible_claims};
use crate::job::finding::Finding;

/// Reads the Job of each of three voters: the last index of its log, or a word for another state.
fn jobs(words: &str) -> Vec<Progress> {
    let voters = [["0000000000000001", "0000000000000002", "0000000000000003"]];
    let report = |report| Progress::Passed(serde_json::from_value(report).unwrap());
    let job = |(position, word): (usize, &str)| match word {
        "absent" => Progress::Absent,
        "pending" | "late" => Progress::Pending { is_late: word == "late", problem: None },
        "corrupt" | "fatal" => Progress::Failed { is_fatal: word == "fatal", problem: word.to_owned() },
        "blank" | "sealed" => report(json!({"result": "Succeeded"})),
        index => report(json!({"result": "Succeeded", "volumeBytesMin": 900 << 20, "memberData": {
            "ensembleId": "0a", "term": 2, "index": index.parse::<u64>().unwrap(),
            "memberId": voters[0][position], "voterSets": voters,
        }})),
    };
    words.split(' ').enumerate().map(job).collect()
}

fn checks(words: &str) -> Checks {
    Checks(possible_claims("zk", &FromChart::default()).into_values().zip(jobs(words)).collect())
}

fn newest(words: &str, rigour: Rigour<'_>, size: &str) -> String {
    match checks(words).newest(rigour, &Quantity(size.to_owned())) {
        Ok((server, _)) => server.claim_name.clone(),
        Err((state, message)) => format!("{state:?} {}", message.unwrap_or_default()),
    }
}

#[test]
fn every_claim_must_pass_before_the_stop_and_a_majority_after_it() {
    for (words, before, after) in [
        ("7 9 8", "data-zk-1", "data-zk-1"),
        ("7 blank 8", "data-zk-2", "data-zk-2"),
        ("9 8 pending", "Running", "Running"),
        ("9 8 late", "Running", "data-zk-0"),
        ("9 8 corrupt", "Failed claim data-zk-2, corrupt", "data-zk-0"),
        ("9 8 fatal", "Failed claim data-zk-2, fatal", "Failed claim data-zk-2, fatal"),
        ("late 9 8", "Running", "data-zk-1"),
        ("9 late corrupt", "Running", "Running"),
        ("9 blank late", "Running", "Running"),
        ("9 8 absent", "Absent", "Absent"),
        ("9 blank blank", "Failed the claims with data, data-zk-0", "Failed the claims with data, data-zk-0"),
    ] {
        for (rigour, expected) in [(Rigour::All, before), (Rigour::Majority(Some("0a")), after)] {
            let found = newest(words, rigour, "1Gi");
            assert!(found.starts_with(expected), "{words}, {rigour:?}: {found}");
        }
    }
}

#[test]
fn no_majority_ignores_a_conflict_while_its_job_is_tried_again() {
    let job = json!({"metadata": {"name": "check", "creationTimestamp": "1970-01-01T00:00:00Z"}});
    let job = serde_json::from_value(job).unwrap();
    for (reason, expected) in [("InvalidRequest", Err(JobState::Running)), ("Corrupt", Ok("data-zk-0"))] {
        let report = json!({"result": "Failed", "reason": reason}).to_string();
        let container = json!({"name": "zkd", "state": {"terminated": {"exitCode": 1, "message": report}}});
        let pods = [serde_json::from_value(json!({"status": {"containerStatuses": [container]}})).unwrap()];
        let mut checks = checks("9 8 absent");
        checks.0[2].1 = Progress::of(&job, &pods, Finding::at_once(&job, &pods), Timestamp::now()).unwrap();
        let newest = checks.newest(Rigour::Majority(None), &Quantity("1Gi".to_owned()));
        assert_eq!(
            newest.map(|(server, _)| server.claim_name.as_str()).map_err(|(state, _)| state),
            expected
        );
    }
}

#[test]
fn the_move_waits_while_only_a_member_that_does_not_serve_has_the_newest_log() {
    for (words, serving, waits) in
        [("9 7 8", "12", true), ("9 7 8", "012", false), ("8 7 8", "12", false), ("9 7 8", "", false)]
    {
        let ahead = checks(words).ahead_of_serving(|it| serving.chars().any(|n| it.claim_name.ends_with(n)));
        let named =
            ahead.and_then(|(_, problem)| problem).map(|problem| problem.contains("claim data-zk-0 "));
        assert_eq!(named, waits.then_some(true), "{words}, {serving}");
    }
}

#[test]
fn a_tree_that_does_not_fit_a_new_claim_names_a_size_that_it_fits() {
    let said = newest("7 9 8", Rigour::All, "950Mi");
    assert!(said.contains("set ensemble.spec.storage.size to 1000Mi"), "{said}");
    assert_eq!(newest("7 9 8", Rigour::All, "1000Mi"), "data-zk-1");
}

#[test]
fn the_seal_is_complete_when_no_quorum_of_the_chart_can_start() {
    for (checked, seals, expected) in [
        ("7 9 8", "sealed sealed sealed", JobState::Succeeded),
        ("7 9 8", "sealed sealed pending", JobState::Running),
        ("7 9 8", "sealed sealed late", JobState::Succeeded),
        ("7 9 8", "sealed sealed corrupt", JobState::Succeeded),
        ("7 9 8", "sealed sealed fatal", JobState::Failed),
        ("7 9 8", "sealed corrupt corrupt", JobState::Failed),
        ("7 9 8", "sealed sealed absent", JobState::Absent),
        ("7 9 late", "sealed sealed pending", JobState::Succeeded),
        ("7 9 blank", "sealed late sealed", JobState::Running),
    ] {
        assert_eq!(checks(checked).sealed(&jobs(seals), Some("0a")).0, expected, "{checked}: {seals}");
    }
}

#[test]
fn the_claims_have_the_names_of_the_chart() {
    let last = |spec| {
        let all = possible_claims("zk", &serde_json::from_value(spec).unwrap());
        all.values()
            .next_back()
            .map(|server: &ServerClaim| Vec::from_iter(names_of(server)).join(" "))
            .unwrap()
    };
    assert_eq!(last(json!({})), "data-zk-6");
    assert_eq!(last(json!({"separateLog": true})), "data-zk-6 data-log-zk-6");
    assert_eq!(last(json!({"existingClaim": "a", "separateLog": true})), "a data-log-zk-0");
    assert_eq!(last(json!({"existingLogClaim": "b", "separateLog": true})), "data-zk-0 b");
}
