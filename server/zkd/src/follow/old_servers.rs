//! Reaches the servers of the followed ZooKeeper: finds and joins its leader, and finds out which servers run.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use zke_front::auth::secret::Secret;
use zke_net::digest_md5::respond_to;
use zke_wire::{Address, Zxid};
use zke_zookeeper_peer::{Observer, PeerError, Start, sasl};

use crate::config::{Followed, OldServer};
use crate::existing_data::neighbours::SRVR_BYTES_MAX;
use crate::files::text_file::{self, NotUtf8};
use crate::tls::member;

const QUORUM_PORT: u16 = 2888;
/// Time limit for a connection, and for the answer to a four-letter word.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The longest silence of a leader, which sends two heartbeats per tick. ZooKeeper's usual `syncLimit` is as long.
const SILENCE_LIMIT: Duration = Duration::from_secs(10);
const OFFLINE: &str = "stop ZooKeeper, and use zkd import or spec.bootstrap.import instead";

pub(super) trait Stream: Read + Write + Send {}
impl<S: Read + Write + Send> Stream for S {}

pub(super) type Connection = Observer<Box<dyn Stream>>;

pub(super) struct OldServers<'a> {
    servers: &'a [OldServer],
    tls: Option<Arc<ClientConfig>>,
    login: Option<(&'a str, Secret)>,
}

impl<'a> OldServers<'a> {
    /// Reads the certificates and the password.
    pub fn load(followed: &'a Followed) -> Result<Self> {
        let mut login = None;
        if let Some((user, file)) = &followed.login {
            let text = text_file::read(file, NotUtf8::Latin1)
                .context("cannot read the file of zke.follow.passwordPath")?;
            login = Some((user.as_str(), Secret::new(text_file::lines(&text).next().unwrap_or_default())));
        }
        Ok(Self {
            servers: &followed.servers,
            tls: followed.tls.as_ref().map(member::to_zookeeper).transpose()?,
            login,
        })
    }

    /// Like [`load`](Self::load), but works without the files, which may be deleted with the old servers.
    pub fn for_probes(followed: &'a Followed) -> Self {
        Self::load(followed).unwrap_or(Self { servers: &followed.servers, tls: None, login: None })
    }

    /// Joins the leader. See [`Observer::join`].
    pub fn join(&self, last: Option<Zxid>) -> Result<(Connection, Start)> {
        let leader = self.leader()?;
        let stream = self.open(&leader, SILENCE_LIMIT).with_context(|| {
            format!("cannot connect to ZooKeeper's leader at {leader} (for another port, write HOST:CLIENT_PORT:QUORUM_PORT)")
        })?;
        let joined = self.log_in(stream).and_then(|stream| Observer::join(stream, rand::random(), last));
        joined.map_err(|error| {
            self.explain(&leader, error).context(format!("cannot join ZooKeeper's leader at {leader}"))
        })
    }

    /// Returns the servers that accept connections. This includes a server that hangs.
    pub fn running(&self) -> Vec<String> {
        self.each(|server| {
            connect(pair(&server.clients), ANSWER_LIMIT).is_ok().then(|| server.clients.to_string())
        })
        .into_iter()
        .flatten()
        .collect()
    }

    /// Returns the addresses at which another program than zkd answers.
    pub fn answering(&self) -> Vec<String> {
        let is_old = |OldServer { clients, .. }: &OldServer| {
            // An old name may lead to both ensembles.
            let addresses = pair(clients).to_socket_addrs().into_iter().flatten();
            addresses
                .filter_map(|address| self.ask_at(clients, address, "srvr").ok())
                .any(|answer| !answer.contains("zkd"))
        };
        self.each(|server| is_old(server).then(|| server.clients.to_string())).into_iter().flatten().collect()
    }

    /// Returns the address at which the leader accepts other servers.
    fn leader(&self) -> Result<Address> {
        let mut states = Vec::new();
        for (server, answer) in self.servers.iter().zip(self.each(|server| self.ask(server, "srvr"))) {
            let Address { host, .. } = server.clients.clone();
            let state = match &answer {
                Ok(answer) => {
                    mode(answer).with_context(|| format!("cannot follow {}", server.clients))?.to_owned()
                }
                Err(error) => error.to_string(),
            };
            if state == "leader" {
                let reported = || value(&self.ask(server, "conf").ok()?, "quorumPort=")?.parse().ok();
                return Ok(Address {
                    host,
                    port: server.quorum_port.or_else(reported).unwrap_or(QUORUM_PORT),
                });
            }
            states.push(format!("{}: {state}", server.clients));
        }
        bail!(
            "cannot find ZooKeeper's leader ({}): check that all its servers are listed and reachable",
            states.join("; ")
        )
    }

    fn log_in(&self, mut stream: Box<dyn Stream>) -> Result<Box<dyn Stream>, PeerError> {
        if let Some((user, password)) = &self.login {
            let (challenge, nonce) = (sasl::challenge(&mut stream)?, format!("{:x}", rand::random::<u128>()));
            let (response, proof) =
                respond_to((sasl::REALM, sasl::DIGEST_URI), &challenge, &nonce, user, password.reveal())
                    .ok_or(PeerError::Unexpected("challenge of the login"))?;
            sasl::respond(&mut stream, &response, &proof)?;
        }
        Ok(stream)
    }

