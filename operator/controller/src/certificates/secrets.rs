//! The Secrets with the certificates.
//!
//! The operator may read Secrets by name, but not list or watch them. Without a CA, the operator still reaches the
//! members and reports their state, but cannot sign certificates.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};
use zke_admin::v1::StatusResponse;
use zke_net::tls::ClientIdentity;
use zke_plan::{Authority, Certificates};

use crate::certificates::authority::{self, NoCa};
use crate::certificates::member_certificates::{self, Progress};
use crate::certificates::signing::{Pair, Renew, is_due, new_leaf, signer_of};
use crate::error::Error;
use crate::model::ensemble::Ensemble;
use crate::model::metadata::complete;
use crate::model::ownership::{Ownership, apply};

pub type Data = BTreeMap<String, ByteString>;

/// The content of the Secrets, as found or newly created.
pub struct Keys {
    /// The operator's own certificate.
    pub identity: ClientIdentity,
    ca: Result<Pair, NoCa>,
    /// The members' certificates, as they were read.
    members: Option<Secret>,
}

/// Creates what is missing or due for renewal, except the members' certificates.
///
/// Also returns whether the certificates of the operator and of the Jobs were stored.
pub async fn ensure(
    client: &Client,
    ensemble: &Ensemble,
    now: Timestamp,
) -> Result<(Keys, Result<(), Error>), Error> {
    let names = &ensemble.names;
    let (members, ca) = (names.peer_tls_secret(), authority::secret_name(ensemble));
    let (members, ca) =
        tokio::try_join!(read_own(client, ensemble, &members), read(client, &names.namespace, &ca))?;
    let members = complete(client, ensemble, members).await;
    // A Secret that the spec names must never be deleted with the ensemble, whatever its labels are.
    let is_named = ensemble.spec.tls.internal.ca_secret_ref.is_some();
    let ca = if is_named { ca } else { complete(client, ensemble, ca).await };
    let data = members.as_ref().and_then(|secret| secret.data.as_ref());
    let known = data.map(|data| member_certificates::read(data, names)).unwrap_or_default();
    let ca = authority::choose(client, ensemble, ca, &known, now).await?;

    // Certificates for the operator and for Jobs, which only call members.
    let leaf = async |name: String, uri: String| {
        let found = read(client, &names.namespace, &name).await?;
        // A foreign Secret counts as missing. `apply` reports it, and does not change it.
        let found = found.filter(|secret| ensemble.ownership(&secret.metadata, None) == Ownership::Ours);
        let own = complete(client, ensemble, found).await.map(|secret| secret.data.unwrap_or_default());
        let Ok(ca) = &ca else { return Ok((own.unwrap_or_default(), Ok(()))) };
        let data = caller(own.as_ref(), ca, &known, &uri, now)?;
        let stored = if own.as_ref() == Some(&data) {
            Ok(())
        } else {
            apply(client, ensemble, &secret(ensemble, name, data.clone())).await.map(drop)
        };
        Ok::<(Data, Result<(), Error>), Error>((data, stored))
    };
    let ((_, backup), (_, restore), (own, operator)) = tokio::try_join!(
        leaf(names.backup_tls_secret(), names.backup_uri()),
        leaf(names.restore_tls_secret(), names.restore_uri()),
        leaf(names.operator_tls_secret(), names.operator_uri()),
    )?;
    let stored = backup.and(restore).and(operator);
    let pem = |key| {
        let missing = || match &ca {
            Err(no_ca) => no_ca.error(),
            Ok(_) => Error::Secret { secret: names.operator_tls_secret(), key },
        };
        text(&own, key).ok_or_else(missing)
    };
    let identity = ClientIdentity::load(
        pem("ca.crt")?.as_bytes(),
        pem("tls.crt")?.as_bytes(),
        pem("tls.key")?.as_bytes(),
    )?;
    Ok((Keys { identity, ca, members }, stored))
}

/// Returns the operator's certificate, as [`ensure`] has stored it.
pub async fn identity(client: &Client, ensemble: &Ensemble) -> Result<ClientIdentity, Error> {
    let name = ensemble.names.operator_tls_secret();
    let data = read_own(client, ensemble, &name).await?.and_then(|secret| secret.data).unwrap_or_default();
    let pem =
        |key| data.get(key).map(|pem| &pem.0[..]).ok_or_else(|| Error::Secret { secret: name.clone(), key });
    Ok(ClientIdentity::load(pem("ca.crt")?, pem("tls.crt")?, pem("tls.key")?)?)
}

