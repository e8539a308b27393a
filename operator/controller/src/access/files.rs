//! The content of the Secret that members mount. Pure.

use std::collections::BTreeSet;

use zke_admin::users::UsersFile;

use crate::certificates::Pair;
use crate::secrets::{Data, bytes, pair, text};

pub const USERS: &str = "users.json";
/// The name of the file with all CAs of client certificates.
pub const CLIENT_CAS: &str = "client-cas.crt";
const FOREIGN_CAS: &str = "foreign-cas.crt";
/// The maximum number of recorded former users. A name has at most 253 bytes, so their names take at most a quarter of
/// a Secret.
const REMOVED_MAX: usize = 1_000;

/// The content of the members' Secret. The certificates are kept when TLS is disabled, because a member with the
/// previous configuration may still restart.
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
        let all = self.users.certificates.as_ref().map(|own| own.ca.clone() + foreign.unwrap_or_default());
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

    /// Records the removed users: those that existed in `before` or earlier, and no longer exist.
    pub fn note_removed_users(&mut self, before: &UsersFile) {
        let names = |file: &UsersFile| -> BTreeSet<String> {
            let super_user = file.super_user.as_ref().map(|user| user.name().to_owned());
            file.passwords().into_keys().chain(super_user).collect()
        };
        let (present, former) = (names(&self.users), names(before).into_iter().chain(before.removed.clone()));
        self.users.removed = former.filter(|name| !present.contains(name)).take(REMOVED_MAX).collect();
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

#[cfg(test)]
mod tests {
    use super::*;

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
            let mut files = Files { users: serde_saphyr::from_str(users).unwrap(), ..Files::default() };
            files.note_removed_users(&before);
            before = Files::read(&files.data()).users;
            assert_eq!(before.removed.join(" "), removed, "{users}");
        }
    }
}