    /// Adds advice to an error of the handshake. ZooKeeper closes a connection without giving a reason.
    fn explain(&self, leader: &Address, error: PeerError) -> anyhow::Error {
        let probe = || sasl::challenge(&mut self.open(leader, ANSWER_LIMIT)?);
        let needs_probe = matches!(error, PeerError::Closed) && self.login.is_none();
        match (error, needs_probe.then(probe)) {
            (error @ PeerError::Kerberos, _) | (_, Some(Err(error @ PeerError::Kerberos))) => {
                anyhow!("{error}: {OFFLINE}")
            }
            (error @ PeerError::Denied, _) => {
                anyhow!("{error}: use those of the section QuorumLearner in its JAAS file")
            }
            (_, Some(Ok(_))) => anyhow!(
                "it requires a login: set the user and the password of the section QuorumLearner in its JAAS file"
            ),
            (error, _) => anyhow!(
                "{error}: check that TLS and the login are set exactly if it has sslQuorum and quorum.auth.enableSasl, and see its log"
            ),
        }
    }

    fn ask(&self, OldServer { clients, .. }: &OldServer, word: &str) -> io::Result<String> {
        self.ask_at(clients, pair(clients), word)
    }

    /// Sends a four-letter word: in plain text, or else with TLS.
    fn ask_at(&self, name: &Address, at: impl ToSocketAddrs, word: &str) -> io::Result<String> {
        let answer = exchange(connect(&at, ANSWER_LIMIT)?, word);
        if answer.is_err() && self.tls.is_some() {
            exchange(self.secure(name, connect(at, ANSWER_LIMIT)?)?, word)
        } else {
            answer
        }
    }

    fn open(&self, address: &Address, limit: Duration) -> io::Result<Box<dyn Stream>> {
        self.secure(address, connect(pair(address), limit)?)
    }

    fn secure(&self, address: &Address, stream: TcpStream) -> io::Result<Box<dyn Stream>> {
        let Some(tls) = self.tls.clone() else { return Ok(Box::new(stream)) };
        let name = address.host.as_str().to_owned().try_into().map_err(io::Error::other)?;
        Ok(Box::new(StreamOwned::new(ClientConnection::new(tls, name).map_err(io::Error::other)?, stream)))
    }

    /// Calls `ask` for all servers at the same time.
    fn each<T: Send>(&self, ask: impl Fn(&OldServer) -> T + Sync) -> Vec<T> {
        thread::scope(|scope| {
            let threads: Vec<_> = self.servers.iter().map(|server| scope.spawn(|| ask(server))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect()
        })
    }
}

/// Returns the mode in an answer to `srvr`. Fails for a server that can never be followed.
fn mode(answer: &str) -> Result<&str> {
    let Some((version, mode)) = value(answer, "Zookeeper version: ").zip(value(answer, "Mode: ")) else {
        return Ok("not serving");
    };
    ensure!(!version.contains("zkd"), "it is a zkd: list the servers of Apache ZooKeeper");
    let number = version.split(['-', ',']).next().unwrap_or(version);
    let minor = number.strip_prefix("3.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    ensure!(
        minor.is_none_or(|minor| minor >= 6),
        "it is ZooKeeper {number}, but following needs 3.6 or later: {OFFLINE}"
    );
    ensure!(mode != "standalone", "a standalone server accepts no observer: {OFFLINE}");
    Ok(mode)
}

fn value<'a>(answer: &'a str, name: &str) -> Option<&'a str> {
    answer.lines().find_map(|line| line.strip_prefix(name))
}

fn pair(address: &Address) -> (&str, u16) {
    (address.host.as_str(), address.port)
}

fn connect(address: impl ToSocketAddrs, limit: Duration) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the name has no address"));
    for address in address.to_socket_addrs()? {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, ANSWER_LIMIT));
    }
    let stream = connected?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    Ok(stream)
}

fn exchange(mut stream: impl Read + Write, word: &str) -> io::Result<String> {
    // With the line break, a port for TLS has enough bytes to refuse them at once.
    stream.write_all(format!("{word}\n").as_bytes())?;
    let mut answer = Vec::new();
    // ZooKeeper may reset the connection after its answer.
    let _ = stream.take(SRVR_BYTES_MAX).read_to_end(&mut answer);
    match answer.first().is_some_and(u8::is_ascii_alphabetic) {
        true => Ok(String::from_utf8_lossy(&answer).into_owned()),
        false => Err(io::Error::other(format!("no answer to {word}, so this may not be its client port"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_and_standalone_servers_are_referred_to_the_import() {
        let of = |version, role| {
            mode(&format!("Zookeeper version: {version}-a1, built on\nMode: {role}\n")).map(str::to_owned)
        };
        assert_eq!(["3.6.0", "3.10.1"].map(|version| of(version, "leader").unwrap()), ["leader"; 2]);
        for refused in [of("3.5.10", "follower"), of("3.4.14", "leader"), of("3.9.5", "standalone")] {
            assert!(refused.unwrap_err().to_string().contains("zkd import"));
        }
    }
}