pub async fn read(client: &Client, namespace: &str, name: &str) -> Result<Option<Secret>, Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), namespace);
    secrets.get_opt(name).await.map_err(Error::kubernetes("reading a Secret"))
}

/// Fails if the Secret does not belong to the ensemble.
pub async fn read_own(client: &Client, ensemble: &Ensemble, name: &str) -> Result<Option<Secret>, Error> {
    let found = read(client, &ensemble.names.namespace, name).await?;
    found.iter().try_for_each(|secret| ensemble.must_own("Secret", &secret.metadata, None))?;
    Ok(found)
}

impl Keys {
    /// Returns the problem that a user must fix before more certificates can be signed.
    pub fn blocking_error(&self) -> Option<Error> {
        self.ca.as_ref().err().map(NoCa::error)
    }

    /// Takes the next step for the members' certificates, see [`member_certificates::next`]. Returns the members'
    /// progress. `None` without a CA.
    pub async fn follow_members(
        &self,
        client: &Client,
        ensemble: &Ensemble,
        present: &BTreeSet<u32>,
        answers: &BTreeMap<u32, StatusResponse>,
        now: Timestamp,
    ) -> Result<Option<Progress>, Error> {
        let (names, none) = (&ensemble.names, Data::new());
        let known = self.members.as_ref().and_then(|secret| secret.data.as_ref());
        let ca = match &self.ca {
            Ok(ca) => ca,
            // Members continue with the certificates that they have. Only a new member needs the CA.
            Err(_) if known.is_some_and(|data| member_certificates::has_all(data, names, present)) => {
                return Ok(None);
            }
            Err(no_ca) => return Err(no_ca.error()),
        };
        let data = member_certificates::next(known.unwrap_or(&none), ca, names, present, answers, now)?;
        let before = ensemble.status.tls.as_ref().map(|tls| tls.internal.phase);
        let progress = Progress::new(&data, ca, names, (present, answers), before);
        if known == Some(&data) {
            return Ok(Some(progress));
        }
        let mut wanted = secret(ensemble, names.peer_tls_secret(), data);
        // An operator that has lost its lease must not restore certificates that members already refuse.
        wanted.metadata.resource_version = self.members.as_ref().and_then(ResourceExt::resource_version);
        apply(client, ensemble, &wanted).await?;
        Ok(Some(progress))
    }
}

/// Returns the certificate of the operator or of a Job, with the CAs of the members that it calls.
fn caller(
    own: Option<&Data>,
    ca: &Pair,
    members: &Certificates,
    uri: &str,
    now: Timestamp,
) -> Result<Data, Error> {
    let mut data = own.cloned().unwrap_or_default();
    let signer = ca.authority();
    let trusted: &[_] = if members.trusted.is_empty() { slice::from_ref(&signer) } else { &members.trusted };
    let certificate = data.get("tls.crt");
    let by = certificate.and_then(|pem| signer_of(&pem.0, trusted.iter().chain([&signer])));
    let is_accepted = by.is_some_and(|by| members.accepts_caller(by, &signer));
    if !is_accepted || is_missing(&data, "tls", when_to_renew(members, ca), now) {
        insert(&mut data, "tls", new_leaf(ca, uri, &[], 0, now)?);
    }
    insert_cas(&mut data, trusted);
    Ok(data)
}

/// Returns how early existing certificates are replaced by certificates of this CA.
pub fn when_to_renew(members: &Certificates, ca: &Pair) -> Renew {
    if members.is_signing(&ca.authority()) { Renew::InTime } else { Renew::Late }
}

pub fn insert_cas(data: &mut Data, trusted: &[Authority]) {
    let pem: String = trusted.iter().map(|ca| ca.0.as_str()).collect();
    data.insert("ca.crt".to_owned(), bytes(&pem));
}

