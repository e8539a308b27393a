//! TLS for clients: rustls, versions 1.2 and 1.3, with the files that ZooKeeper's `ssl.*` keys name.
//!
//! Certificates, keys and trusted CAs are read again when their files change. An open connection keeps its certificate,
//! so a renewal drops no session; a new connection gets the new one. If the files do not fit together, for example
//! between the writes of two of them, the previous ones stay in use and a warning is logged. TLS sessions are not
//! resumed: each connection shows its certificate again, and the current CA has to accept it.
//!
//! A client's certificate is admitted by the CAs and the revocations that are in use when its handshake ends, and only
//! if these CAs include the one that the revocations are for.
//!
//! The certificates of ZkUsers count even with `ssl.clientAuth=none`. All others are then ignored.
//!
//! The caller limits the duration of handshakes, and this module their number. The host name of a client is never
//! looked up or compared.

mod ca_leaf;
mod callers;
mod host_name;
#[cfg(any(test, fuzzing))]
pub(crate) mod hostile;
mod keystore;
pub(crate) mod member;
mod paced;
mod password;
mod records;
mod trust_store;
mod usage;
mod verifier;

use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::{Acceptor, NoServerSessionStorage};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedProtocolVersion};
use rustls_pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zke_front::auth::config::AuthConfig;
use zke_front::auth::revocation::ClientCertificate;
use zke_key_stores::subject;
use zke_net::accepted::AcceptedSocket;
use zke_net::certificate::UserCertificates;
use zke_net::file_name::shown;
use zke_net::pem;

use crate::config::{ClientAuth, HostNames, Store, StoreKind, Tls, Versions};
use crate::files::followed_files::FollowedFiles;
use keystore::KeyPair;
use password::StorePassword;
use verifier::ClientVerifier;

pub use keystore::StoreError;
pub use paced::PacedSocket;
pub use records::MessageRecords;

/// First byte of every TLS handshake. No plain-text message of ZooKeeper's clients begins with it: that would be a
/// frame of more than 300 MiB.
const HANDSHAKE: u8 = 0x16;

/// Time limit from a client's hello to the end of the handshake: two round trips and its signature.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest time that a handshake counts against the limit on simultaneous handshakes. With that limit, the first of
/// many clients finish early instead of all finishing late. One handshake needs about a millisecond of CPU time. A
/// client that is slower than this constant costs only memory, which [`zke_net::slots`] bounds, and must not delay
/// others.
const TURN: Duration = Duration::from_millis(100);

/// The TLS side of a server.
pub struct ClientTls {
    settings: Tls,
    current: RwLock<Arc<Trust>>,
    files: FollowedFiles<Contents>,
    handshakes: Semaphore,
}

