//! The certificates of a member, and the checks of open connections against them. Each check asks for the files
//! again, because they are replaced while the process runs.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use zke_admin::roles::Identities;
use zke_net::certificate::{digest_of_cas, issue_of_pem};
use zke_net::tls::{self, ClientIdentity, PeerInfo, TlsError};

/// The time between two checks whether the certificate with which a stream was opened is still accepted.
const ISSUE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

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
    /// Returns the current files. For the port of the members, it is called on Raft's thread, and must not use a disk.
    pub load: Box<dyn Fn() -> io::Result<PemFiles> + Send + Sync>,
}

impl Credentials {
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
