//! The CA that signs the certificates of an ensemble: one that the operator creates and replaces, or one from a Secret of
//! the user.
//!
//! The operator never needs the key of an earlier CA. If the Secret has a different CA than before, for any reason,
//! [`zke_plan::Certificates`] moves the members to the new CA.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt};
use zke_api::CA_ROTATED_AT_ANNOTATION;
use zke_net::pem::{self, PemError};
use zke_plan::Certificates;

use crate::certificates::secrets::{bytes, secret};
use crate::certificates::signing::{Pair, Renew, is_due, new_ca};
use crate::error::Error;
use crate::kubernetes::apply::post_params;
use crate::model::ensemble::Ensemble;
use crate::model::names::Names;
use crate::model::ownership::apply;

/// The reason why no certificate can be signed: this key of the Secret is missing or unusable.
#[derive(Clone, Debug)]
pub struct NoCa {
    secret: String,
    key: &'static str,
    fault: Option<PemError>,
    is_ours: bool,
}

impl NoCa {
    pub fn error(&self) -> Error {
        let (secret, key) = (self.secret.clone(), self.key);
        if self.is_ours {
            Error::Secret { secret, key }
        } else {
            Error::CaSecret { secret, key, fault: self.fault }
        }
    }
}

/// The name of the Secret with the CA.
pub fn secret_name(ensemble: &Ensemble) -> String {
    let theirs = ensemble.spec.tls.internal.ca_secret_ref.as_ref();
    theirs.map_or_else(|| ensemble.names.ca_secret(), |theirs| theirs.name.clone())
}

/// Returns the CA in the Secret that was `found`. Creates or replaces it if the operator manages the CA. `known` are
/// the members' certificates.
pub async fn choose(
    client: &Client,
    ensemble: &Ensemble,
    found: Option<Secret>,
    known: &Certificates,
    now: Timestamp,
) -> Result<Result<Pair, NoCa>, Error> {
    let is_ours = ensemble.spec.tls.internal.ca_secret_ref.is_none();
    let Some(found) = found else {
        if is_ours {
            return create(client, ensemble, now).await.map(Ok);
        }
        return Ok(Err(NoCa { secret: secret_name(ensemble), key: "tls.crt", fault: None, is_ours }));
    };
    let keys = if is_ours {
        ensemble.must_own("Secret", &found.metadata, None)?;
        ["ca.crt", "ca.key"]
    } else {
        ["tls.crt", "tls.key"]
    };
    match read(&found, keys, &ensemble.names, now) {
        Ok(ca) if is_ours && is_replaced(ensemble, &found, &ca, known, now) => {
            replace(client, ensemble, &found, now).await.map(Ok)
        }
        Ok(ca) => Ok(Ok(ca)),
        Err((key, fault)) => Ok(Err(NoCa { secret: found.name_any(), key, fault, is_ours })),
    }
}

