//! The content of a ZkUser's Secret. Pure, apart from the randomness of the keys.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use zke_api::{PasswordRef, TlsMode, ZkUser};

use crate::access::files::Files;
use crate::access::sources::{self, Field};
use crate::access::users::secret_name;
use crate::certificates::secrets::{Data, bytes, insert, pair};
use crate::certificates::signing::{Pair, join_pem, not_after};
use crate::certificates::users_ca;
use crate::error::Error;
use crate::model::ensemble::{Ensemble, hosts};
use crate::model::names::{CLIENT_PORT, SECURE_CLIENT_PORT};

pub fn with_certificate(user: &ZkUser, known: &Data, ca: &Pair, now: Timestamp) -> Result<Data, Error> {
    let pair = users_ca::for_user(ca, pair(known, "tls").as_ref(), &user.name_any(), now)?;
    // Java's client reads the key and the certificate from one file.
    let mut data = Data::from([("keystore.pem".to_owned(), bytes(&join_pem(&pair.key, &pair.certificate)))]);
    insert(&mut data, "tls", pair);
    Ok(data)
}

/// Returns the content of the Secret for a user with a password. An existing password is kept, even one that a person
/// has written.
pub fn with_password(user: &ZkUser, known: &Data, random: u128) -> Result<Data, Error> {
    let unusable = |problem| Error::Source { secret: secret_name(user), field: "secretName", problem };
    let password = match known.get("password") {
        Some(_) => sources::password(known, "password").map_err(unusable)?,
        None => format!("{random:032x}"),
    };
    let (name, quoted) = (user.name_any(), password.replace('\\', "\\\\").replace('"', "\\\""));
    let jaas = format!(
        "Client {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  \
         username=\"{name}\"\n  password=\"{quoted}\";\n}};\n"
    );
    let entries = [("username", name), ("password", password), ("jaas.conf", jaas)];
    Ok(entries.map(|(key, value)| (key.to_owned(), bytes(&value))).into())
}

/// Replaces the known password by that of the Secret which `source` names.
pub fn copy_password(secret: Secret, source: &PasswordRef, known: &mut Data) -> Result<(), Error> {
    let password = sources::content(secret, Field::Password)
        .and_then(|data| sources::password(&data, &source.key))
        .map_err(|problem| Error::Source {
            secret: source.name.clone(),
            field: Field::Password.path(),
            problem,
        })?;
    known.insert("password".to_owned(), bytes(&password));
    Ok(())
}

/// Adds the addresses and the CA with which a client finds and trusts the members.
pub fn add_address(data: &mut Data, ensemble: &Ensemble, files: &Files) {
    let tls = ensemble.client_tls();
    // An application with a password may still use plain text while TLS is optional.
    let needs_tls = tls.is_some_and(|tls| tls.mode == TlsMode::Required || data.contains_key("tls.crt"));
    let (_, port) = if needs_tls { SECURE_CLIENT_PORT } else { CLIENT_PORT };
    data.insert("hosts".to_owned(), bytes(&hosts(ensemble, port)));
    data.extend(tls.and(files.server_ca()).map(|ca| ("ca.crt".to_owned(), bytes(ca))));
}

pub fn expiry(data: &Data) -> Option<Time> {
    not_after(&data.get("tls.crt")?.0).map(Time)
}

#[cfg(test)]
mod tests {
    use zke_net::certificate::holder;

    use super::*;
    use crate::access::users::{Credential, admit};
    use crate::certificates::signing::{der, new_ca};

    #[test]
    fn the_secret_of_a_user_cannot_admit_the_certificate_of_another() {
        let [app, old] = ["app", "old"].map(|name| {
            let manifest = format!("{{metadata: {{name: {name}}}, spec: {{ensembleRef: {{name: zk}}}}}}");
            crate::tests::from_yaml::<ZkUser>(&manifest).unwrap()
        });
        let now = Timestamp::now();
        let data = with_certificate(&old, &Data::new(), &new_ca("ca", now).unwrap(), now).unwrap();
        assert!(Credential::read(&old, &data).is_some());
        assert!(Credential::read(&app, &data).is_none());
    }

    #[test]
    fn the_list_without_the_last_user_is_valid_and_revokes_its_certificate() {
        let now = Timestamp::now();
        let ca = new_ca("ca", now).unwrap();
        let leaf = der(users_ca::for_user(&ca, None, "app", now).unwrap().certificate.as_bytes()).unwrap();
        let users = serde_json::json!({"requested": {"ann": "a"}, "certificates": {"ca": ca.certificate, "holders": [holder(&leaf)]}});
        let mut files = Files { users: serde_json::from_value(users).unwrap(), ..Files::default() };
        admit(Vec::new(), &mut files.users);
        let read = Files::read(&files.data()).users;
        assert!(read.passwords().is_empty() && read.certificates.unwrap().is_revoked(&leaf));
    }
}
