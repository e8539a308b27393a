//! The JSON that describes an archive in reports, and in the manifest beside the archive. It is never encrypted.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::archive::Verified;

/// The description of an archive that was read from end to end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Artifact {
    /// The path relative to the destination of a backup, or the location as the caller gave it.
    pub path: String,
    pub size_bytes: u64,
    /// The checksum of the stored bytes, in lower-case hex.
    pub sha256: String,
    pub format_version: u8,
    pub index: u64,
    pub term: u64,
    pub zxid: String,
    #[serde(rename = "ensembleID")]
    pub ensemble_id: String,
    #[serde(rename = "memberID")]
    pub member_id: String,
    pub server_version: String,
}

/// The record that an archive was read back. An archive without it is not a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    #[serde(flatten)]
    pub artifact: Artifact,
    pub created_ms: i64,
    /// `namespace/name` of the ZkEnsemble, if the archive has a spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ensemble: Option<String>,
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
        }
    }
}

impl Manifest {
    /// Maximum size of a manifest. A real one has a few hundred bytes.
    pub const BYTES_MAX: usize = 16 << 10;
    /// The end of a manifest's key in a bucket, after the key of its archive.
    pub(crate) const SUFFIX: &str = ".json";

    /// Describes the archive with the name `file` in the folder of its ensemble.
    pub fn new(verified: &Verified, file: &str) -> Manifest {
        let header = &verified.header;
        let ensemble = header.spec.as_deref().and_then(|spec| {
            let spec: Value = serde_json::from_str(spec).ok()?;
            Some(format!("{}/{}", spec["namespace"].as_str()?, spec["name"].as_str()?))
        });
        let artifact = Artifact { path: format!("{}/{file}", header.ensemble), ..verified.into() };
        Manifest { artifact, created_ms: header.created_ms, ensemble }
    }

    pub fn parse(bytes: &[u8]) -> Option<Manifest> {
        serde_json::from_slice(bytes).ok()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        json!(self).to_string().into_bytes()
    }
}
