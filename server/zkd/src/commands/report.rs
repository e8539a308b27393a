//! The report on a command's outcome: a sentence for people, and JSON for the operator.

use std::io;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
pub use zke_backups::Artifact;
use zke_backups::ErrorKind;
use zke_storage::StorageError;
use zke_wire::Zxid;
use zke_zookeeper_files::Position;

use super::subtree::summary::SubtreeSummary;
use super::survey::Findings;

/// Maximum size of a report. Kubernetes truncates a container's termination message at 4096 bytes.
const REPORT_BYTES_MAX: usize = 4_000;

/// The outcome in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    Succeeded,
    /// The volume or its quota is full.
    NoSpace,
    /// The archive's own checksums do not match, or it is truncated or too long.
    Corrupt,
    /// The archive is intact, but not the expected one.
    ChecksumMismatch,
    /// A newer version of zkd wrote the data.
    NewerFormat,
    /// A listing does not show which backup is the latest.
    LatestUnclear,
    /// The archived log does not lead to the requested moment.
    NotCovered,
    /// A replayed tree differs from the one that the ensemble had.
    DigestMismatch,
    /// The tree does not fit into the memory of a member.
    MemoryTooSmall,
    NotFound,
    /// The keys of the object store are missing or wrong.
    AccessDenied,
    BucketNotFound,
    /// The object store does not answer, or its certificate is not trusted.
    StoreUnreachable,
    /// The decryption key is missing or wrong.
    WrongKey,
    /// The member refused the request.
    MemberRefused,
    /// The member belongs to another ensemble than the caller expects.
    WrongEnsemble,
    /// The member did not answer in time. Another attempt may succeed.
    MemberSilent,
    /// The destination already contains data.
    DiskNotBlank,
    IoFailed,
    /// Another process uses the same folder.
    InUse,
    /// An argument is missing or invalid.
    InvalidRequest,
    /// The ensemble cannot restore a subtree before its apply level is raised.
    ApplyLevelTooLow,
    /// A hard quota, or the size of the volumes, has stopped the restore of a subtree.
    QuotaExceeded,
    /// The archive has no node with this path.
    PathNotFound,
}

impl From<ErrorKind> for Reason {
    fn from(kind: ErrorKind) -> Reason {
        match kind {
            ErrorKind::InvalidRequest => Reason::InvalidRequest,
            ErrorKind::NotFound => Reason::NotFound,
            ErrorKind::AccessDenied => Reason::AccessDenied,
            ErrorKind::BucketNotFound => Reason::BucketNotFound,
            ErrorKind::StoreUnreachable => Reason::StoreUnreachable,
            ErrorKind::WrongKey => Reason::WrongKey,
            ErrorKind::Corrupt => Reason::Corrupt,
            ErrorKind::ChecksumMismatch => Reason::ChecksumMismatch,
            ErrorKind::NewerFormat => Reason::NewerFormat,
            ErrorKind::LatestUnclear => Reason::LatestUnclear,
            ErrorKind::NotCovered => Reason::NotCovered,
            ErrorKind::DigestMismatch => Reason::DigestMismatch,
            ErrorKind::InUse => Reason::InUse,
            ErrorKind::NoSpace => Reason::NoSpace,
            ErrorKind::IoFailed => Reason::IoFailed,
        }
    }
}

/// A command's outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub reason: Reason,
    /// One sentence for a person.
    pub message: String,
    pub artifact: Option<Artifact>,
    pub zookeeper: Option<ZooKeeper>,
    /// The result of the search for the latest backup.
    pub latest: Option<Value>,
    /// The moment that a replay has reached.
    pub replay: Option<Value>,
    /// The smallest free space with which a member accepts the archive.
    pub volume_bytes_min: Option<u64>,
    /// The memory of the tree. It is an estimate unless the tree was loaded.
    pub memory_bytes: Option<u64>,
    pub loaded: Option<Loaded>,
    pub subtree: Option<SubtreeSummary>,
    pub survey: Option<Box<Findings>>,
    /// A doubt about the settings that did not stop the command.
    pub warning: Option<String>,
}

/// The result of loading the tree of an archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loaded {
    pub nodes: usize,
    pub duration: Duration,
}

/// The position of an Apache ZooKeeper server, from its files. Of several servers, the most advanced has the newest
/// data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ZooKeeper {
    pub position: Position,
    pub accepted_epoch: i64,
}

/// Why a command failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub reason: Reason,
    pub message: String,
    pub artifact: Option<Artifact>,
}

/// The result of a command. The failure is boxed, because it is rare and large.
pub type Outcome<T> = Result<T, Box<Failure>>;

impl Failure {
    pub fn new(reason: Reason, message: impl Into<String>) -> Box<Failure> {
        Box::new(Failure { reason, message: message.into(), artifact: None })
    }

    /// Describes an I/O error. `attempt` completes "cannot …".
    pub fn io(attempt: impl std::fmt::Display, error: &io::Error) -> Box<Failure> {
        zke_backups::Error::io(attempt, error).into()
    }
}

pub(super) fn storage(error: &StorageError) -> Box<Failure> {
    zke_backups::Error::from(error).into()
}

impl From<zke_backups::Error> for Box<Failure> {
    fn from(error: zke_backups::Error) -> Box<Failure> {
        Failure::new(error.kind.into(), error.message)
    }
}

impl From<Failure> for Report {
    fn from(Failure { reason, message, artifact }: Failure) -> Report {
        Report { reason, artifact, ..Report::succeeded(message) }
    }
}

impl ZooKeeper {
    fn to_json(self) -> Value {
        let Position { epoch, zxid } = self.position;
        json!({ "epoch": epoch, "zxid": Zxid(zxid).to_string(), "acceptedEpoch": self.accepted_epoch })
    }
}

