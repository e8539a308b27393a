//! The content of a ZkUser's Secret. Pure, apart from the randomness of the keys.

use std::iter::once;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use zke_api::{TlsMode, ZkUser};
use zke_config::java_options::has_placeholder;

use crate::access::files::Files;
use crate::access::sources;
use crate::access::users::secret_name;
use crate::certificates::secrets::{Data, bytes, insert, pair, text};
use crate::certificates::signing::{Pair, join_pem, not_after, signer_of};
use crate::certificates::users_ca;
use crate::error::Error;
use crate::model::ensemble::{Ensemble, hosts};
use crate::model::names::CLIENT_PORT;

pub fn with_certificate(user: &ZkUser, known: &Data, ca: &Pair, now: Timestamp) -> Result<Data, Error> {
    let pair = users_ca::for_user(ca, pair(known, "tls").as_ref(), &user.name_any(), now)?;
    // Java's client reads the key and the certificate from one file.
    let mut data = Data::from([("keystore.pem".to_owned(), bytes(&join_pem(&pair.key, &pair.certificate)))]);
    insert(&mut data, "tls", pair);
    Ok(data)
}

/// Returns the content of the Secret for a user with a password. An existing password is kept, even one that a person
/// has written. There is no `jaas.conf` if Java would read another password from it.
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
    let jaas = (!has_placeholder(&password)).then_some(("jaas.conf", jaas));
    let entries = [("username", name), ("password", password)].into_iter().chain(jaas);
    Ok(entries.map(|(key, value)| (key.to_owned(), bytes(&value))).collect())
}

/// Adds the addresses and the CA with which a client finds and trusts the members, as they run now.
pub fn add_address(data: &mut Data, known: &Data, ensemble: &Ensemble, files: &Files) {
    let mode = match ensemble.status.access.as_ref().and_then(|access| access.tls_mode) {
        _ if data.contains_key("tls.crt") => TlsMode::Required,
        Some(mode) => mode,
        // An earlier release of the operator did not report the mode.
        None if ensemble.is_initialized() && known.contains_key("hosts") => {
            return keep(data, known, &["hosts", "ca.crt"]);
        }
        None => ensemble.client_tls().map_or(TlsMode::Disabled, |tls| tls.mode),
    };
    // An application with a password may still use plain text while TLS is optional.
    let (_, port) = if mode == TlsMode::Required { ensemble.names.secure_port() } else { CLIENT_PORT };
    data.insert("hosts".to_owned(), bytes(&hosts(ensemble, port)));
    let ca = files.server_ca().filter(|_| mode != TlsMode::Disabled);
    data.extend(ca.map(|ca| ("ca.crt".to_owned(), bytes(ca))));
}

/// Puts back the known password, certificate or CA if the members have not read the new one. Returns whether new
/// credentials wait. A missing or damaged entry is never put back.
pub fn hold_back(
    data: &mut Data,
    known: &Data,
    signer: Option<&Pair>,
    ensemble: &Ensemble,
    files: &Files,
) -> bool {
    let is_read = ensemble.status.access.as_ref().is_some_and(|access| {
        // `waiting_for` also has the members that must restart for TLS, which may take until a maintenance window.
        let awaits_tls = ensemble.client_tls().is_some() && access.tls_mode == Some(TlsMode::Disabled);
        access.revision == files.users.revision && (access.waiting_for.is_empty() || awaits_tls)
    });
    if !is_read {
        keep(data, known, &["ca.crt"]);
    }
    let (is_replaced, is_passed) = match signer {
        // The members accept a renewed certificate of the same CA at once.
        Some(ca) => (
            pair(known, "tls").is_some_and(|own| {
                own.is_matching() && signer_of(own.certificate.as_bytes(), once(&ca.authority())).is_none()
            }),
            files.users.certificates.as_ref().is_some_and(|trusted| trusted.ca == ca.certificate),
        ),
        None => (
            sources::password(known, "password").is_ok_and(|own| Some(own) != text(data, "password")),
            text(data, "username").and_then(|user| files.users.requested.get(&user).cloned())
                == text(data, "password"),
        ),
    };
    let waits = is_replaced && !(is_passed && is_read);
    if waits {
        // The known password may have no such file.
        data.remove("jaas.conf");
        keep(data, known, &["password", "jaas.conf", "tls.crt", "tls.key", "keystore.pem"]);
    }
    waits
}

