//! Connects to a server, with or without TLS.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use zke_test_client::Stream;

#[derive(Clone)]
pub struct Target {
    pub address: SocketAddr,
    pub tls: Option<Arc<ClientConfig>>,
}

impl Target {
    /// Opens a connection, and offers these application protocols in the TLS handshake.
    pub async fn connect(&self, protocols: Vec<Vec<u8>>) -> Result<Box<dyn Stream>> {
        let address = self.address;
        let stream =
            TcpStream::connect(address).await.with_context(|| format!("cannot connect to {address}"))?;
        stream.set_nodelay(true)?;
        let Some(tls) = self.tls.clone() else { return Ok(Box::new(stream)) };
        let stream = TlsConnector::from(tls).with_alpn(protocols).connect(address.ip().into(), stream).await;
        Ok(Box::new(stream.with_context(|| format!("the TLS handshake with {address} failed"))?))
    }
}

/// Returns the settings of a client that trusts the CA in this PEM file.
pub fn trusting(file: &str) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file)?)?;
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    Ok(Arc::new(
        builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth(),
    ))
}
