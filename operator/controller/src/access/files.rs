//! The content of the Secret that members mount. Pure.

use std::collections::BTreeSet;

use zke_admin::users::UsersFile;

use crate::certificates::secrets::{Data, bytes, pair, text};
use crate::certificates::signing::{Pair, join_pem};

pub const USERS: &str = "users.json";
/// The name of the file with all CAs of client certificates.
pub const CLIENT_CAS: &str = "client-cas.crt";
const FOREIGN_CAS: &str = "foreign-cas.crt";
/// The maximum number of recorded former users. A name has at most 253 bytes, so their names take at most a quarter of
/// a Secret.
const REMOVED_MAX: usize = 1_000;
/// The maximum size of the names on a claim: half of what Kubernetes allows for all annotations of an object.
const KNOWN_MAX_BYTES: usize = 128 << 10;

/// The content of the members' Secret. After TLS is disabled, the certificates are kept until the update has finished,
/// because a member with the previous configuration may still restart.
#[derive(Clone, Default, PartialEq)]
pub struct Files {
    pub users: UsersFile,
    pub server: Option<ServerCertificate>,
    /// The CAs from `clientCASecretRef`, in PEM.
    pub foreign_cas: Option<String>,
}

/// The certificate that members show to clients.
#[derive(Clone, PartialEq)]
pub struct ServerCertificate {
    pub pair: Pair,
    /// The CA of the certificate. `None` if clients already trust it, for example a public CA.
    pub ca: Option<String>,
}

impl Files {
    /// Parses the Secret. A damaged part counts as missing, so it is written again.
    pub fn read(data: &Data) -> Self {
        Self {
            users: data.get(USERS).and_then(|json| serde_json::from_slice(&json.0).ok()).unwrap_or_default(),
            server: ServerCertificate::read(data),
            foreign_cas: text(data, FOREIGN_CAS),
        }
    }

    pub fn data(&self) -> Data {
        let users = serde_json::to_string(&self.users).expect("users are plain data");
        let (pair, foreign) = (self.server.as_ref().map(|server| &server.pair), self.foreign_cas.as_deref());
        let all = self.users.certificates.as_ref().map(|own| join_pem(&own.ca, foreign.unwrap_or_default()));
        let files = [
            (USERS, Some(&*users)),
            ("tls.crt", pair.map(|pair| &*pair.certificate)),
            ("tls.key", pair.map(|pair| &*pair.key)),
            ("ca.crt", self.server_ca()),
            (FOREIGN_CAS, foreign),
            (CLIENT_CAS, all.as_deref()),
        ];
        files.into_iter().filter_map(|(name, text)| Some((name.to_owned(), bytes(text?)))).collect()
    }

    /// Records the removed users: those that existed in `before` or earlier, and no longer exist. `kept` are earlier
    /// results of [`Self::known_users`].
    pub fn note_removed_users(&mut self, before: &UsersFile, kept: &[&str]) {
        let kept = kept.iter().flat_map(|known| known.split_whitespace()).map(str::to_owned);
        let former = names(before).into_iter().chain(before.removed.clone()).chain(kept);
        let mut seen = names(&self.users);
        self.users.removed = former.filter(|name| seen.insert(name.clone())).take(REMOVED_MAX).collect();
    }

    /// Returns the names of the present and the removed users, separated by spaces. The present users are included,
    /// because they may be deleted while the ZkEnsemble does not exist.
    pub fn known_users(&self) -> String {
        let mut known: Vec<_> = names(&self.users).into_iter().chain(self.users.removed.clone()).collect();
        let mut size = 0;
        known.retain(|name| {
            size += name.len() + 1;
            size <= KNOWN_MAX_BYTES
        });
        known.join(" ")
    }

    pub fn server_ca(&self) -> Option<&str> {
        self.server.as_ref()?.ca.as_deref()
    }
}

impl ServerCertificate {
    pub fn read(data: &Data) -> Option<Self> {
        Some(Self { pair: pair(data, "tls")?, ca: text(data, "ca.crt").filter(|ca| !ca.is_empty()) })
    }
}

/// Returns the names of the users that have a password.
fn names(file: &UsersFile) -> BTreeSet<String> {
    let super_user = file.super_user.as_ref().map(|user| user.name().to_owned());
    file.passwords().into_keys().chain(super_user).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cas_of_clients_are_separated_by_one_line_break() {
        for own in ["own", "own\n"] {
            let users = serde_json::json!({"certificates": {"ca": own, "holders": []}});
            let users = serde_json::from_value(users).unwrap();
            let files = Files { users, server: None, foreign_cas: Some("foreign\n".to_owned()) };
            assert_eq!(text(&files.data(), CLIENT_CAS).as_deref(), Some("own\nforeign\n"));
        }
    }

    #[test]
    fn a_user_is_listed_as_removed_until_it_exists_again() {
        let mut before = UsersFile::default();
        for (users, removed) in [
            ("{superUser: {name: root, digest: x}, listed: {ann: a}, requested: {ann: b, bob: c}}", ""),
            ("{requested: {ann: b, bob: c}}", "root"),
            ("{}", "ann bob root"),
            ("{}", "ann bob root"),
            ("{listed: {bob: d}}", "ann root"),
        ] {
            let mut files = Files { users: crate::tests::from_yaml(users).unwrap(), ..Files::default() };
            files.note_removed_users(&before, &[]);
            before = Files::read(&files.data()).users;
            assert_eq!(before.removed.join(" "), removed, "{users}");
        }
    }

    #[test]
    fn removed_users_are_known_again_after_the_secret_was_deleted() {
        let files =
            |users: &str| Files { users: crate::tests::from_yaml(users).unwrap(), ..Files::default() };
        let kept = files("{requested: {ann: a, bob: b}, removed: [old]}").known_users();
        // The user bob was deleted together with the ZkEnsemble.
        let (mut again, mut before) = (files("{requested: {ann: a}}"), UsersFile::default());
        for _ in 0..2 {
            again.note_removed_users(&before, &[kept.as_str(), kept.as_str()]);
            assert_eq!(again.users.removed, ["bob", "old"]);
            assert_eq!(again.known_users(), kept);
            before = again.users.clone();
        }
        again.users.removed = vec!["x".repeat(253); REMOVED_MAX];
        let known = again.known_users();
        assert!(known.starts_with("ann x") && known.len() <= KNOWN_MAX_BYTES);
    }
}
