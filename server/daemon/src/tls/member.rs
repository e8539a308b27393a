//! TLS between the servers of a `zoo.cfg`, with the certificates that `ssl.quorum.keyStore` and `ssl.quorum.trustStore`
//! name.
//!
//! Both sides show a certificate. The connecting side also checks the host's name. As in ZooKeeper, the accepting side
//! does so only with `fips-mode=false` ([`callers`]). Otherwise every certificate that the trust store accepts counts as
//! a member, so each ensemble needs its own trust store.
//!
//! The files are read every second, and used if they are consistent. So certificates are renewed without a restart.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::client::Resumption;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, Error, OtherError, ServerConfig, SupportedProtocolVersion};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zke_consensus::transport::grpc::StoreTls;

use super::host_name::is_named;
use super::trust_store::TrustStore;
use super::usage::Usage;
use super::{Contents, TlsError, callers, provider};
use crate::config::{HostNames, QuorumTls};
use crate::files::followed_files::{FollowedFiles, reload_regularly};

/// The name of gRPC's protocol in a handshake.
const HTTP2: &[u8] = b"h2";

/// Reads the files, so that a server does not start with unusable ones.
///
/// # Errors
/// [`TlsError`], which names the file.
pub fn load(settings: QuorumTls) -> Result<StoreTls, TlsError> {
    let callers = (settings.caller_names == HostNames::Checked).then_some(callers::check as _);
    let contents = Contents::read(&settings.stores)?;
    let configs = RwLock::new(configs(&settings, &contents)?);
    let files = FollowedFiles::new("TLS certificates for servers", contents);
    let current = Arc::new(Current { settings, configs, files });
    reload_regularly(&current, Current::reload).map_err(|error| TlsError::Setup(Box::new(error)))?;
    let accepting = Arc::clone(&current);
    Ok(StoreTls {
        connecting: Box::new(move || Ok(current.configs.read().0.clone())),
        accepting: Box::new(move || Ok(accepting.configs.read().1.clone())),
        callers,
    })
}

type Configs = (Arc<ClientConfig>, Arc<ServerConfig>);

struct Current {
    settings: QuorumTls,
    configs: RwLock<Configs>,
    files: FollowedFiles<Contents>,
}

impl Current {
    fn reload(&self) {
        let read = || Contents::read(&self.settings.stores);
        self.files.reload(read, |contents| {
            *self.configs.write() = configs(&self.settings, contents)?;
            Ok(())
        });
    }
}

/// Reads the files for a connection to a server of Apache ZooKeeper, whose older versions have only TLS 1.2.
///
/// # Errors
/// [`TlsError`], which names the file.
pub fn to_zookeeper(settings: &QuorumTls) -> Result<Arc<ClientConfig>, TlsError> {
    connecting(settings, &Contents::read(&settings.stores)?, rustls::ALL_VERSIONS).map(Arc::new)
}

