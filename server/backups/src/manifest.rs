//! The JSON that describes an archive, in a file beside it. It is never encrypted.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
pub use zke_report::{Artifact, Replayed};
use zke_storage::ArchiveHeader;

use crate::archive::Verified;
use crate::history::Lineage;

/// The reason why a backup was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
pub enum Purpose {
    Regular,
    /// The data that a restore has replaced
    Safety,
    /// The data of a member whose history conflicts with the leader's.
    #[value(skip)]
    LostWrites,
    /// The tree of a past moment. It may end inside a log entry, so no replay can begin with it.
    #[value(skip)]
    Replay,
    /// A purpose of a newer version.
    #[serde(other)]
    #[value(skip)]
    Unknown,
}

/// The facts for a manifest that the header of an archive does not have.
#[derive(Debug, Clone, Default)]
pub struct Details {
    /// `namespace/name` of the ZkEnsemble. The default is the one in the spec of the archive.
    pub ensemble: Option<String>,
    pub purpose: Option<Purpose>,
    pub znodes: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub replayed: Option<Box<Replayed>>,
    pub lineage: Option<Lineage>,
}

/// The record that an archive was read back. An archive without it is not a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    #[serde(flatten)]
    pub artifact: Artifact,
    pub created_ms: i64,
    /// `namespace/name` of the ZkEnsemble, if the operator has made the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<String>,
    /// Absent if the server or the operator was of 0.2.0 or earlier: see [`Purpose::of_name`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purpose: Option<Purpose>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
}

impl From<&Verified> for Artifact {
    fn from(verified: &Verified) -> Artifact {
        let header = &verified.header;
        Artifact {
            path: verified.path.clone(),
            size_bytes: verified.size_bytes,
            sha256: verified.sha256.clone(),
            format_version: header.format_version(),
            index: header.last.index,
            term: header.last.term,
            zxid: header.zxid.to_string(),
            ensemble_id: header.ensemble.to_string(),
            member_id: header.member.to_string(),
            server_version: header.server_version.clone(),
            znodes: None,
            memory_bytes: None,
            replayed: None,
        }
    }
}

impl Manifest {
    /// Maximum size of a manifest. A real one has a few hundred bytes.
    pub const BYTES_MAX: usize = 16 << 10;
    /// The end of a manifest's key in a bucket, after the key of its archive.
    pub(crate) const SUFFIX: &str = ".json";

    /// Describes the archive with the name `file` in the folder of its ensemble.
    pub fn new(verified: &Verified, file: &str, details: Details) -> Manifest {
        let (header, Details { ensemble, purpose, znodes, memory_bytes, replayed, lineage }) =
            (&verified.header, details);
        let path = format!("{}/{file}", header.ensemble);
        Manifest {
            artifact: Artifact { path, znodes, memory_bytes, replayed, ..verified.into() },
            created_ms: header.created_ms,
            ensemble: ensemble.or_else(|| ensemble_in(header)),
            purpose,
            lineage,
        }
    }

    pub fn parse(bytes: &[u8]) -> Option<Manifest> {
        serde_json::from_slice(bytes).ok()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        json!(self).to_string().into_bytes()
    }
}

impl Purpose {
    /// Returns the purpose of an archive whose manifest has none. The operator names the file of a safety backup
    /// `RESTORE-safety-DIGEST-UID`, with eight hex digits in each of the last two parts.
    pub fn of_name(path: &str) -> Purpose {
        let stem = path.trim_end_matches(".age").trim_end_matches(".zks");
        let is_hex = |part: &str| part.len() == 8 && part.bytes().all(|digit| digit.is_ascii_hexdigit());
        match stem.rsplitn(4, '-').collect::<Vec<_>>()[..] {
            [uid, digest, "safety", _] if is_hex(uid) && is_hex(digest) => Purpose::Safety,
            _ => Purpose::Regular,
        }
    }
}

/// Returns `namespace/name` of the ZkEnsemble, if the archive has a spec.
pub(crate) fn ensemble_in(header: &ArchiveHeader) -> Option<String> {
    let spec: Value = serde_json::from_str(header.spec.as_deref()?).ok()?;
    Some(format!("{}/{}", spec["namespace"].as_str()?, spec["name"].as_str()?))
}