/// One version of everything that admits a client.
#[derive(Clone)]
struct Trust {
    config: Arc<ServerConfig>,
    /// Takes the place of a `config` that asks for no certificate, while a ZkUser has one.
    for_users: Option<Arc<ServerConfig>>,
    /// The certificates with which clients are verified.
    anchors: Vec<CertificateDer<'static>>,
    users: Option<UserCertificates>,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}", shown(path))]
    Read { path: PathBuf, source: io::Error },
    /// The value is not shown, because it may be the password.
    #[error("cannot read the password of {}: passwordPath must be the path of a file", store.display())]
    PasswordPath { store: PathBuf, source: io::Error },
    #[error("cannot use {}", path.display())]
    Store { path: PathBuf, source: StoreError },
    #[error("cannot use the key of {}: use RSA with 2,048 to 8,192 bits, ECDSA or Ed25519", path.display())]
    Key { path: PathBuf, source: rustls::Error },
    #[error(
        "the other servers would refuse the certificate in {}, because its chain has an unsupported signature, such as \
         SHA-1 or RSA-PSS with a long salt: issue it again with SHA-256",
        path.display()
    )]
    Signature { path: PathBuf },
    #[error(
        "the other servers would refuse the certificate in {}, because its key usages do not fit. Each \
         server is both a TLS server and a TLS client of the others, even with ssl.quorum.clientAuth=none. \
         Issue the certificate again with the extended key usages serverAuth and clientAuth, the key usage \
         digitalSignature, and no nsCertType. Intermediate certificates must also allow both extended key \
         usages",
        path.display()
    )]
    Usage { path: PathBuf },
    #[error("the certificate and the key of {} do not match: use the private key for which this certificate \
             was issued, or replace both", path.display())]
    Mismatch { path: PathBuf },
    #[error(
        "none of the cipher suites in ssl.ciphersuites is supported: remove the line to use all that are safe"
    )]
    NoCipherSuite,
    #[error("cannot set up TLS: check the certificates of ssl.keyStore and ssl.trustStore")]
    Setup(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl ClientTls {
    /// Reads the certificates and the key.
    ///
    /// # Errors
    /// [`TlsError`], which names the file.
    pub fn load(settings: &Tls, users: Option<UserCertificates>) -> Result<Self, TlsError> {
        let contents = Contents::read(settings)?;
        let current = Arc::new(contents.trust(settings, users)?);
        let handshakes = Semaphore::new(settings.handshakes_max.min(Semaphore::MAX_PERMITS));
        Ok(Self {
            settings: settings.clone(),
            current: RwLock::new(current),
            files: FollowedFiles::new("TLS certificates for clients", contents),
            handshakes,
        })
    }

    /// Reloads the certificates and the key, and starts to use them together with `users`. If the files are unusable,
    /// `users` still take effect.
    pub fn reload(&self, users: Option<UserCertificates>) {
        let mut next = Trust { users, ..Trust::clone(&self.current()) };
        let read = || Contents::read(&self.settings);
        self.files.reload(read, |contents| {
            next = contents.trust(&self.settings, next.users.clone())?;
            Ok(())
        });
        *self.current.write() = Arc::new(next);
    }

    /// Performs the handshake on a new connection. After the client's hello, the handshake waits for a permit and holds
    /// it for at most [`TURN`]. So silent or stalled clients cannot block others. `begin` is called with the
    /// permit held.
    ///
    /// # Errors
    /// The client does not use TLS, shows no trusted certificate or a revoked one, or takes longer than
    /// [`HANDSHAKE_TIMEOUT`]; or `begin` returns false.
    pub async fn accept(
        &self,
        stream: AcceptedSocket,
        begin: impl FnOnce() -> bool,
    ) -> io::Result<TlsStream<PacedSocket>> {
        let greeted = LazyConfigAcceptor::new(Acceptor::default(), PacedSocket::new(stream)).await?;
        let turn = self.handshakes.acquire().await.map_err(io::Error::other)?;
        if !begin() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let used = self.current();
        let mut handshake = pin!(timeout(HANDSHAKE_TIMEOUT, greeted.into_stream(used.config())));
        let early = timeout(TURN, &mut handshake).await;
        drop(turn);
        let stream = match early {
            Ok(done) => done?,
            Err(_) => handshake.await?,
        };
        let stream = stream.map_err(verifier::explain)?;
        let leaf = stream.get_ref().1.peer_certificates().unwrap_or_default().first();
        match leaf.and_then(|leaf| self.current().refusal(leaf, &used)) {
            Some(reason) => Err(io::Error::new(io::ErrorKind::InvalidData, reason)),
            None => Ok(stream),
        }
    }

    /// Returns the subject of the client's verified certificate, in ZooKeeper's format, and the certificate if a file with
    /// users can revoke it.
    pub fn client_identity(
        &self,
        stream: &TlsStream<PacedSocket>,
        auth_config: &AuthConfig,
    ) -> (Option<String>, Option<Arc<ClientCertificate>>) {
        let leaf = stream.get_ref().1.peer_certificates().unwrap_or_default().first();
        let leaf = leaf
            .filter(|leaf| !verifier::is_ignored(leaf, self.settings.client_auth, &self.current().anchors));
        let revocable = leaf.filter(|_| auth_config.accounts.is_some());
        (
            leaf.and_then(|leaf| subject::of(leaf)),
            revocable.map(|leaf| Arc::new(ClientCertificate::new(leaf, auth_config))),
        )
    }

    fn current(&self) -> Arc<Trust> {
        Arc::clone(&self.current.read())
    }
}

impl Trust {
    fn config(&self) -> Arc<ServerConfig> {
        let has_holders = self.users.as_ref().is_some_and(|users| !users.holders.is_empty());
        Arc::clone(self.for_users.as_ref().filter(|_| has_holders).unwrap_or(&self.config))
    }

    /// Returns why a certificate is refused now, although the version `used` has verified it.
    fn refusal(&self, leaf: &CertificateDer<'_>, used: &Trust) -> Option<&'static str> {
        if self.anchors != used.anchors {
            return Some(
                "the trusted CAs changed during the client's TLS handshake: the client must connect again",
            );
        }
        let users = self.users.as_ref()?;
        // The users file revokes only certificates of its own CA, so it has no effect on a trust store without that CA.
        if !pem::first_certificate(users.ca.as_bytes()).is_ok_and(|ca| self.anchors.contains(&ca)) {
            return Some(
                "cannot check whether the client's certificate is revoked: the trust store in use lacks the \
                 CA that zke.usersFile names. If this lasts, add that CA to ssl.trustStore.location",
            );
        }
        users.is_revoked(leaf).then_some(
            "the client's certificate is revoked, because its ZkUser or its Secret was deleted: give the \
             client the certificate of an existing ZkUser",
        )
    }
}

/// Returns whether the first byte is that of a handshake, without consuming it.
///
/// # Errors
/// An error of the socket.
pub async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first == [HANDSHAKE])
}

