//! Decides whether an ensemble of the chart may be recovered, and whose data it keeps. Pure.
//!
//! A recovery discards data, so it needs evidence that no member serves. A failed query is no such evidence.

use anyhow::Result;
use serde_json::Value;
use zke_plan::{History, LogRank, newest_first};
use zke_report::MemberData;

use crate::exit::Exit;
use crate::reach::unmanaged::{items, named};

/// What is known about the process of a member.
pub struct Sighting {
    pub member: String,
    /// Its pod, or null.
    pub pod: Value,
    /// Whether it serves clients, or why it could not be asked.
    pub serves: Result<bool, (Exit, String)>,
}

/// A volume with the data of a member.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub ordinal: u64,
    pub member: String,
    pub data: MemberData,
}

/// Fails unless each member has answered that it does not serve, or does not run. The code [`Exit::Unavailable`] means
/// that a later attempt may succeed.
pub fn expect_no_service(members: &[Sighting]) -> Result<()> {
    if members.iter().any(|one| one.serves == Ok(true)) {
        return Err(Exit::Conflict
            .because("nothing was changed: the ensemble serves again, so no recovery is needed"));
    }
    if members.iter().all(|one| is_ready(&one.pod)) {
        return Err(Exit::Conflict
            .because("nothing was changed: all pods are ready, so no recovery is needed. See zke status"));
    }
    let running = members.iter().filter(|one| may_run(&one.pod));
    let silent = running.filter_map(|one| Some((&one.member, one.serves.as_ref().err()?)));
    let Some((member, (exit, why))) = silent.min_by_key(|(_, (exit, _))| *exit != Exit::Denied) else {
        return Ok(());
    };
    let exit = if *exit == Exit::Denied { Exit::Denied } else { Exit::Unavailable };
    Err(exit.because(format!(
        "nothing was changed, because {member} runs and may still serve, but cannot be asked: {why}. Repeat the command when \
         zke status reaches it. If its node will not return, run `kubectl delete pod {member} --force` first"
    )))
}

fn is_ready(pod: &Value) -> bool {
    items(&pod["status"]["conditions"]).any(|one| one["type"] == "Ready" && one["status"] == "True")
}

/// On a node that does not answer, a pod keeps its last status.
fn may_run(pod: &Value) -> bool {
    match &named(&pod["status"]["containerStatuses"], "zkd")["state"] {
        // During a swap, the pod may still run ZooKeeper.
        Value::Null => pod["status"]["phase"] == "Running" || pod["status"]["phase"] == "Unknown",
        state => state.get("running").is_some(),
    }
}

/// Sorts the candidates so that the survivor is first, and returns it. A volume that an interrupted command has prepared
/// ranks first, because the others may be emptied already.
pub fn survivor(candidates: &mut [Candidate], voters: u64) -> Result<&Candidate> {
    candidates.sort_by_key(|one| one.ordinal);
    let ranked = newest_first(candidates.iter().cloned(), |one| rank(&one.data));
    candidates.clone_from_slice(&ranked);
    candidates.sort_by_key(|one| !one.data.is_prepared);
    let Some(best @ Candidate { member, data, .. }) = candidates.first() else {
        return Err(Exit::Unavailable.because("no volume has the data of a member: use zke restore"));
    };
    if let Some(other) =
        candidates.iter().find(|other| !data.is_prepared && other.data.ensemble_id != data.ensemble_id)
    {
        return Err(Exit::Conflict.because(format!(
            "{member} and {} have the data of different ensembles: delete the claim that you do not need",
            other.member
        )));
    }
    if best.ordinal >= voters {
        return Err(Exit::Conflict.because(format!(
            "{member} has the newest data, but is no voter now: set replicaCount and ensemble.voters back"
        )));
    }
    Ok(best)
}

/// Like [`survivor`], for the volumes of the stopped members. A member may have received more entries since `earlier`
/// was chosen, but the newest data must not have disappeared.
pub fn survivor_after_stop<'a>(
    candidates: &'a mut [Candidate],
    voters: u64,
    earlier: &Candidate,
) -> Result<&'a Candidate> {
    let best = survivor(candidates, voters)?;
    let progress = |data: &MemberData| (data.is_prepared, rank(data));
    if best.data.ensemble_id != earlier.data.ensemble_id || progress(&best.data) < progress(&earlier.data) {
        return Err(Exit::Conflict.because(format!(
            "after the stop, no volume has the data that {} had before: compare the volumes again with zke recover --dry-run",
            earlier.member
        )));
    }
    Ok(best)
}

