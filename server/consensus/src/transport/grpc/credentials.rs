//! The certificates of a member, and the checks of open connections against them. Each check asks for the files
//! again, because they are replaced while the process runs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use zke_admin::roles::Identities;
use zke_net::certificate::{digest_of_cas, issue_of_pem};
use zke_net::tls::{self, ClientIdentity, PeerInfo, TlsError};

use crate::runtime::worker::Worker;

/// The time between two checks whether the certificate with which a stream was opened is still accepted.
const ISSUE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a new stream waits for the present files. After that, it is checked with the previous ones.
const REFRESH_DEADLINE: Duration = Duration::from_millis(200);

/// The PEM files of this member.
#[derive(Clone)]
pub struct PemFiles {
    pub ca: Vec<u8>,
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
    /// Members whose certificate has a lower issue number are refused; see [`zke_net::certificate`].
    pub lowest_issue: u64,
}

/// The [`PemFiles`] without the key. Each outgoing connection keeps those with which it was opened.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct PublicFiles {
    ca: Vec<u8>,
    certificate: Vec<u8>,
    lowest_issue: u64,
}

/// The certificates of one member of one ensemble.
pub struct Credentials {
    pub identities: Identities,
    load: Load,
    cache: Option<Arc<Cache>>,
}

type Load = Box<dyn Fn() -> io::Result<PemFiles> + Send + Sync>;

/// The files at their last read.
struct Cache {
    /// Locked during a read, so that an earlier one cannot replace the result of a later one.
    read: Mutex<Load>,
    last: Mutex<io::Result<PemFiles>>,
    worker: Worker,
}

impl Cache {
    /// Reads the files. While they cannot be read, the previous ones stay in use.
    fn reload(&self) {
        let read = self.read.lock();
        let (files, mut last) = (read(), self.last.lock());
        if files.is_ok() || last.is_err() {
            *last = files;
        }
    }

    fn get(&self) -> io::Result<PemFiles> {
        self.last.lock().as_ref().cloned().map_err(|error| io::Error::new(error.kind(), error.to_string()))
    }
}

impl Credentials {
    /// Creates credentials that call `read` for each check.
    pub fn new(
        identities: Identities,
        read: impl Fn() -> io::Result<PemFiles> + Send + Sync + 'static,
    ) -> Credentials {
        Credentials { identities, load: Box::new(read), cache: None }
    }

    /// Makes the checks use the files of the last [reload](Self::reload), because Raft's thread must not wait for a disk.
    pub fn cached(self) -> Credentials {
        let last = Mutex::new((self.load)());
        let cache = Arc::new(Cache { read: Mutex::new(self.load), last, worker: Worker::pool() });
        Credentials {
            identities: self.identities,
            cache: Some(cache.clone()),
            load: Box::new(move || cache.get()),
        }
    }

    /// Reads the files of cached credentials again. Call this regularly, on a thread that may block.
    pub fn reload(&self) {
        self.cache.iter().for_each(|cache| cache.reload());
    }

    /// Like [`Credentials::reload`], on another thread and with a time limit.
    pub(crate) async fn refresh(&self) {
        let Some(cache) = &self.cache else { return };
        let reader = cache.clone();
        let _ = tokio::time::timeout(REFRESH_DEADLINE, cache.worker.run(move || reader.reload())).await;
    }

    pub(super) fn client(&self) -> io::Result<ClientIdentity> {
        let files = (self.load)()?;
        let identity = ClientIdentity::load(&files.ca, &files.certificate, &files.key);
        Ok(identity.map_err(io::Error::other)?.expecting_issue(files.lowest_issue))
    }

    pub(super) fn public_files(&self) -> io::Result<PublicFiles> {
        let PemFiles { ca, certificate, lowest_issue, .. } = (self.load)()?;
        Ok(PublicFiles { ca, certificate, lowest_issue })
    }

    /// The configuration for accepted connections, from the current files.
    pub fn server(&self) -> Result<Arc<rustls::ServerConfig>, TlsError> {
        let files = (self.load)().map_err(TlsError::Accept)?;
        tls::server_config(&files.ca, &files.certificate, &files.key)
    }

    /// The issue number of this member's certificate, and the digest of the CAs that it trusts. Zero and empty
    /// if they cannot be read.
    pub fn in_use(&self) -> (u64, String) {
        let Ok(files) = (self.load)() else { return Default::default() };
        (issue_of_pem(&files.certificate).unwrap_or(0), digest_of_cas(&files.ca))
    }

    /// Whether the CA that signed the certificate of a connected caller is no longer trusted.
    pub fn distrusts(&self, caller: &PeerInfo) -> bool {
        // A file that is briefly unreadable must not cause a refusal.
        (self.load)().is_ok_and(|files| caller.is_foreign_to(&files.ca))
    }

    /// Whether members with a certificate of this issue number are refused.
    pub(crate) fn refuses(&self, issue: u64) -> bool {
        (self.load)().is_ok_and(|files| issue < files.lowest_issue)
    }

    /// Completes when the certificate of a connected member is no longer accepted.
    pub(crate) async fn refused(&self, caller: &PeerInfo) {
        loop {
            tokio::time::sleep(ISSUE_CHECK_INTERVAL).await;
            if self.refuses(caller.issue) || self.distrusts(caller) {
                return;
            }
        }
    }

    /// Completes when a certificate that was accepted with the files `before` may no longer be accepted.
    pub(super) async fn revoked_since(&self, before: &PublicFiles) {
        let revokes =
            |now: PemFiles| now.lowest_issue > before.lowest_issue || tls::is_ca_removed(&before.ca, &now.ca);
        loop {
            tokio::time::sleep(ISSUE_CHECK_INTERVAL).await;
            if (self.load)().is_ok_and(revokes) {
                return;
            }
        }
    }
}