impl Report {
    pub fn succeeded(message: String) -> Report {
        Report {
            reason: Reason::Succeeded,
            message,
            artifact: None,
            zookeeper: None,
            latest: None,
            replay: None,
            volume_bytes_min: None,
            memory_bytes: None,
            loaded: None,
            subtree: None,
            survey: None,
            warning: None,
        }
    }

    /// Prints the report to stderr, and writes it to `file` if there is one. Returns false if that failed.
    pub fn print_and_write(&self, file: Option<&Path>) -> bool {
        if let Some(warning) = &self.warning {
            eprintln!("warning: {warning}");
        }
        eprintln!("{:?}: {}", self.reason, self.message);
        let Some(file) = file else { return true };
        match std::fs::write(file, self.to_json()) {
            Ok(()) => true,
            Err(error) => {
                eprintln!("cannot write the report to {}: {error}", file.display());
                false
            }
        }
    }

    /// Returns at most 4,000 bytes: first the paths and the message are shortened, then the details of the archive are left out.
    pub fn to_json(&self) -> String {
        let mut report = self.clone();
        loop {
            let text = report.whole_json().to_string();
            if text.len() <= REPORT_BYTES_MAX {
                return text;
            }
            if report.subtree.as_mut().and_then(SubtreeSummary::pop_path).is_some()
                || report.survey.as_mut().and_then(|survey| survey.pop_path()).is_some()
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

    fn whole_json(&self) -> Value {
        let result = if self.reason == Reason::Succeeded { "Succeeded" } else { "Failed" };
        let mut report =
            json!({ "result": result, "reason": format!("{:?}", self.reason), "message": self.message });
        if let Some(artifact) = &self.artifact {
            report["artifact"] = json!(artifact);
        }
        if let Some(latest) = &self.latest {
            report["latest"] = latest.clone();
        }
        if let Some(replay) = &self.replay {
            report["replay"] = replay.clone();
        }
        if let Some(bytes) = self.volume_bytes_min {
            report["volumeBytesMin"] = bytes.into();
        }
        if let Some(bytes) = self.memory_bytes {
            report["memoryBytes"] = bytes.into();
        }
        if let Some(Loaded { nodes, duration }) = self.loaded {
            report["loaded"] = json!({ "nodes": nodes, "seconds": duration.as_secs_f64() });
        }
        if let Some(subtree) = &self.subtree {
            report["subtree"] = subtree.to_json();
        }
        if let Some(survey) = &self.survey {
            report["survey"] = survey.to_json();
        }
        if let Some(warning) = &self.warning {
            report["warning"] = warning.as_str().into();
        }
        if let Some(zookeeper) = self.zookeeper {
            report["zookeeper"] = zookeeper.to_json();
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use zke_backups::Verified;
    use zke_storage::{ArchiveHeader, LogId};
    use zke_tree::{EnsembleId, MemberId};

    use super::*;

    fn artifact(path: &str) -> Artifact {
        let header = ArchiveHeader {
            ensemble: EnsembleId([0xe5; 16]),
            member: MemberId(0xab),
            last: LogId { term: 12, index: 918_200 },
            zxid: Zxid(0xc_000e_02b8),
            created_ms: 5,
            server_version: "0.1.0".to_owned(),
            spec: None,
        };
        Artifact::from(&Verified { path: path.to_owned(), size_bytes: 7, sha256: "ff".repeat(32), header })
    }

    #[test]
    fn a_report_has_the_json_format_that_the_operator_expects() {
        let report = Report { artifact: Some(artifact("e5/n.zks")), ..Report::succeeded("done".to_owned()) };
        let expected = json!({
            "result": "Succeeded", "reason": "Succeeded", "message": "done",
            "artifact": {
                "path": "e5/n.zks", "sizeBytes": 7, "sha256": "ff".repeat(32), "formatVersion": 1,
                "index": 918_200, "term": 12, "zxid": "0xc000e02b8",
                "ensembleID": "e5".repeat(16), "memberID": "00000000000000ab", "serverVersion": "0.1.0",
            },
        });
        assert_eq!(serde_json::from_str::<Value>(&report.to_json()).expect("JSON"), expected);
        let failed = Report::from(*Failure::new(Reason::NoSpace, "full"));
        let expected = json!({ "result": "Failed", "reason": "NoSpace", "message": "full" });
        assert_eq!(serde_json::from_str::<Value>(&failed.to_json()).expect("JSON"), expected);
        let position = Position { epoch: 5, zxid: 0x5_0000_0010 };
        let read = Report {
            zookeeper: Some(ZooKeeper { position, accepted_epoch: 6 }),
            ..Report::succeeded("done".to_owned())
        };
        let expected = json!({
            "result": "Succeeded", "reason": "Succeeded", "message": "done",
            "zookeeper": { "epoch": 5, "zxid": "0x500000010", "acceptedEpoch": 6 },
        });
        assert_eq!(serde_json::from_str::<Value>(&read.to_json()).expect("JSON"), expected);
    }

    #[test]
    fn no_report_is_too_long() {
        for (message, path) in
            [("é\"\n".repeat(5_000), "p".to_owned()), (String::new(), "\u{1}".repeat(5_000))]
        {
            let report = Report {
                reason: Reason::Corrupt,
                artifact: Some(artifact(&path)),
                subtree: Some(SubtreeSummary { paths: vec![path.clone(); 3], ..SubtreeSummary::default() }),
                ..Report::succeeded(message)
            };
            let text = report.to_json();
            assert!(text.len() <= REPORT_BYTES_MAX, "{}", text.len());
            assert_eq!(serde_json::from_str::<Value>(&text).expect("JSON")["reason"], "Corrupt");
        }
    }
}