fn rank(data: &MemberData) -> LogRank {
    LogRank { history: History::of(data.history_conflict), term: data.term, index: data.index }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Reads `POD:ANSWER`.
    fn sighting((ordinal, text): (usize, &str)) -> Sighting {
        let (pod, answer) = text.split_once(':').unwrap();
        let status = |name: &str, state: &str, ready: &str| {
            let containers =
                json!([{"name": "sidecar", "state": {"running": {}}}, {"name": name, "state": {state: {}}}]);
            json!({"status": {"phase": "Running", "containerStatuses": containers, "conditions": [{"type": "Ready", "status": ready}]}})
        };
        let pod = match pod {
            "ready" => status("zkd", "running", "True"),
            "running" => status("zkd", "running", "False"),
            "crashed" => status("zkd", "waiting", "False"),
            "zookeeper" => status("zookeeper", "running", "True"),
            "pending" => json!({"status": {"phase": "Pending"}}),
            _ => Value::Null,
        };
        let serves = match answer {
            "serves" | "waits" => Ok(answer == "serves"),
            "denied" => Err((Exit::Denied, answer.to_owned())),
            "timeout" => Err((Exit::Unavailable, answer.to_owned())),
            _ => Err((Exit::Failed, answer.to_owned())),
        };
        Sighting { member: format!("zk-{ordinal}"), pod, serves }
    }

    /// Reads `ENSEMBLE/TERM/INDEX` for each ordinal, with `!` if it is prepared and `?` if its history conflicts, or `-` for
    /// a volume without data.
    fn candidates(volumes: &str) -> Vec<Candidate> {
        let candidate = |(ordinal, text): (u64, &str)| {
            let [ensemble, term, index] = *Vec::from_iter(text.trim_end_matches(['!', '?']).split('/'))
            else {
                return None;
            };
            let (term, index) = (term.parse().unwrap(), index.parse().unwrap());
            let data = MemberData {
                ensemble_id: ensemble.to_owned(),
                is_prepared: text.ends_with('!'),
                history_conflict: text.ends_with('?'),
                term,
                index,
                ..MemberData::default()
            };
            Some(Candidate { ordinal, member: format!("zk-{ordinal}"), data })
        };
        (0..).zip(volumes.split(' ')).filter_map(candidate).collect()
    }

    fn expect(case: &str, outcome: Result<&Candidate>, expected: Result<u64, (Exit, &str)>) {
        match (outcome, expected) {
            (Ok(survivor), Ok(ordinal)) => assert_eq!(survivor.ordinal, ordinal, "{case}"),
            (Err(error), Err((exit, text))) => {
                assert!(Exit::of(&error) == exit && error.to_string().contains(text), "{case}: {error}");
            }
            (outcome, _) => panic!("{case}: {outcome:?}"),
        }
    }

    #[test]
    fn a_recovery_needs_an_answer_from_each_running_member() {
        for (members, refusal) in [
            ("running:waits running:waits running:waits", None),
            ("running:waits pending:timeout absent:timeout", None),
            ("crashed:timeout crashed:broken running:waits", None),
            ("absent:timeout absent:timeout absent:timeout", None),
            ("ready:timeout ready:timeout pending:timeout", Some((Exit::Unavailable, "zk-0 runs"))),
            ("running:waits running:broken absent:timeout", Some((Exit::Unavailable, "zk-1 runs"))),
            ("running:waits zookeeper:timeout absent:timeout", Some((Exit::Unavailable, "zk-1 runs"))),
            ("running:timeout running:denied absent:timeout", Some((Exit::Denied, "zk-1 runs"))),
            ("running:timeout running:serves absent:timeout", Some((Exit::Conflict, "serves again"))),
            ("ready:denied ready:denied ready:denied", Some((Exit::Conflict, "all pods are ready"))),
        ] {
            let error =
                expect_no_service(&Vec::from_iter(members.split(' ').enumerate().map(sighting))).err();
            assert_eq!(error.as_ref().map(Exit::of), refusal.map(|(exit, _)| exit), "{members}: {error:?}");
            assert!(
                error.zip(refusal).is_none_or(|(error, (_, text))| error.to_string().contains(text)),
                "{members}"
            );
        }
    }

    #[test]
    fn the_newest_log_of_one_ensemble_survives() {
        for (volumes, expected) in [
            ("a/2/5 a/2/9 -", Ok(1)),
            ("a/2/9 - a/3/4", Ok(2)),
            ("- a/2/9 a/2/9 a/2/9", Ok(1)),
            ("a/2/9 b/1/1! a/2/9", Ok(1)),
            ("a/2/5 a/2/9 a/7/70?", Ok(1)),
            ("- a/2/9? a/7/70?", Ok(2)),
            ("- - -", Err((Exit::Unavailable, "use zke restore"))),
            ("a/2/9 b/1/1 -", Err((Exit::Conflict, "different ensembles"))),
            ("a/2/8 - - a/2/9", Err((Exit::Conflict, "no voter"))),
        ] {
            expect(volumes, survivor(&mut candidates(volumes), 3), expected);
        }
    }

    #[test]
    fn the_volumes_are_ranked_again_after_the_stop() {
        let earlier = candidates("a/2/9").remove(0);
        for (volumes, expected) in [
            ("a/2/9 a/2/5", Ok(0)),
            ("a/2/9 a/2/12", Ok(1)),
            ("a/2/9 - a/3/8", Ok(2)),
            ("a/2/9 a/7/70?", Ok(0)),
            ("- a/7/70?", Err((Exit::Conflict, "that zk-0 had before"))),
            ("- a/2/5", Err((Exit::Conflict, "that zk-0 had before"))),
            ("- b/7/70", Err((Exit::Conflict, "that zk-0 had before"))),
            ("a/2/9 b/1/1", Err((Exit::Conflict, "different ensembles"))),
        ] {
            expect(volumes, survivor_after_stop(&mut candidates(volumes), 3, &earlier), expected);
        }
    }
}