/// The contents of all files.
#[derive(PartialEq, Eq)]
struct Contents {
    key_store: Vec<u8>,
    key_password: StorePassword,
    key_file: Option<Vec<u8>>,
    trust_store: Option<Vec<u8>>,
    trust_password: StorePassword,
}

impl Contents {
    fn read(settings: &Tls) -> Result<Self, TlsError> {
        let trust_store = settings.trust_store.as_ref();
        Ok(Self {
            key_store: read(&settings.key_store.path)?,
            key_password: StorePassword::read(&settings.key_store)?,
            key_file: settings.key_file.as_deref().map(read).transpose()?,
            trust_store: trust_store.map(|store| read(&store.path)).transpose()?,
            trust_password: trust_store.map_or(Ok(StorePassword::Setting(None)), StorePassword::read)?,
        })
    }

    fn trust(&self, settings: &Tls, users: Option<UserCertificates>) -> Result<Trust, TlsError> {
        let config = self.server_config(settings, HostNames::Any)?;
        let asks = settings.client_auth != ClientAuth::None;
        let anchors = if asks || users.is_some() { self.anchors(settings)? } else { Vec::new() };
        let for_users = (!asks && !anchors.is_empty()).then(|| self.build(settings, Some(HostNames::Any)));
        Ok(Trust { config, for_users: for_users.transpose()?, anchors, users })
    }

    fn server_config(&self, settings: &Tls, names: HostNames) -> Result<Arc<ServerConfig>, TlsError> {
        self.build(settings, (settings.client_auth != ClientAuth::None).then_some(names))
    }

