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
    /// The ids that the ensemble had before its restores and recoveries. A disk with one of them serves no clients. The
    /// present id is not named, so that an outdated file cannot stop its successor.
    pub former_ids: BTreeSet<String>,
    /// The IP address of each member's pod, by the `host:port` at which other members reach it.
    pub addresses: BTreeMap<String, IpAddr>,
}
