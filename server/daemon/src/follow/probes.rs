//! Asks the client ports of the old servers, mostly with four-letter words. A zkd at an old address never counts as ZooKeeper.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use zke_admin::insight::InsightQuery;
use zke_wire::Address;

use crate::config::{Config, HostNames, OldServer, QuorumTls};
use crate::tls::member;
use crate::zookeeper::old_clients::OldClients;
use crate::zookeeper::strangers;

/// Time limit for a connection, and for the answer to a four-letter word.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Time limit for a connection to a server that is declared as switched off. Clients wait for it twice.
const SWITCHED_OFF_LIMIT: Duration = Duration::from_millis(250);
/// Maximum size of an answer. That to `mntr` has about 25 KiB, and begins with the lines that are needed.
const ANSWER_BYTES_MAX: u64 = 256 << 10;
/// The kind of the error for a server that accepts a connection, but closes it without an answer.
pub(super) const UNANSWERED: ErrorKind = ErrorKind::InvalidData;

pub(super) trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

/// TLS, or `None` for plain text.
pub(super) type Encryption = Option<Arc<ClientConfig>>;

pub(super) struct Probes {
    pub servers: Vec<OldServer>,
    encryptions: Vec<Encryption>,
    /// The position of the encryption that has worked last. ZooKeeper logs an error for each wrong one.
    preferred: AtomicUsize,
}

impl Probes {
    /// Uses plain text, the certificate for following, and that for this server's clients. Skips unreadable files,
    /// because they may be deleted with the old servers.
    pub fn of(config: &Config) -> Self {
        let followed = config.follow.as_ref();
        let own = config.security.tls.clone().map(|stores| QuorumTls {
            stores,
            names: HostNames::Any,
            caller_names: HostNames::Any,
        });
        let settings = followed.and_then(|followed| followed.tls.as_ref()).into_iter().chain(&own);
        let secure = settings.filter_map(|settings| member::to_zookeeper(settings).ok()).map(Some);
        Self {
            servers: followed.map(|followed| followed.servers.clone()).unwrap_or_default(),
            encryptions: [None].into_iter().chain(secure).collect(),
            preferred: AtomicUsize::new(0),
        }
    }

    /// Returns the servers that accept connections. This includes a server that hangs.
    pub fn running(&self, switched_off: &[usize]) -> Vec<String> {
        self.with_any_address(|name, at| {
            let limit = if self.is_among(switched_off, name) { SWITCHED_OFF_LIMIT } else { ANSWER_LIMIT };
            TcpStream::connect_timeout(&at, limit).is_ok() && self.is_zkd(name, at) != Some(true)
        })
    }

    /// Returns the addresses at which another program than zkd answers.
    pub fn answering(&self) -> Vec<String> {
        self.with_any_address(|name, at| self.is_zkd(name, at) == Some(false))
    }

    /// Returns the clients of each server that is not switched off.
    pub fn clients(&self, switched_off: &[usize]) -> Vec<OldClients> {
        let answers =
            |name: &Address| self.ask(name, "srvr").and_then(|first| Ok(first + &self.ask(name, "mntr")?));
        let found = self.each(|name| {
            (!self.is_among(switched_off, name)).then(|| OldClients::of(&answers(name).unwrap_or_default()))
        });
        found.into_iter().flatten().collect()
    }

    /// Whether a server that is not switched off refuses a client without a login.
    pub fn refuse_strangers(&self, switched_off: &[usize]) -> bool {
        let ask = |name: &Address| {
            // This finds the encryption that the server accepts.
            self.ask(name, "srvr")?;
            let encryption = &self.encryptions[self.preferred.load(Relaxed)];
            strangers::are_refused(encrypt(connect(pair(name), ANSWER_LIMIT)?, name, encryption)?)
        };
        self.each(|name| !self.is_among(switched_off, name) && ask(name).unwrap_or(false)).contains(&true)
    }

    fn is_among(&self, positions: &[usize], name: &Address) -> bool {
        positions.iter().filter_map(|at| self.servers.get(*at)).any(|server| server.clients == *name)
    }

    /// Resolves the name of each server.
    pub fn addresses(&self) -> BTreeMap<String, Vec<IpAddr>> {
        BTreeMap::from_iter(
            self.each(|name| (name.host.as_str().to_owned(), resolve(name).map(|at| at.ip()).collect())),
        )
    }

