//! The report on a command of `zkd`: a sentence for people, and JSON for `zke` and the operator.
//!
//! The three programs may have different versions. So a reader tolerates missing and unknown fields, and unknown reasons.

mod artifact;
mod protection;
mod reason;
mod subtree;
mod survey;

use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::artifact::{Artifact, Replayed};
pub use self::protection::Protection;
pub use self::reason::Reason;
pub use self::subtree::Subtree;
pub use self::survey::{Period, Prospect, Rebuild, Survey};

/// The advice after each restore of the whole tree and each recovery.
pub const RESTART_ADVICE: &str = "Restart all applications that have used the earlier data: the versions of znodes can be lower \
    now, and a running application may ignore them";

/// Maximum size of a report. Kubernetes truncates a container's termination message at 4096 bytes.
const BYTES_MAX: usize = 4_000;

/// A command's outcome.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub result: Verdict,
    /// The name of a [`Reason`]. It is text, so that one of a newer version is passed on.
    #[serde(default)]
    pub reason: String,
    /// One sentence for a person.
    #[serde(default)]
    pub message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub artifact: Option<Artifact>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zookeeper: Option<ZooKeeper>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<Latest>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
    /// The smallest free space with which a member accepts the archive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_bytes_min: Option<u64>,
    /// The memory of the tree. It is an estimate unless the tree was loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// The shortest timeout among the sessions of a running member's ensemble.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortest_session_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loaded: Option<Loaded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subtree: Option<Subtree>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survey: Option<Box<Survey>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_data: Option<MemberData>,
    /// The protection in the spec that a verified archive has recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<Protection>,
    /// A doubt about the settings that did not stop the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Succeeded,
    #[default]
    Failed,
}

/// The position of an Apache ZooKeeper server, from its files. Of several servers, the most advanced has the newest data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZooKeeper {
    pub epoch: i64,
    pub zxid: String,
    pub accepted_epoch: i64,
    /// Whether zkd has replaced this server in place, so that its files lack every write since then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
}

/// The data on the volume of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberData {
    pub ensemble_id: String,
    /// Whether the next start recovers from this data.
    pub is_prepared: bool,
    /// Whether the volume records that a leader has another history.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub history_conflict: bool,
    /// The term and the index of the last log entry.
    pub term: u64,
    pub index: u64,
    /// The id of the member, and the sets of voters at the end of its log. Only `zkd verify --chart` reports them.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub member_id: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub voter_sets: Vec<Vec<String>>,
}

/// The result of the search for the latest backup. The artifact of the report is that backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Latest {
    pub found: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_ms: Option<i64>,
    /// The time up to which the archived log may have later writes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_until_ms: Option<i64>,
}

/// The moment that a replay has reached.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Replay {
    /// The archive with the tree. A verification stores none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    pub zxid: String,
    pub time_ms: Option<i64>,
    /// The number of entries that a verification has applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entries: Option<u64>,
}

/// The result of loading the tree of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Loaded {
    pub nodes: u64,
    pub seconds: f64,
}

impl Report {
    pub fn new(reason: Reason, message: String) -> Report {
        let result = if reason == Reason::Succeeded { Verdict::Succeeded } else { Verdict::Failed };
        Report { result, reason: reason.to_string(), message, ..Report::default() }
    }

    pub fn succeeded(message: String) -> Report {
        Report::new(Reason::Succeeded, message)
    }

    /// Returns `None` if the text is not a report, such as the last lines of a log.
    pub fn parse(text: &str) -> Option<Report> {
        serde_json::from_str(text).ok()
    }

    pub fn has_succeeded(&self) -> bool {
        self.result == Verdict::Succeeded
    }

    /// Returns at most 4,000 bytes: first the paths and the message are shortened, then the details of the archive are left out.
    pub fn to_json(&self) -> String {
        let mut report = self.clone();
        loop {
            let text = json!(report).to_string();
            if text.len() <= BYTES_MAX {
                return text;
            }
            if report.subtree.as_mut().and_then(Subtree::pop_path).is_some()
                || report.survey.as_deref_mut().is_some_and(Survey::shorten)
                || report.warning.take().is_some()
            {
                continue;
            }
            if report.message.len() > 100 {
                let half = report.message.floor_char_boundary(report.message.len() / 2);
                report.message.truncate(half);
            } else {
                report.artifact = None;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn artifact(path: &str) -> Value {
        json!({
            "path": path, "sizeBytes": 7, "sha256": "ff".repeat(32), "formatVersion": 1, "index": 918_200, "term": 12,
            "zxid": "0xc000e02b8", "ensembleID": "e5".repeat(16), "memberID": "00000000000000ab", "serverVersion": "0.1.0",
        })
    }

    #[test]
    fn released_reports_are_read_and_written_unchanged() {
        let subtree = json!({
            "created": 1, "overwritten": 2, "skipped": 3, "alreadyDone": false, "dryRun": true, "paths": ["/a"],
            "differing": 0, "differingPaths": [],
        });
        let survey = json!({
            "unmanaged": 1, "unmanagedBytes": 7, "newestUnmanaged": ["e5/n.zks"], "ofOtherEnsembles": 0, "unreadable": 0,
            "earlier": 0, "newestEarlier": null,
        });
        for (field, value) in [
            ("artifact", artifact("e5/n.zks")),
            ("zookeeper", json!({"epoch": 5, "zxid": "0x500000010", "acceptedEpoch": 6})),
            ("latest", json!({"found": false})),
            ("latest", json!({"found": true, "createdMs": 5})),
            ("replay", json!({"url": "s3://b/e5/n.zks", "zxid": "0x1", "timeMs": null})),
            ("replay", json!({"zxid": "0x1", "timeMs": 5, "entries": 9})),
            ("loaded", json!({"nodes": 3, "seconds": 0.5})),
            ("volumeBytesMin", json!(64)),
            ("subtree", subtree),
            ("survey", survey),
            ("reason", json!("OfTomorrow")),
        ] {
            let mut released = json!({"result": "Succeeded", "reason": "Succeeded", "message": "done"});
            released[field] = value;
            assert_eq!(Report::parse(&released.to_string()).unwrap().to_json(), released.to_string());
        }
        let failed = json!({"result": "Failed", "reason": "NoSpace", "message": "full"});
        assert_eq!(Report::new(Reason::NoSpace, "full".to_owned()).to_json(), failed.to_string());
        assert_eq!(Report::parse(r#"{"level": "ERROR", "message": "a line of a log"}"#), None);
    }

    #[test]
    fn no_report_is_too_long() {
        for (message, path) in
            [("é\"\n".repeat(5_000), "p".to_owned()), (String::new(), "\u{1}".repeat(5_000))]
        {
            let report = Report {
                artifact: serde_json::from_value(artifact(&path)).unwrap(),
                subtree: Some(Subtree { paths: vec![path.clone(); 3], ..Subtree::default() }),
                ..Report::new(Reason::Corrupt, message)
            };
            let text = report.to_json();
            assert!(text.len() <= BYTES_MAX, "{}", text.len());
            assert_eq!(Report::parse(&text).unwrap().reason, "Corrupt");
        }
    }
}
