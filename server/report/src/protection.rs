//! The protection that the spec of a ZkEnsemble gives its data. Pure.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The checks that clients must pass. The default has none, like a backup that has recorded no spec.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Protection {
    tls: bool,
    only_tls: bool,
    logins: bool,
    client_certificates: bool,
    acls: bool,
}

impl Protection {
    /// Reads the spec of a ZkEnsemble, or null.
    pub fn of(spec: &Value) -> Self {
        let (mode, auth) = (&spec["tls"]["client"]["mode"], &spec["auth"]);
        Self {
            tls: mode == "Optional" || mode == "Required",
            only_tls: mode == "Required",
            logins: auth["requireAuthentication"] == true,
            client_certificates: auth["requireClientCert"] == true,
            acls: !spec.is_null() && auth["enforceAcl"] != false,
        }
    }

    /// Names the protections that are not on by default.
    pub fn names(self) -> Vec<&'static str> {
        self.lost_in(Self { acls: true, ..Self::default() })
    }

    /// Names the protections that `other` lacks.
    pub fn lost_in(self, other: Self) -> Vec<&'static str> {
        let all = [
            ("TLS", self.tls, other.tls),
            ("the refusal of plain text", self.only_tls, other.only_tls),
            ("required logins", self.logins, other.logins),
            ("required client certificates", self.client_certificates, other.client_certificates),
            ("the check of ACLs", self.acls, other.acls),
        ];
        all.into_iter().filter_map(|(name, had, has)| (had && !has).then_some(name)).collect()
    }
}
