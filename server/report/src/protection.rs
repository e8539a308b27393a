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
        self.lost_in(Self { acls: true, ..Self::default() }).0
    }

    /// Returns the names of the protections that `other` lacks, and the settings of a spec that give them.
    pub fn lost_in(self, other: Self) -> (Vec<&'static str>, Vec<&'static str>) {
        let mode = if self.only_tls { "tls.client.mode: Required" } else { "tls.client.mode: Optional" };
        let all = [
            (self.tls && !other.tls, "TLS", mode),
            (self.only_tls && !other.only_tls, "the refusal of plain text", mode),
            (self.logins && !other.logins, "required logins", "auth.requireAuthentication: true"),
            (
                self.client_certificates && !other.client_certificates,
                "required client certificates",
                "auth.requireClientCert: true",
            ),
            (self.acls && !other.acls, "the check of ACLs", "auth.enforceAcl: true"),
        ];
        let (names, mut settings): (Vec<_>, Vec<_>) =
            all.into_iter().filter_map(|(is_lost, name, setting)| is_lost.then_some((name, setting))).unzip();
        settings.dedup();
        (names, settings)
    }
}
