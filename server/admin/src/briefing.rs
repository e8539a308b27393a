//! What the operator tells the members through a mounted file, as JSON. They have it even while the operator is down.
//!
//! Missing fields get their defaults, and unknown ones are ignored, so that different releases work together.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The name of the file. It is in the folder of the `dynamicConfigFile`.
pub const FILE: &str = "ensemble.json";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Briefing {
    /// The id of the ensemble, after it was chosen. A disk with another id serves no clients. So after a restore or a
    /// recovery, clients wait until the new id has reached the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// The ids that the ensemble had before its restores and recoveries. A disk with one of them serves no clients.
    pub former_ids: BTreeSet<String>,
    /// The uid of each member's PersistentVolumeClaim, by the name of its pod. A disk that has recorded another uid is a
    /// restored copy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub claim_uids: BTreeMap<String, String>,
    /// The IP address of each member's pod, by the `host:port` at which other members reach it.
    pub addresses: BTreeMap<String, IpAddr>,
}
