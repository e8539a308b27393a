//! The place of this server in its ensemble, as the configuration describes it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::bail;
use zke_admin::roles::Identities;
use zke_consensus::transport::grpc::{Credentials, PemFiles, Security};
use zke_consensus::{Configured, InitialServer, PeerNode};
use zke_tree::{EnsembleId, MemberId};

use crate::config::{
    BindRetry, Callers, Config, Ensemble as Members, Listen, Managed, PeerListenConfig, PeerTls, QuorumTls,
    Role, Server, ServerId,
};
use crate::files::followed_files::reload_regularly;
use crate::tls::{TlsError, member};

/// The member name of a standalone server.
pub const ALONE_NAME: &str = "server";

/// The ensemble that this process belongs to, and how its members identify each other.
#[derive(Clone)]
pub enum Membership {
    Alone,
    Servers {
        my_id: ServerId,
        servers: Vec<Server>,
        listening: PeerListenConfig,
        tls: Option<Box<QuorumTls>>,
    },
    Managed(Arc<Managed>),
}

impl Membership {
    pub fn of(config: &Config) -> Membership {
        match &config.ensemble {
            Members::Standalone => Membership::Alone,
            Members::Managed(managed) => Membership::Managed(Arc::new(managed.clone())),
            Members::ZooCfg { my_id, servers, listening, tls } => Membership::Servers {
                my_id: *my_id,
                servers: servers.clone(),
                listening: *listening,
                tls: tls.clone(),
            },
        }
    }

    /// Returns who maintains the configuration that clients see.
    pub(crate) fn configured(&self) -> Configured {
        match self {
            Membership::Alone => Configured::Nowhere,
            Membership::Servers { servers, .. } => Configured::ByClients { first: servers.clone() },
            Membership::Managed(_) => Configured::ByOperator,
        }
    }

    pub(crate) fn managed(&self) -> Option<&Managed> {
        match self {
            Membership::Managed(managed) => Some(managed),
            Membership::Alone | Membership::Servers { .. } => None,
        }
    }

    pub(crate) fn own_node(&self) -> PeerNode {
        match self {
            Membership::Alone => PeerNode { name: ALONE_NAME.to_owned(), address: String::new() },
            Membership::Servers { my_id, servers, .. } => {
                PeerNode::of(&own_server(*my_id, servers).without_zones())
            }
            Membership::Managed(managed) => {
                PeerNode { name: managed.pod.clone(), address: managed.peer_address.to_string() }
            }
        }
    }

    /// The servers that create an ensemble without an operator.
    pub(crate) fn listed(&self) -> Vec<InitialServer> {
        let listed = |server: &Server| InitialServer {
            node: PeerNode::of(&server.without_zones()),
            votes: server.role == Role::Participant,
        };
        match self {
            Membership::Managed(_) => Vec::new(),
            Membership::Alone => vec![InitialServer { node: self.own_node(), votes: true }],
            Membership::Servers { servers, .. } => servers.iter().map(listed).collect(),
        }
    }

    /// Refuses a disk that the configuration does not describe, because the server would never find a quorum. `known`
    /// are the members that the disk has recorded.
    pub(crate) fn expect_own_disk(
        &self,
        disk: MemberId,
        known: &BTreeMap<MemberId, PeerNode>,
    ) -> anyhow::Result<()> {
        match (self, known.get(&disk).map(|node| node.name.as_str())) {
            (Membership::Servers { my_id, .. }, Some(name)) if name != self.own_node().name => bail!(
                "this disk belongs to {name}, but its file myid says {my_id}: a disk keeps its number. Correct myid; or, if \
                 the directory is a copy, start with a new one that has only the myid"
            ),
            (Membership::Alone, Some(name)) if known.len() > 1 => bail!(
                "this disk belongs to {name} of an ensemble of {} servers, but the configuration describes a standalone \
                 server. Add the server.N lines; or, if the other servers are lost, see zkd recover --help",
                known.len()
            ),
            _ => Ok(()),
        }
    }

    pub fn peer_address(&self) -> Option<(Listen, BindRetry)> {
        let (host, port, retry) = match self {
            Membership::Alone => return None,
            Membership::Servers { my_id, servers, listening, .. } => {
                let own = &own_server(*my_id, servers).peer;
                let host = (!listening.everywhere).then(|| own.host.clone());
                (host, own.port, listening.retry)
            }
            Membership::Managed(managed) => (None, managed.peer_port, BindRetry::default()),
        };
        Some((Listen { host, port }, retry))
    }

    pub fn security(&self) -> Result<Security, TlsError> {
        Ok(match self {
            Membership::Servers { listening: PeerListenConfig { callers: Callers::Private, .. }, .. } => {
                Security::PrivateNetworks
            }
            Membership::Alone | Membership::Servers { tls: None, .. } => Security::Plain,
            Membership::Servers { tls: Some(tls), .. } => {
                Security::Stores(Arc::new(member::load(QuorumTls::clone(tls))?))
            }
            Membership::Managed(managed) => match std::fs::File::open(&managed.tls.key) {
                // A single member would be ready, but the operator could neither reach it nor correct its pod.
                Err(source) if source.kind() == io::ErrorKind::PermissionDenied => {
                    return Err(TlsError::Read { path: managed.tls.key.clone(), source });
                }
                _ => {
                    let credentials = Arc::new(credentials(managed).cached());
                    reload_regularly(&credentials, Credentials::reload)
                        .map_err(|error| TlsError::Setup(Box::new(error)))?;
                    Security::Tls(credentials)
                }
            },
        })
    }
}

/// Returns the id of a new ensemble. It is never zero.
pub fn random_ensemble_id() -> EnsembleId {
    EnsembleId(rand::random::<u128>().max(1).to_be_bytes())
}

fn own_server(my_id: ServerId, servers: &[Server]) -> &Server {
    servers.iter().find(|server| server.id == my_id).expect("a configuration names its own server")
}

/// The certificates of a pod, read from their files each time they are needed.
pub(crate) fn credentials(managed: &Managed) -> Credentials {
    let files = managed.tls.clone();
    Credentials::new(Identities::new(&managed.namespace, &managed.ensemble), move || load(&files))
}

fn load(files: &PeerTls) -> io::Result<PemFiles> {
    zke_storage::disk::waits::expect_allowed();
    let read = |path: &Path| {
        std::fs::read(path)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    };
    let lowest_issue = match std::fs::read_to_string(&files.lowest_issue) {
        Ok(text) => text.trim().parse().map_err(io::Error::other)?,
        // An operator of the previous release does not write this file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error),
    };
    Ok(PemFiles {
        ca: read(&files.ca)?,
        certificate: read(&files.certificate)?,
        key: read(&files.key)?,
        lowest_issue,
    })
}