/// Whether the pair `<name>.crt` and `<name>.key` must be created, because it is missing or old.
pub fn is_missing(data: &Data, name: &str, renew: Renew, now: Timestamp) -> bool {
    let certificate = data.get(&format!("{name}.crt"));
    !data.contains_key(&format!("{name}.key")) || certificate.is_none_or(|pem| is_due(&pem.0, renew, now))
}

pub fn insert(data: &mut Data, name: &str, pair: Pair) {
    data.insert(format!("{name}.crt"), bytes(&pair.certificate));
    data.insert(format!("{name}.key"), bytes(&pair.key));
}

pub fn pair(data: &Data, name: &str) -> Option<Pair> {
    Some(Pair { certificate: text(data, &format!("{name}.crt"))?, key: text(data, &format!("{name}.key"))? })
}

/// Returns the content of a Secret, or empty data if the Secret is missing.
pub fn data(secret: Option<&Secret>) -> Data {
    secret.and_then(|secret| secret.data.clone()).unwrap_or_default()
}

pub fn bytes(text: &str) -> ByteString {
    ByteString(text.as_bytes().to_vec())
}

pub fn secret(ensemble: &Ensemble, name: String, data: Data) -> Secret {
    Secret { metadata: ensemble.metadata(name), data: Some(data), ..Secret::default() }
}

pub fn text(data: &Data, key: &str) -> Option<String> {
    String::from_utf8(data.get(key)?.0.clone()).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zke_plan::{Outcomes, Part, Stage};

    use super::*;
    use crate::certificates::signing::new_ca;

    #[tokio::test]
    async fn a_caller_secret_that_cannot_be_written_stops_only_a_new_ensemble() {
        let (now, mut issuer) = (Timestamp::now(), Data::new());
        insert(&mut issuer, "tls", new_ca("retail/shop", now).unwrap());
        // One Secret belongs to somebody else, and the creation of the others fails.
        let client = crate::kubernetes::fake_api::client(json!({
            "issuer": {"metadata": {"name": "issuer"}, "data": issuer},
            "shop-backup-tls": {"metadata": {"name": "shop-backup-tls"}},
        }));
        let tls = json!({"internal": {"caSecretRef": {"name": "issuer"}}});
        let object = json!({
            "metadata": {"name": "shop", "namespace": "retail", "uid": "u"},
            "spec": {"replicas": 3, "storage": {"size": "1Gi"}, "tls": tls},
        });
        let ensemble = Ensemble::resolve(serde_json::from_value(object).unwrap());
        let (_, stored) = ensure(&client, &ensemble, now).await.unwrap();
        assert_eq!(stored.as_ref().unwrap_err().reason(), "NameTaken");
        let stops = |stage| Outcomes::new(stage).note(Part::CallerCertificates, stored.as_ref()).is_err();
        assert!(stops(Stage::New) && !stops(Stage::Begun));
    }

    #[test]
    fn a_caller_gets_a_certificate_of_the_new_ca_when_members_trust_it() {
        let now = Timestamp::now();
        let [old, new] = [(); 2].map(|()| new_ca("retail/shop", now).unwrap());
        let renew = |own, ca, trusted: &[&Pair]| {
            let trusted = trusted.iter().map(|ca| ca.authority()).collect();
            let members = Certificates { trusted, ..Certificates::default() };
            caller(own, ca, &members, "zkensemble://retail/shop/operator", now).unwrap()
        };
        let first = renew(None, &old, &[]);
        assert_eq!(renew(Some(&first), &old, &[&old]), first);

        assert_eq!(renew(Some(&first), &new, &[&old]), first);
        let both = renew(Some(&first), &new, &[&old, &new]);
        assert_eq!(both["tls.crt"], first["tls.crt"]);
        assert_eq!(text(&both, "ca.crt"), Some(format!("{}{}", old.certificate, new.certificate)));

        let next = renew(Some(&both), &new, &[&new, &old]);
        assert_ne!(next["tls.crt"], first["tls.crt"]);
        let last = renew(Some(&next), &new, &[&new]);
        assert_eq!(
            (&last["tls.crt"], text(&last, "ca.crt")),
            (&next["tls.crt"], Some(new.certificate.clone()))
        );
        // A certificate whose CA is no longer trusted is replaced, too.
        assert_ne!(renew(Some(&first), &new, &[&new])["tls.crt"], first["tls.crt"]);
    }
}
