//! Certificates for tests, each with a new key. All functions panic if a name or a parameter is invalid.
//!
//! This is not part of `zke-kit`, so that `cargo xtask` starts without compiling a library for cryptography.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// A certificate with its key. It can sign others even if it is no CA, so that tests can make invalid chains.
#[derive(Debug)]
pub struct Certified(CertifiedIssuer<'static, KeyPair>);

impl Certified {
    /// A new root CA. All of them have the same name.
    pub fn ca() -> Self {
        Self::self_signed(ca_named("the CA"))
    }

    pub fn self_signed(params: CertificateParams) -> Self {
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub fn issue(&self, params: CertificateParams) -> Self {
        Self(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.0).unwrap())
    }

    pub fn pem(&self) -> String {
        self.0.pem()
    }

    pub fn key_pem(&self) -> String {
        self.0.key().serialize_pem()
    }

    /// The content of a key store.
    pub fn pem_with_key(&self) -> String {
        self.pem() + &self.key_pem()
    }

    pub fn der(&self) -> &CertificateDer<'static> {
        self.0.der()
    }

    pub fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::Pkcs8(self.0.key().serialize_der().into())
    }
}

/// Parameters with these DNS names and IP addresses.
pub fn for_hosts(hosts: &[&str]) -> CertificateParams {
    CertificateParams::new(hosts.iter().copied().map(str::to_owned).collect::<Vec<_>>()).unwrap()
}

/// Like [`for_hosts`], with a common name.
pub fn named(common_name: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = for_hosts(hosts);
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

pub fn ca_named(common_name: &str) -> CertificateParams {
    let mut params = named(common_name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

/// Parameters of an identity inside an ensemble, for both sides of a connection.
pub fn for_uris(uris: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params.subject_alt_names = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())).collect();
    params
}
