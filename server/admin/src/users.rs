//! The file in which the operator passes the users of an ensemble to its members (`zke.usersFile`), as JSON.
//!
//! Each source has its own field, so that the operator can keep the last content of a source that it cannot read.
//! The types that contain passwords have no `Debug`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zke_net::certificate::UserCertificates;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UsersFile {
    /// Identifies the content of this file and of the certificates beside it. Members report the revision that they
    /// use.
    pub revision: String,
    pub super_user: Option<SuperUser>,
    /// The passwords of `auth.usersSecretRef`, by user.
    pub listed: BTreeMap<String, String>,
    /// The passwords of ZkUsers, by user.
    pub requested: BTreeMap<String, String>,
    /// Former users, the most recently removed first. Members refuse every `digest` password for them, because ACLs may
    /// still contain the digest of their last password.
    pub removed: Vec<String>,
    pub certificates: Option<UserCertificates>,
    pub tokens: Option<Tokens>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum SuperUser {
    Password {
        name: String,
        password: String,
    },
    /// A user who can authenticate only with the scheme `digest`, because SASL needs the password itself.
    Digest {
        name: String,
        digest: String,
    },
}

/// The service account tokens that are accepted.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Tokens {
    pub audience: String,
    /// The namespaces whose tokens are accepted. `*` stands for all.
    pub namespaces: Vec<String>,
    /// The API server's answer at `/openid/v1/jwks`.
    pub jwks: String,
}

impl UsersFile {
    /// Returns the password of each user. A ZkUser cannot take a name that the ensemble's own spec already uses.
    pub fn passwords(&self) -> BTreeMap<String, String> {
        let mut passwords = self.requested.clone();
        passwords.extend(self.listed.clone());
        match &self.super_user {
            Some(SuperUser::Password { name, password }) => passwords.insert(name.clone(), password.clone()),
            Some(SuperUser::Digest { name, .. }) => passwords.remove(name),
            None => None,
        };
        passwords
    }
}

/// Reads a list as Bitnami's chart stores it: one password for each of the `names`. The error continues a sentence about
/// the list.
pub fn passwords_in_list(names: &[String], list: &str) -> Result<BTreeMap<String, String>, String> {
    let separators: &[char] =
        if names.len() == 1 { &['\r', '\n'] } else { &['\r', '\n', '\t', ' ', ',', ';'] };
    let listed: Vec<_> = list.split(separators).filter(|part| !part.is_empty()).map(str::to_owned).collect();
    if listed.len() != names.len() {
        return Err(format!(
            "needs one password for each user, {} in total, but has {}",
            names.len(),
            listed.len()
        ));
    }
    Ok(names.iter().cloned().zip(listed).collect())
}

impl SuperUser {
    pub fn name(&self) -> &str {
        let (Self::Password { name, .. } | Self::Digest { name, .. }) = self;
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_requested_user_cannot_take_the_name_of_another_user() {
        let with = |password: &str| BTreeMap::from([("ann".to_owned(), password.to_owned())]);
        let mut file =
            UsersFile { requested: with("requested"), listed: with("listed"), ..UsersFile::default() };
        assert_eq!(file.passwords(), with("listed"));
        file.super_user = Some(SuperUser::Password { name: "ann".into(), password: "super".into() });
        assert_eq!(file.passwords(), with("super"));
        file.super_user = Some(SuperUser::Digest { name: "ann".into(), digest: "x=".into() });
        assert!(file.passwords().is_empty());
    }
}
