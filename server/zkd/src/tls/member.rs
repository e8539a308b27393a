//! TLS between the servers of a `zoo.cfg`, with the certificates that `ssl.quorum.keyStore` and `ssl.quorum.trustStore`
//! name.
//!
//! Both sides show a certificate. The connecting side also checks the host's name. As in ZooKeeper, the accepting side
//! does so only with `fips-mode=false` ([`callers`]). Otherwise every certificate that the trust store accepts counts as
//! a member, so each ensemble needs its own trust store.
//!
//! The files are read for each connection, and used if they are consistent. So certificates are renewed without a
//! restart.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::RwLock;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore, ServerConfig,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::KeyUsage;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};
use zke_consensus::grpc::StoreTls;

use super::ca_leaf::CaLeaf;
use super::verifier::{check_validity, is_signer, only_signers};
use super::{Contents, TlsError, callers, provider, subject};
use crate::config::{HostNames, QuorumTls};
use crate::followed_files::FollowedFiles;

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
    let accepting = Arc::clone(&current);
    Ok(StoreTls {
        connecting: Box::new(move || Ok(current.configs().0)),
        accepting: Box::new(move || Ok(accepting.configs().1)),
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
    /// Reloads the files, and returns the current TLS configurations.
    fn configs(&self) -> Configs {
        let read = || Contents::read(&self.settings.stores);
        self.files.reload(read, |contents| {
            *self.configs.write() = configs(&self.settings, contents)?;
            Ok(())
        });
        self.configs.read().clone()
    }
}

fn configs(settings: &QuorumTls, contents: &Contents) -> Result<Configs, TlsError> {
    let provider = Arc::new(provider(&[])?);
    let setup = |error: Error| TlsError::Setup(Box::new(error));
    let certified = contents.certified_key(&settings.stores, &provider)?;
    let verifier = MemberVerifier::new(contents.anchors(&settings.stores)?, settings.names, &provider)?;
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let mut connecting = builder
        .with_protocol_versions(&[&TLS13])
        .map_err(setup)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    connecting.alpn_protocols = vec![HTTP2.to_vec()];
    // Each connection shows its certificate again.
    connecting.resumption = Resumption::disabled();
    let mut accepting = (*contents.server_config(&settings.stores)?).clone();
    accepting.alpn_protocols = vec![HTTP2.to_vec()];
    Ok((Arc::new(connecting), Arc::new(accepting)))
}

/// Decides whether the server at the other end of a connection is a member.
#[derive(Debug)]
struct MemberVerifier {
    anchors: Vec<CertificateDer<'static>>,
    signers: RootCertStore,
    names: HostNames,
    provider: Arc<CryptoProvider>,
}

impl MemberVerifier {
    fn new(
        anchors: Vec<CertificateDer<'static>>,
        names: HostNames,
        provider: &Arc<CryptoProvider>,
    ) -> Result<MemberVerifier, TlsError> {
        let mut signers = RootCertStore::empty();
        for anchor in anchors.iter().filter(|anchor| is_signer(anchor)) {
            signers.add(anchor.clone()).map_err(|error| TlsError::Setup(Box::new(error)))?;
        }
        Ok(MemberVerifier { anchors, signers, names, provider: Arc::clone(provider) })
    }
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
        let (_, own) = X509Certificate::from_der(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        let intermediates = &only_signers(intermediates);
        if self.anchors.contains(end_entity) {
            check_validity(&own, i64::try_from(now.as_secs()).unwrap_or(i64::MAX))?;
        } else if let Some(leaf) = CaLeaf::parse(end_entity) {
            leaf.verify(&self.signers, intermediates, KeyUsage::server_auth(), now, algorithms)?;
        } else {
            let parsed = ParsedCertificate::try_from(end_entity)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.signers,
                intermediates,
                now,
                algorithms,
            )?;
        }
        let host = server_name.to_str();
        if self.names == HostNames::Any || is_named(&own, &host) {
            return Ok(ServerCertVerified::assertion());
        }
        let mismatch = format!(
            "its certificate does not name {host}: issue a certificate for this host, or set ssl.quorum.hostnameVerification=false"
        );
        Err(CertificateError::Other(OtherError(Arc::new(io::Error::other(mismatch)))).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns whether a certificate is for this host. As in ZooKeeper, the common name counts if there are no alternative
/// names, which keytool writes only on request.
pub(super) fn is_named(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let Ok(alternatives) = certificate.subject_alternative_name() else { return false };
    let names = alternatives.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
    let mut named = names
        .iter()
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(is_host(name, host)),
            GeneralName::IPAddress(bytes) => Some(ip(bytes).is_some_and(|ip| host.parse() == Ok(ip))),
            _ => None,
        })
        .peekable();
    if named.peek().is_some() {
        return named.any(|matches| matches);
    }
    let common = subject::complete(certificate.subject()).and_then(|name| name.iter_common_name().next());
    common.and_then(|name| name.as_str().ok()).is_some_and(|name| is_host(name, host))
}

/// Compares a name in a certificate with a host. As in ZooKeeper, one `*` matches a DNS label or a part of one.
fn is_host(name: &str, host: &str) -> bool {
    let (name, host) = (name.to_ascii_lowercase(), host.to_ascii_lowercase());
    let Some((prefix, suffix)) = name.split_once('*') else { return name == host };
    let matched = host.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
    matched.is_some_and(|part| !part.contains('.')) && host.parse::<IpAddr>().is_err()
}

fn ip(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    fn certificate(common_name: &str, names: &[&str]) -> Vec<u8> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params.subject_alt_names = names
            .iter()
            .map(|name| match name.parse() {
                Ok(ip) => SanType::IpAddress(ip),
                Err(_) => SanType::DnsName((*name).try_into().expect("a name")),
            })
            .collect();
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("a certificate").der().to_vec()
    }

    #[test]
    fn a_certificate_names_its_hosts() {
        for (common_name, names, host, matches) in [
            ("zk-1", &[][..], "ZK-1", true),
            ("zk-1", &[], "zk-2", false),
            ("zk-1", &["zk-2"], "zk-1", false),
            ("x", &["zk-2", "10.0.0.2"], "zk-2", true),
            ("x", &["zk-2", "10.0.0.2"], "10.0.0.2", true),
            ("x", &["zk-2", "fe80::1"], "10.0.0.2", false),
            ("x", &["*.example"], "zk-1.example", true),
            ("x", &["*.example"], "a.zk-1.example", false),
            ("x", &["*.example"], "example", false),
            ("x", &["zk-*.example"], "ZK-1.example", true),
            ("x", &["zk-*.example"], "app.example", false),
            ("x", &["*.0.0.2"], "10.0.0.2", false),
        ] {
            let der = certificate(common_name, names);
            let (_, parsed) = X509Certificate::from_der(&der).expect("a certificate");
            assert_eq!(is_named(&parsed, host), matches, "{common_name} {names:?} {host}");
        }
    }
}
