//! TLS for clients. This file has the CA, the server and the client that the tests in the folder share.

mod certificates;
mod connections;
mod renewal;

use std::fs;
use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rcgen::{CertificateParams, DnType};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
    SupportedProtocolVersion, version,
};
use tempfile::TempDir;
use zke_test_ca::{Certified, named};
use zke_test_client::raw::{self, Raw};

use crate::client::server::Server;

/// A CA and the certificates that it signs, as PEM.
struct Authority(Certified);

impl Authority {
    fn new() -> Authority {
        Authority(Certified::ca())
    }

    fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns a certificate for `name` with its key.
    fn leaf(&self, name: &str) -> String {
        self.leaf_of(name, |_| {})
    }

    fn leaf_of(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> String {
        let mut params = named(name, &["localhost"]);
        params.distinguished_name.push(DnType::OrganizationName, "zke");
        change(&mut params);
        self.0.issue(params).pem_with_key()
    }
}

/// A server's files, and the server.
struct Secure {
    authority: Authority,
    dir: TempDir,
    server: Server,
}

impl Secure {
    fn start(properties: &[(&str, &str)]) -> Secure {
        let authority = Authority::new();
        let dir = TempDir::new().unwrap();
        fs::write(dir.path().join("server.pem"), authority.leaf("localhost")).unwrap();
        fs::write(dir.path().join("ca.pem"), authority.pem()).unwrap();
        let server = start(&dir.path().join("server.pem"), &dir.path().join("ca.pem"), properties);
        Secure { authority, dir, server }
    }

    fn secure(&self) -> SocketAddr {
        self.server.secure.unwrap()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.dir.path().join(file), text).unwrap();
    }
}

fn start(key_store: &Path, trust_store: &Path, properties: &[(&str, &str)]) -> Server {
    let (key_store, trust_store) = (key_store.display().to_string(), trust_store.display().to_string());
    let mut all = vec![
        ("secureClientPort", "2281"),
        ("zookeeper.ssl.keyStore.location", key_store.as_str()),
        ("zookeeper.ssl.trustStore.location", trust_store.as_str()),
        ("zookeeper.maxClientCnxns", "0"),
    ];
    all.extend(properties);
    Server::start_with(&all)
}

/// A verifier that accepts any server certificate, as clients of ZooKeeper often do.
#[derive(Debug)]
struct AcceptAllVerifier;

impl ServerCertVerifier for AcceptAllVerifier {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    // The certificate may be of version 1, which rustls does not parse. These tests are about the client's identity.
    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

const VERSIONS: [&SupportedProtocolVersion; 2] = [&version::TLS12, &version::TLS13];

/// Returns the client's side of a handshake; `identity` is a certificate with its key, as PEM.
fn client(identity: Option<&str>, version: &'static SupportedProtocolVersion) -> ClientConnection {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAllVerifier));
    let config = match identity {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let chain = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap();
            let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).unwrap();
            let key = aws_lc_rs::default_provider().key_provider.load_private_key(key).unwrap();
            let certified = rustls::sign::CertifiedKey::new(chain, key);
            builder.with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(certified)))
        }
    };
    ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap()
}

/// Does the whole handshake.
fn dial_with(
    server: SocketAddr,
    identity: Option<&str>,
    version: &'static SupportedProtocolVersion,
) -> std::io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let mut stream = StreamOwned::new(client(identity, version), raw::dial(server));
    while stream.conn.is_handshaking() {
        stream.conn.complete_io(&mut stream.sock)?;
    }
    Ok(stream)
}

fn dial(server: SocketAddr, identity: Option<&str>) -> std::io::Result<Raw> {
    dial_with(server, identity, &version::TLS13).map(Raw::over)
}

/// Opens a session with this identity; `None` if the server refuses it.
fn session(
    server: SocketAddr,
    identity: Option<&str>,
    version: &'static SupportedProtocolVersion,
) -> Option<Raw> {
    session_over(dial_with(server, identity, version).ok()?)
}

fn session_over(mut stream: StreamOwned<ClientConnection, TcpStream>) -> Option<Raw> {
    // In TLS 1.3, the client finishes before the server has checked its certificate.
    let mut out = bytes::BytesMut::new();
    raw::new_session().encode(&mut out);
    std::io::Write::write_all(&mut stream, &out).ok()?;
    let mut answer = [0; 4 + 37];
    stream.read_exact(&mut answer).ok()?;
    Some(Raw::over(stream))
}