    /// Builds a configuration that asks clients for a certificate, if `names` says how to verify one.
    fn build(&self, settings: &Tls, names: Option<HostNames>) -> Result<Arc<ServerConfig>, TlsError> {
        let mut provider = provider(&settings.cipher_suites)?;
        // The suites decide which key of a store is used.
        provider.cipher_suites.retain(|suite| versions(settings.versions).contains(&suite.version()));
        let provider = Arc::new(provider);
        let certified = self.certified_key(settings, &provider)?;
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(versions(settings.versions))
            .map_err(|error| TlsError::Setup(Box::new(error)))?;
        let builder = match names.filter(|_| settings.trust_store.is_some()) {
            None => builder.with_no_client_auth(),
            Some(names) => {
                let verifier =
                    ClientVerifier::new(self.anchors(settings)?, settings.client_auth, names, &provider)?;
                builder.with_client_cert_verifier(Arc::new(verifier))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Returns the certificates of the trust store; none if there is no store.
    fn anchors(&self, settings: &Tls) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        let Some((store, bytes)) = settings.trust_store.as_ref().zip(self.trust_store.as_ref()) else {
            return Ok(Vec::new());
        };
        self.trust_password
            .unlock(|password| keystore::trusted(store.kind, bytes, password))
            .map_err(|source| TlsError::Store { path: store.path.clone(), source })
    }

    /// Combines certificate and key. rustls' own function refuses certificates of version 1, which ZooKeeper's clients
    /// accept.
    fn certified_key(&self, settings: &Tls, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
        let Store { path, kind, .. } = &settings.key_store;
        let pair = self.key_password.unlock(|password| {
            keystore::key_pair(*kind, &self.key_store, password, self.key_file.as_deref(), provider)
        });
        let KeyPair { chain, key } = pair.map_err(|source| {
            let is_of_key = *kind == StoreKind::Pem && pem::certificates(&self.key_store).is_ok();
            let path = settings.key_file.as_ref().filter(|_| is_of_key).unwrap_or(path);
            TlsError::Store { path: path.clone(), source }
        })?;
        let key = provider.key_provider.load_private_key(key);
        let key = key.map_err(|source| TlsError::Key { path: path.clone(), source })?;
        let leaf = chain.first().map(|leaf| X509Certificate::from_der(leaf));
        let Some(Ok((_, leaf))) = leaf else {
            return Err(TlsError::Store { path: path.clone(), source: StoreError::NoCertificate });
        };
        // A key type that cannot report its public key is accepted without this check.
        if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
            return Err(TlsError::Mismatch { path: path.clone() });
        }
        Ok(CertifiedKey::new(chain, key))
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    std::fs::read(path).map_err(|source| TlsError::Read { path: path.to_owned(), source })
}

/// Returns the provider with these cipher suites, or with all if none is named.
fn provider(names: &[String]) -> Result<CryptoProvider, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    if !names.is_empty() {
        // The configuration uses Java's names. rustls gives the suites of TLS 1.3 another prefix.
        provider.cipher_suites.retain(|suite| {
            let name = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
            names.contains(&name)
        });
    }
    if provider.cipher_suites.is_empty() { Err(TlsError::NoCipherSuite) } else { Ok(provider) }
}

fn versions(versions: Versions) -> &'static [&'static SupportedProtocolVersion] {
    static BOTH: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];
    match versions {
        Versions { tls12: true, tls13: true } => BOTH,
        Versions { tls12: true, .. } => &BOTH[1..],
        Versions { .. } => &BOTH[..1],
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use rustls::{ClientConfig, RootCertStore};
    use rustls_pki_types::ServerName;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::task::yield_now;
    use tokio_rustls::TlsConnector;
    use zke_test_ca::{Certified, for_hosts};

    use super::*;

    /// Returns both sides of TLS for the host `a`.
    fn sides(folder: &Path) -> (ClientTls, TlsConnector) {
        let own = Certified::self_signed(for_hosts(&["a"]));
        let path = folder.join("own.pem");
        std::fs::write(&path, own.pem_with_key()).unwrap();
        let settings = Tls {
            key_store: Store { path, kind: StoreKind::Pem, password: None },
            key_file: None,
            trust_store: None,
            client_auth: ClientAuth::None,
            versions: Versions { tls12: false, tls13: true },
            cipher_suites: Vec::new(),
            handshakes_max: 1,
        };
        let mut roots = RootCertStore::empty();
        roots.add(own.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(provider(&[]).unwrap()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        (ClientTls::load(&settings, None).unwrap(), TlsConnector::from(Arc::new(config)))
    }

    /// Other connections of the thread can run whenever the task of a connection returns from a poll.
    #[tokio::test]
    async fn a_connection_with_many_key_updates_lets_other_connections_run() {
        /// Each group is 30 key updates and one byte of data, 833 bytes in total.
        const GROUPS: usize = 60;
        let folder = tempfile::tempdir().unwrap();
        let (tls, connector) = sides(folder.path());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connected = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        connected.set_nodelay(true).unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        let (server, client) = tokio::join!(
            tls.accept(AcceptedSocket::new(accepted), || true),
            connector.connect(ServerName::try_from("a").unwrap(), connected)
        );
        let (mut server, mut client) = (server.unwrap(), client.unwrap());
        for _ in 0..GROUPS {
            for _ in 0..30 {
                client.get_mut().1.refresh_traffic_keys().unwrap();
            }
            client.write_all(b"x").await.unwrap();
        }
        client.flush().await.unwrap();
        yield_now().await;
        let mut turns = Vec::new();
        poll_fn(|context| {
            let (mut turn, mut data) = (0, [0; GROUPS]);
            while let Poll::Ready(read) = pin!(server.read(&mut data)).poll(context) {
                let bytes = read.unwrap();
                assert_ne!(bytes, 0);
                turn += bytes;
            }
            turns.push(turn);
            if turns.iter().sum::<usize>() == GROUPS { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        assert!(turns.iter().all(|turn| *turn <= GROUPS / 2), "{turns:?}");
    }
}