fn keep(data: &mut Data, known: &Data, keys: &[&str]) {
    data.extend(keys.iter().filter_map(|key| Some(((*key).to_owned(), known.get(*key)?.clone()))));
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

    fn ensemble(mode: &str, access: &str) -> Ensemble {
        let spec =
            format!("{{replicas: 1, storage: {{size: 1Gi}}, auth: {{}}, tls: {{client: {{mode: {mode}}}}}}}");
        let manifest = format!("{{metadata: {{name: zk}}, spec: {spec}, status: {{access: {{{access}}}}}}}");
        Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap())
    }

    #[test]
    fn the_port_follows_the_members_and_not_the_spec() {
        for (asked, running, port) in
            [("Required", "Disabled", "2181"), ("Disabled", "Required", "2281"), ("Required", "null", "2281")]
        {
            let (mut data, ensemble) =
                (Data::new(), ensemble(asked, &format!("revision: a, tlsMode: {running}")));
            add_address(&mut data, &Data::new(), &ensemble, &Files::default());
            assert!(text(&data, "hosts").unwrap().ends_with(port), "{asked} {running}");
        }
    }

    #[test]
    fn new_credentials_wait_until_the_members_have_read_them() {
        let user =
            crate::tests::from_yaml("{metadata: {name: app}, spec: {ensembleRef: {name: zk}}}").unwrap();
        let now = Timestamp::now();
        let cas = ["old", "new"].map(|name| new_ca(name, now).unwrap());
        let passwords = [0, 1].map(|random| with_password(&user, &Data::new(), random).unwrap());
        let certificates = [0, 1].map(|ca| with_certificate(&user, &Data::new(), &cas[ca], now).unwrap());
        for (passed, access, expected) in [
            (0, "revision: b", 0),
            (1, "revision: a", 0),
            (1, "revision: b, waitingFor: [zk-0]", 0),
            (1, "revision: b", 1),
        ] {
            let users = serde_json::json!({
                "revision": "b",
                "requested": {"app": text(&passwords[passed], "password")},
                "certificates": {"ca": cas[passed].certificate, "holders": []},
            });
            let files = Files { users: serde_json::from_value(users).unwrap(), ..Files::default() };
            for (contents, signer) in [(&passwords, None), (&certificates, Some(&cas[1]))] {
                let (mut data, ensemble) = (contents[1].clone(), ensemble("Optional", access));
                assert!(
                    !hold_back(&mut data, &Data::new(), signer, &ensemble, &files),
                    "a new Secret is complete"
                );
                hold_back(&mut data, &contents[0], signer, &ensemble, &files);
                assert!(data == contents[expected], "{passed} {access}");
            }
        }
    }

    #[test]
    fn a_password_that_java_would_expand_has_no_jaas_file_also_while_the_next_one_waits() {
        let manifest = "{metadata: {name: app}, spec: {ensembleRef: {name: zk}}}";
        let user = crate::tests::from_yaml(manifest).unwrap();
        let [known, mut next] = ["x7${Qz}!k", "x7${Qz"].map(|password| {
            with_password(&user, &Data::from([("password".to_owned(), bytes(password))]), 0).unwrap()
        });
        assert_eq!(Vec::from_iter(known.keys()), ["password", "username"]);
        assert!(text(&next, "jaas.conf").unwrap().contains("password=\"x7${Qz\";"));
        assert!(hold_back(&mut next, &known, None, &ensemble("Optional", "revision: a"), &Files::default()));
        assert!(next == known);
    }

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