/// Returns the CA in a Secret, or the key that is missing or unusable.
fn read(
    secret: &Secret,
    [certificate, key]: [&'static str; 2],
    names: &Names,
    now: Timestamp,
) -> Result<Pair, (&'static str, Option<PemError>)> {
    let data = secret.data.as_ref();
    let file = |key: &'static str| data.and_then(|data| data.get(key)).ok_or((key, None));
    // Only the first certificate is used: the other CAs of a chain may also sign certificates for unrelated parties.
    let ca = pem::first_certificate(&file(certificate)?.0).map_err(|fault| (certificate, Some(fault)))?;
    let private = pem::private_key(&file(key)?.0).map_err(|fault| (key, Some(fault)))?;
    let ca = Pair { certificate: pem::write_certificate(&ca), key: pem::write_key(&private) };
    // The key is checked each time, because a user may replace only the key. Members would refuse certificates signed
    // with a wrong key, and could not report that.
    if ca.is_usable_ca(names, now) { Ok(ca) } else { Err((key, None)) }
}

/// Whether the operator's own CA is replaced now: it is old, or a user asked for another one.
fn is_replaced(
    ensemble: &Ensemble,
    secret: &Secret,
    ca: &Pair,
    known: &Certificates,
    now: Timestamp,
) -> bool {
    let asked = ensemble.ca_rotated_at.as_ref();
    let is_asked = asked.is_some() && asked != secret.annotations().get(CA_ROTATED_AT_ANNOTATION);
    let is_old = is_due(ca.certificate.as_bytes(), Renew::InTime, now);
    (is_asked || is_old) && known.may_replace(&ca.authority())
}

/// Creates a CA, also after its Secret was deleted. Fails if the Secret exists, so that two operators cannot create
/// different CAs.
async fn create(client: &Client, ensemble: &Ensemble, now: Timestamp) -> Result<Pair, Error> {
    let (ca, secret) = generate(ensemble, now)?;
    let api: Api<Secret> = Api::namespaced(client.clone(), &ensemble.names.namespace);
    api.create(&post_params(), &secret).await.map_err(Error::kubernetes("creating the internal CA"))?;
    tracing::info!(ensemble = ensemble.names.name, "created a CA");
    Ok(ca)
}

async fn replace(
    client: &Client,
    ensemble: &Ensemble,
    found: &Secret,
    now: Timestamp,
) -> Result<Pair, Error> {
    let (ca, mut secret) = generate(ensemble, now)?;
    // The write fails if another operator has replaced the CA since it was read.
    secret.metadata.resource_version = found.resource_version();
    apply(client, ensemble, &secret).await?;
    tracing::info!(ensemble = ensemble.names.name, asked_at = ensemble.ca_rotated_at, "replaced the CA");
    Ok(ca)
}

fn generate(ensemble: &Ensemble, now: Timestamp) -> Result<(Pair, Secret), Error> {
    let names = &ensemble.names;
    let ca = new_ca(&format!("{}/{}", names.namespace, names.name), now)?;
    let data = [("ca.crt".to_owned(), bytes(&ca.certificate)), ("ca.key".to_owned(), bytes(&ca.key))];
    let mut secret = secret(ensemble, names.ca_secret(), data.into());
    if let Some(at) = ensemble.ca_rotated_at.clone() {
        secret.annotations_mut().insert(CA_ROTATED_AT_ANNOTATION.to_owned(), at);
    }
    Ok((ca, secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    fn ensemble(annotations: &str, tls: &str) -> Ensemble {
        let manifest = format!(
            "{{apiVersion: zkensemble.dev/v1alpha1, kind: ZkEnsemble, \
             metadata: {{name: shop, namespace: retail, uid: u, annotations: {{{annotations}}}}}, \
             spec: {{replicas: 3, storage: {{size: 5Gi}}, tls: {{{tls}}}}}}}"
        );
        Ensemble::resolve(crate::tests::from_yaml(&manifest).unwrap())
    }

    #[test]
    fn the_ca_is_replaced_when_it_is_old_or_when_a_new_request_is_made() {
        let now = Timestamp::now();
        let at = |days| Timestamp::from_second(now.as_second() + days * DAY).unwrap();
        let first = ensemble("", "");
        let (ca, secret) = generate(&first, now).unwrap();
        let known = Certificates { trusted: vec![ca.authority()], ..Certificates::default() };
        let is_replaced =
            |ensemble: &Ensemble, secret: &Secret, days| is_replaced(ensemble, secret, &ca, &known, at(days));
        assert!(!is_replaced(&first, &secret, 6 * 365));
        assert!(is_replaced(&first, &secret, 7 * 365));

        let asked = ensemble("zkensemble.dev/caRotatedAt: today", "");
        assert!(is_replaced(&asked, &secret, 0));
        let (_, answered) = generate(&asked, now).unwrap();
        assert!(!is_replaced(&asked, &answered, 0));
        assert!(!is_replaced(&first, &answered, 0), "the annotation was removed");
        assert!(is_replaced(&ensemble("zkensemble.dev/caRotatedAt: tomorrow", ""), &answered, 0));

        // An earlier replacement is still in progress.
        let busy = Certificates { trusted: vec![ca.authority(), ca.authority()], ..Certificates::default() };
        assert!(!super::is_replaced(&asked, &secret, &ca, &busy, now));
    }

    #[test]
    fn the_ca_of_a_user_is_the_first_certificate_and_has_to_fit_its_key() {
        let now = Timestamp::now();
        let named = ensemble("", "internal: {caSecretRef: {name: zk-ca-of-ours}}");
        assert_eq!(secret_name(&named), "zk-ca-of-ours");
        let [own, root] = [(); 2].map(|()| new_ca("ca", now).unwrap());
        let read = |chain: &str, key: &str| {
            let data = [("tls.crt".to_owned(), bytes(chain)), ("tls.key".to_owned(), bytes(key))];
            let secret = Secret { data: Some(data.into()), ..Secret::default() };
            read(&secret, ["tls.crt", "tls.key"], &named.names, now)
        };
        let chain = format!("{}{}", own.certificate, root.certificate);
        assert_eq!(read(&chain, &own.key).unwrap().authority(), own.authority());
        assert_eq!(read(&chain, &root.key).unwrap_err(), ("tls.key", None));
        assert_eq!(read("", &own.key).unwrap_err(), ("tls.crt", Some(PemError::NoCertificate)));
        let error = NoCa {
            secret: "theirs".to_owned(),
            key: "tls.key",
            fault: Some(PemError::WideText),
            is_ours: false,
        }
        .error();
        assert!(error.chain().contains("UTF-16"));
        assert_eq!(error.reason(), "CASecretUnusable");
        assert!(error.to_string().contains("ECDSA P-384"), "the accepted types of keys are named");
    }
}