    pub fn ask(&self, name: &Address, word: &str) -> io::Result<String> {
        self.ask_at(name, pair(name), word)
    }

    /// Calls `ask` for all servers at the same time.
    pub fn each<T: Send>(&self, ask: impl Fn(&Address) -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let threads: Vec<_> =
                self.servers.iter().map(|server| scope.spawn(|| ask(&server.clients))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect()
        })
    }

    /// Returns the servers with such an address. An old name may lead to both ensembles.
    fn with_any_address(&self, holds: impl Fn(&Address, SocketAddr) -> bool + Sync) -> Vec<String> {
        self.each(|name| resolve(name).any(|at| holds(name, at)).then(|| name.to_string()))
            .into_iter()
            .flatten()
            .collect()
    }

    /// Whether the program at this address is a zkd. `None` if it does not answer.
    fn is_zkd(&self, name: &Address, at: SocketAddr) -> Option<bool> {
        if let Some(version) = value(&self.ask_at(name, at, "srvr").ok()?, "Zookeeper version: ") {
            return Some(version.contains("zkd"));
        }
        // While they do not serve, both have the same answer to `srvr`.
        match self.ask_at(name, at, InsightQuery::Summary.word()) {
            Ok(answer) => Some(answer.starts_with('{')),
            // ZooKeeper closes the connection after an unknown word, but so does a zkd that stops.
            Err(error) if error.kind() == UNANSWERED => {
                Some(self.ask_at(name, at, "srvr").ok()?.contains("zkd"))
            }
            Err(_) => None,
        }
    }

    fn ask_at(&self, name: &Address, at: impl ToSocketAddrs, word: &str) -> io::Result<String> {
        let all = self.encryptions.iter().enumerate().cycle().skip(self.preferred.load(Relaxed));
        for (position, encryption) in all.take(self.encryptions.len()) {
            if let Some(answer) = exchange(encrypt(connect(&at, ANSWER_LIMIT)?, name, encryption)?, word)? {
                self.preferred.store(position, Relaxed);
                return Ok(answer);
            }
        }
        Err(io::Error::new(UNANSWERED, format!("no answer to {word}, as from a secureClientPort")))
    }
}

pub(super) fn value<'a>(answer: &'a str, name: &str) -> Option<&'a str> {
    answer.lines().find_map(|line| line.strip_prefix(name))
}

pub(super) fn pair(address: &Address) -> (&str, u16) {
    (address.host.as_str(), address.port)
}

/// Opens a connection on which each read and write may take `limit`.
pub(super) fn connect(address: impl ToSocketAddrs, limit: Duration) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the name has no address"));
    for address in address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, ANSWER_LIMIT));
    }
    let stream = connected?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    Ok(stream)
}

pub(super) fn encrypt(
    stream: TcpStream,
    name: &Address,
    encryption: &Encryption,
) -> io::Result<Box<dyn Stream>> {
    let Some(tls) = encryption.clone() else { return Ok(Box::new(stream)) };
    let name = name.host.as_str().to_owned().try_into().map_err(io::Error::other)?;
    Ok(Box::new(StreamOwned::new(ClientConnection::new(tls, name).map_err(io::Error::other)?, stream)))
}

fn resolve(name: &Address) -> impl Iterator<Item = SocketAddr> {
    pair(name).to_socket_addrs().into_iter().flatten()
}

/// Returns the answer, or `None` if the server refuses the word or the encryption. Fails if it hangs.
fn exchange(mut stream: impl Read + Write, word: &str) -> io::Result<Option<String>> {
    let mut answer = Vec::new();
    // With the line break, a port for TLS has enough bytes to refuse them at once.
    let sent = stream.write_all(format!("{word}\n").as_bytes());
    let read = sent.and_then(|()| stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer));
    match (answer.first(), read.map_err(|error| error.kind())) {
        // ZooKeeper may reset the connection after its answer.
        (Some(first), _) if first.is_ascii_graphic() => {
            Ok(Some(String::from_utf8_lossy(&answer).into_owned()))
        }
        (None, Err(ErrorKind::WouldBlock | ErrorKind::TimedOut)) => Err(ErrorKind::TimedOut.into()),
        _ => Ok(None),
    }
}