fn connecting(
    settings: &QuorumTls,
    contents: &Contents,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, TlsError> {
    let provider = Arc::new(provider(&[])?);
    let setup = |error: Error| TlsError::Setup(Box::new(error));
    let certified = contents.certified_key(&settings.stores, &provider)?;
    let trusted = TrustStore::new(contents.anchors(&settings.stores)?, settings.names, &provider)?;
    check_own(&certified.cert, &trusted, &settings.stores.key_store.path)?;
    let verifier = MemberVerifier { trusted, names: settings.names };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let mut connecting = builder
        .with_protocol_versions(versions)
        .map_err(setup)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    // Each connection shows its certificate again.
    connecting.resumption = Resumption::disabled();
    Ok(connecting)
}

fn configs(settings: &QuorumTls, contents: &Contents) -> Result<Configs, TlsError> {
    let mut connecting = connecting(settings, contents, &[&TLS13])?;
    connecting.alpn_protocols = vec![HTTP2.to_vec()];
    let mut accepting = (*contents.server_config(&settings.stores, settings.caller_names)?).clone();
    accepting.alpn_protocols = vec![HTTP2.to_vec()];
    Ok((Arc::new(connecting), Arc::new(accepting)))
}

/// Refuses this server's chain if a trusted CA has issued it in a form that no server accepts. Other failures are
/// ignored, because the other servers may have other trust stores.
fn check_own(chain: &[CertificateDer<'_>], trusted: &TrustStore, path: &Path) -> Result<(), TlsError> {
    let [own, intermediates @ ..] = chain else { return Ok(()) };
    let now = UnixTime::now();
    let verify = |usage| trusted.verify_chain(own, intermediates, usage, now);
    // webpki checks the usage before the issuer, so a wrong usage would hide whether the CA is trusted.
    match verify(Usage::Ignored) {
        Err(CertificateError::UnsupportedSignatureAlgorithmContext { .. }) => {
            Err(TlsError::Signature { path: path.to_owned() })
        }
        Ok(()) if verify(Usage::Server).is_err() || verify(Usage::Client).is_err() => {
            Err(TlsError::Usage { path: path.to_owned() })
        }
        _ => Ok(()),
    }
}

/// Decides whether the server at the other end of a connection is a member.
#[derive(Debug)]
struct MemberVerifier {
    trusted: TrustStore,
    names: HostNames,
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trusted.verify_chain(end_entity, intermediates, Usage::Server, now)?;
        let (_, own) = X509Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        let host = server_name.to_str();
        if self.names == HostNames::Any || is_named(&own, &host) {
            return Ok(ServerCertVerified::assertion());
        }
        let mismatch = format!(
            "its certificate does not name {host}: issue a certificate for this host, or set ssl.quorum.hostnameVerification=false"
        );
        Err(CertificateError::Other(OtherError(Arc::new(io::Error::other(mismatch)))).into())
    }

    zke_net::forward_signature_checks!(trusted);
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{
        self, Any, ClientAuth as ForClients, CodeSigning, ServerAuth as ForServers,
    };
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyUsagePurpose};
    use rustls::sign::CertifiedKey;
    use rustls_pki_types::PrivateKeyDer;
    use rustls_pki_types::pem::PemObject as _;
    use tokio_rustls::{TlsAcceptor, TlsConnector};
    use zke_test_ca::{Certified, for_hosts};

    use super::*;
    use crate::config::{ClientAuth, Store, StoreKind, Tls, Versions};

    /// A certificate of version 1 for the host `zk-1`, and its key.
    const VERSION1: &str = include_str!("../../../key-stores/src/testdata/version1.pem");
    const VERSION1_CA: &str = include_str!("../../../key-stores/src/testdata/version1-ca.pem");

    fn configs_of(key_store: &str, trust_store: &str) -> Result<Configs, TlsError> {
        let folder = tempfile::tempdir().unwrap();
        let store = |name: &str, pem: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, pem).unwrap();
            Store { path, kind: StoreKind::Pem, password: None }
        };
        let stores = Tls {
            key_store: store("own.pem", key_store),
            key_file: None,
            trust_store: Some(store("trusted.pem", trust_store)),
            client_auth: ClientAuth::Need,
            versions: Versions { tls12: false, tls13: true },
            cipher_suites: Vec::new(),
            handshakes_max: 1,
        };
        let tls = load(QuorumTls { stores, names: HostNames::Checked, caller_names: HostNames::Any })?;
        Ok(((tls.connecting)().unwrap(), (tls.accepting)().unwrap()))
    }

    /// Returns why a server does not start with these stores, or an empty text.
    fn refusal(key_store: &str, trust_store: &str) -> String {
        configs_of(key_store, trust_store).err().map(|error| error.to_string()).unwrap_or_default()
    }

    /// Performs a handshake in memory, and returns the first error of the connecting or the accepting side.
    async fn handshake((connecting, accepting): Configs, host: &'static str) -> Result<(), String> {
        let (near, far) = tokio::io::duplex(64 << 10);
        let (connected, accepted) = tokio::join!(
            TlsConnector::from(connecting).connect(ServerName::try_from(host).unwrap(), near),
            TlsAcceptor::from(accepting).accept(far)
        );
        connected.and(accepted).map(drop).map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn servers_with_certificates_of_version_1_connect_to_each_other() {
        let (connecting, accepting) = configs_of(VERSION1, VERSION1_CA).unwrap();
        for trusted in [VERSION1_CA, VERSION1] {
            assert_eq!(handshake(configs_of(VERSION1, trusted).unwrap(), "zk-1").await, Ok(()));
        }

        let (of_other_ca, _) =
            configs_of(VERSION1, include_str!("../../../key-stores/src/testdata/ca.pem")).unwrap();
        let other_key =
            PrivateKeyDer::from_pem_slice(include_bytes!("../../../key-stores/src/testdata/sha1.pem"))
                .unwrap();
        let other_key = provider(&[]).unwrap().key_provider.load_private_key(other_key).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(VERSION1.as_bytes()).unwrap()];
        let mut without_key = ServerConfig::clone(&accepting);
        without_key.cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, other_key)));
        for (sides, host, expected) in [
            ((Arc::clone(&connecting), Arc::clone(&accepting)), "zk-2", "does not name zk-2"),
            ((of_other_ca, accepting), "zk-1", "UnknownIssuer"),
            ((connecting, Arc::new(without_key)), "zk-1", "BadSignature"),
        ] {
            let error = handshake(sides, host).await.unwrap_err();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }

    #[tokio::test]
    async fn servers_connect_with_an_expired_certificate_only_if_it_is_in_the_trust_store() {
        let (own, ca) = issued_with(|own| own.not_after = rcgen::date_time_ymd(2001, 1, 1));
        assert_eq!(handshake(configs_of(&own, &own).unwrap(), "zk-1").await, Ok(()));
        let error = handshake(configs_of(&own, &ca).unwrap(), "zk-1").await.unwrap_err();
        assert!(error.contains("expired"), "{error}");
    }

    #[test]
    fn a_server_does_not_start_with_sha1_or_a_short_key() {
        let (ca, sha1) = (
            include_str!("../../../key-stores/src/testdata/ca.pem"),
            include_str!("../../../key-stores/src/testdata/sha1.pem"),
        );
        for (own, advice) in
            [(include_str!("../../../key-stores/src/testdata/rsa-1024.pem"), "2,048"), (sha1, "SHA-1")]
        {
            let error = refusal(own, ca);
            assert!(error.contains("own.pem") && error.contains(advice), "{advice}: {error}");
        }
        let error = refusal(include_str!("../../../key-stores/src/testdata/version1-sha1.pem"), VERSION1_CA);
        assert!(error.contains("SHA-1"), "{error}");
        assert_eq!(refusal(sha1, sha1), "", "the signature of a trusted certificate is not verified");
    }

    fn issued(usages: &[ExtendedKeyUsagePurpose], is_ca: IsCa) -> (String, String) {
        issued_with(|own| (own.extended_key_usages, own.is_ca) = (usages.to_vec(), is_ca))
    }

    /// Returns a key store for the host `zk-1`, and a trust store with its CA.
    fn issued_with(change: impl FnOnce(&mut CertificateParams)) -> (String, String) {
        let (ca, mut own) = (Certified::ca(), for_hosts(&["zk-1"]));
        change(&mut own);
        (ca.issue(own).pem_with_key(), ca.pem())
    }

    #[test]
    fn a_server_does_not_start_with_a_certificate_for_only_one_side_of_a_connection() {
        for usage in [ForServers, ForClients, CodeSigning] {
            for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
                let (own, trusted) = issued(std::slice::from_ref(&usage), is_ca);
                let error = refusal(&own, &trusted);
                assert!(error.contains("clientAuth"), "{usage:?}: {error}");
                // The other servers may have this certificate itself in their trust stores.
                assert_eq!(refusal(&own, include_str!("../../../key-stores/src/testdata/ca.pem")), "");
            }
        }
    }

    #[test]
    fn the_netscape_type_of_a_certificate_is_checked() {
        // The highest bit is for clients, and the next one for servers.
        for (bits, is_refused) in [(0x40, true), (0xc0, false)] {
            let types = rcgen::CustomExtension::from_oid_content(
                &[2, 16, 840, 1, 113_730, 1, 1],
                vec![3, 2, 6, bits],
            );
            let (own, trusted) = issued_with(|own| own.custom_extensions.push(types));
            assert_eq!(refusal(&own, &trusted).contains("nsCertType"), is_refused);
        }
    }

    #[test]
    fn a_usage_whose_number_overflows_is_not_any_usage() {
        // A list with the OID 2.5.29.37.(2^70).
        let usages = [&[0x30, 16, 6, 14, 0x55, 29, 37, 0x81][..], &[0x80; 9], &[0]].concat();
        let extension = rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 37], usages);
        let (own, trusted) = issued_with(|own| own.custom_extensions.push(extension));
        assert!(refusal(&own, &trusted).contains("clientAuth"));
    }

    #[test]
    fn a_server_does_not_start_with_a_key_that_may_not_sign() {
        let (own, trusted) = issued_with(|own| own.key_usages = vec![KeyUsagePurpose::KeyAgreement]);
        let error = refusal(&own, &trusted);
        assert!(error.contains("digitalSignature") && error.contains("Intermediate"), "{error}");
    }

    #[tokio::test]
    async fn servers_with_certificates_for_both_sides_or_any_usage_connect_to_each_other() {
        for usages in [vec![ForServers, ForClients], vec![], vec![Any]] {
            for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
                let (own, trusted) = issued(&usages, is_ca);
                assert_eq!(
                    handshake(configs_of(&own, &trusted).unwrap(), "zk-1").await,
                    Ok(()),
                    "{usages:?}"
                );
            }
        }
    }
}
