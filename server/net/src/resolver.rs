//! The IP addresses of the members' names, so that an election depends neither on DNS nor on the age of its answers.
//!
//! A name has the addresses of its last successful lookup, the one that the operator has announced, the one from which its
//! member last connected, and the one at which it last answered. Each may be outdated or belong to another server, so all
//! are tried. Only the names of the current members are remembered.

mod known;
mod race;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::dial::host_and_port;
use known::{Known, Source};

pub use race::Answer;

/// The time between two lookups without a connection. It is below the 30 s for which Kubernetes caches a name.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The same after a failed lookup. The name of a new pod appears within seconds.
const FAILED_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of running lookups of one name. Each blocks a thread and cannot be cancelled. With only one, a lost
/// packet would hide a new address for 5 s.
const LOOKUPS_MAX: usize = 4;

/// A blocking lookup of `host:port`.
type Lookup = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Finds the servers at addresses of the form `host:port`.
pub struct Resolver {
    names: Mutex<BTreeMap<String, Arc<Name>>>,
    /// The members whose host is an IP address, and needs no lookup.
    literals: Mutex<Vec<IpAddr>>,
    /// The argument of the last call of [`Resolver::announce`].
    announced: Mutex<BTreeMap<String, IpAddr>>,
    lookup: Lookup,
}

struct Name {
    address: String,
    lookups: Arc<Semaphore>,
    /// The start of the last lookup.
    started: Mutex<Option<Instant>>,
    /// Marked as changed at the end of each lookup, and by each new address.
    known: watch::Sender<Known>,
}

impl Default for Resolver {
    fn default() -> Resolver {
        Resolver {
            names: Mutex::default(),
            literals: Mutex::default(),
            announced: Mutex::default(),
            lookup: |address| Ok(host_and_port(address)?.to_socket_addrs()?.collect()),
        }
    }
}

impl Resolver {
    /// Remembers these addresses and no others, and starts the lookups that are due. Call this regularly.
    pub fn keep(&self, mut addresses: Vec<String>) {
        let literals =
            addresses.iter().filter_map(|address| host_and_port(address).ok()?.0.parse::<IpAddr>().ok());
        *self.literals.lock() = literals.collect();
        addresses
            .retain(|address| host_and_port(address).is_ok_and(|(host, _)| host.parse::<IpAddr>().is_err()));
        let mut names = self.names.lock();
        names.retain(|address, _| addresses.contains(address));
        for address in addresses {
            let name = names.entry(address).or_insert_with_key(|address| {
                let name = Name::new(address.clone());
                if let Some(ip) = self.announced.lock().get(address) {
                    name.on_hint(Source::Operator, (*ip, 0).into());
                }
                name
            });
            let interval =
                if name.known.borrow().failure.is_some() { FAILED_INTERVAL } else { REFRESH_INTERVAL };
            let started = *name.started.lock();
            if started.is_none_or(|started| started.elapsed() >= interval) {
                name.start_lookup(self.lookup);
            }
        }
    }

    /// Sets the IP addresses that the operator reports, by `host:port`. An unchanged one is ignored, because it may be
    /// outdated.
    pub fn announce(&self, addresses: BTreeMap<String, IpAddr>) {
        let (names, mut announced) = (self.names.lock(), self.announced.lock());
        for (address, name) in names.iter() {
            if let Some(ip) = addresses.get(address).filter(|ip| announced.get(address) != Some(ip)) {
                name.on_hint(Source::Operator, (*ip, 0).into());
            }
        }
        *announced = addresses;
    }

    /// Records that the member at `address` has connected from `source`. The caller must have checked its identity.
    pub fn learn(&self, address: &str, source: SocketAddr) {
        if let Some(name) = self.name(address) {
            name.on_hint(Source::Caller, source);
        }
    }

    /// The IP addresses of `address`, in the order in which they are tried. Empty if it is not remembered.
    pub fn last(&self, address: &str) -> Vec<SocketAddr> {
        self.name(address).map(|name| name.known.borrow().sockets()).unwrap_or_default()
    }

    /// Whether one of the remembered addresses has this IP address.
    pub fn knows(&self, ip: IpAddr) -> bool {
        let has_ip = |name: &Arc<Name>| name.known.borrow().sockets().iter().any(|socket| socket.ip() == ip);
        let is_literal = self.literals.lock().contains(&ip);
        is_literal || self.names.lock().values().any(has_ip)
    }

    /// Calls `attempt` with the IP addresses of `address` until one succeeds, also with those that appear meanwhile. The
    /// attempts overlap. The caller sets the time limit.
    ///
    /// # Errors
    /// The kind is `ConnectionRefused` only if every attempt has failed with it.
    pub async fn reach<T, F>(&self, address: &str, attempt: impl Fn(SocketAddr) -> F) -> io::Result<T>
    where
        F: Future<Output = io::Result<Answer<T>>>,
    {
        if let Ok(socket) = address.parse() {
            let (Answer::Proven(value) | Answer::Plausible(value) | Answer::Doubtful(value)) =
                attempt(socket).await?;
            return Ok(value);
        }
        let name = self.name(address).unwrap_or_else(|| Name::new(address.to_owned()));
        race::run(&name, self.lookup, attempt).await
    }

    fn name(&self, address: &str) -> Option<Arc<Name>> {
        self.names.lock().get(address).cloned()
    }
}

impl Name {
    fn new(address: String) -> Arc<Name> {
        let lookups = Arc::new(Semaphore::new(LOOKUPS_MAX));
        Arc::new(Name {
            address,
            lookups,
            started: Mutex::default(),
            known: watch::Sender::new(Known::default()),
        })
    }

    /// Records the IP address and the zone of `socket`. The port is always that of the name.
    fn on_hint(&self, source: Source, mut socket: SocketAddr) {
        let Ok((_, port)) = host_and_port(&self.address) else { return };
        socket.set_ip(socket.ip().to_canonical());
        socket.set_port(port);
        self.known.send_if_modified(|known| {
            let is_new = !known.sockets().contains(&socket);
            known.on_hint(source, socket, Instant::now());
            is_new
        });
    }

    fn on_answer(&self, socket: SocketAddr, begun: Instant) {
        self.known.send_if_modified(|known| {
            known.on_answer(socket, begun);
            false
        });
    }

    fn start_lookup(self: &Arc<Self>, lookup: Lookup) {
        let Ok(permit) = self.lookups.clone().try_acquire_owned() else { return };
        *self.started.lock() = Some(Instant::now());
        let name = self.clone();
        tokio::task::spawn_blocking(move || {
            let found = lookup(&name.address);
            // Release the permit first: a connection that gets none waits for the result of a running lookup.
            drop(permit);
            let was_usable = {
                let known = name.known.borrow();
                known.failure.is_none() && !known.sockets().is_empty()
            };
            if let Err(error) = &found
                && was_usable
            {
                tracing::info!(address = %name.address, %error, "cannot resolve a member; using its last address");
            }
            name.known.send_modify(|known| known.on_lookup(found, Instant::now()));
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket, TcpStream};
    use tokio::time::{sleep, timeout};

    use super::*;

    const NAME: &str = "zk-1:2888";
    /// The duration of a lookup in milliseconds, and its result.
    static DNS: Mutex<(u64, Option<SocketAddr>)> = Mutex::new((0, None));

    fn lookup(_address: &str) -> io::Result<Vec<SocketAddr>> {
        let (delay_ms, found) = *DNS.lock();
        std::thread::sleep(Duration::from_millis(delay_ms));
        found.map(|socket| vec![socket]).ok_or_else(|| io::Error::other("no such name"))
    }

    async fn connect(socket: SocketAddr) -> io::Result<Answer<TcpStream>> {
        TcpStream::connect(socket).await.map(Answer::Proven)
    }

    async fn reached(resolver: &Resolver) -> SocketAddr {
        let connected =
            timeout(Duration::from_secs(1), resolver.reach(NAME, connect)).await.expect("in time");
        connected.unwrap().peer_addr().unwrap()
    }

    #[tokio::test]
    async fn a_member_is_reached_without_dns_and_at_its_new_address() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listeners = (socket.listen(1).unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (old, new) = (listeners.0.local_addr().unwrap(), listeners.1.local_addr().unwrap());
        let resolver = Resolver { lookup, ..Resolver::default() };

        // The name is resolved before the first connection.
        *DNS.lock() = (0, Some(old));
        resolver.keep(vec![NAME.to_owned()]);
        while resolver.last(NAME).is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        assert!(resolver.knows(old.ip()));
        *DNS.lock() = (0, None);
        assert_eq!(reached(&resolver).await, old);

        // With a full accept queue, the old address is silent. The new one appears during the connection attempt.
        let mut queued = Vec::new();
        while let Ok(Ok(stream)) = timeout(Duration::from_millis(100), TcpStream::connect(old)).await {
            queued.push(stream);
        }
        let (found, ()) = tokio::join!(reached(&resolver), async {
            sleep(Duration::from_millis(50)).await;
            *DNS.lock() = (0, Some(new));
        });
        assert_eq!(found, new);

        // Lookups hang.
        *DNS.lock() = (2_000, None);
        for _ in 0..2 * LOOKUPS_MAX {
            assert_eq!(reached(&resolver).await, new);
        }
        assert_eq!(resolver.name(NAME).unwrap().lookups.available_permits(), 0);

        resolver.keep(vec!["10.0.0.1:2888".to_owned()]);
        assert!(resolver.last(NAME).is_empty());
        assert!(resolver.knows([10, 0, 0, 1].into()) && !resolver.knows(new.ip()));
    }

    #[tokio::test]
    async fn a_name_that_was_never_resolved_is_reached_at_its_announced_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = listener.local_addr().unwrap();
        let address = format!("zk-1:{}", socket.port());
        let resolver = Resolver { lookup: |_| Err(io::Error::other("no DNS")), ..Resolver::default() };
        resolver.announce([(address.clone(), socket.ip())].into());
        resolver.keep(vec![address.clone()]);
        assert_eq!(resolver.reach(&address, connect).await.unwrap().peer_addr().unwrap(), socket);
    }

    fn at(host: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, host], 2888))
    }

    #[test]
    fn an_announced_address_is_kept_until_it_is_known_to_be_outdated() {
        let (resolver, name) = (Resolver::default(), Name::new(NAME.to_owned()));
        resolver.names.lock().insert(NAME.to_owned(), name.clone());
        let announce = |host| resolver.announce([(NAME.to_owned(), at(host).ip())].into());
        let resolve = |host, after_s| {
            let now = Instant::now() + Duration::from_secs(after_s);
            name.known.send_modify(|known| known.on_lookup(Ok(vec![at(host)]), now));
            resolver.last(NAME)
        };
        resolve(1, 0);
        announce(2);
        assert_eq!(resolve(1, 600), [at(2), at(1)], "a cache repeats the old address");
        assert_eq!(resolve(2, 0), [at(2)]);
        assert_eq!(resolve(1, 0), [at(1), at(2)], "a second cache still has the old address");
        name.on_answer(at(3), Instant::now());
        announce(2);
        assert_eq!(resolve(3, 0), [at(3)], "the operator has missed a change");
        assert_eq!(resolve(4, 600), [at(4)]);
    }

    /// Returns the winner among a caller's address (2), which is tried first, and the resolved one (1).
    async fn race(caller: &str, resolved: &str) -> Result<SocketAddr, io::ErrorKind> {
        let resolver = Resolver { lookup: |_| Ok(vec![at(1)]), ..Resolver::default() };
        resolver.keep(vec![NAME.to_owned()]);
        while resolver.last(NAME).is_empty() {
            sleep(Duration::from_millis(1)).await;
        }
        resolver.learn(NAME, "[::ffff:127.0.0.2]:50000".parse().unwrap());
        let attempt = |socket| async move {
            match if socket == at(2) { caller } else { resolved } {
                "right" => {
                    sleep(Duration::from_millis(60)).await;
                    Ok(Answer::Proven(socket))
                }
                "doubtful" => Ok(Answer::Doubtful(socket)),
                "refuses" => Err(io::ErrorKind::ConnectionRefused.into()),
                "resets" => Err(io::ErrorKind::ConnectionReset.into()),
                "denies" => Err(io::ErrorKind::PermissionDenied.into()),
                _ => std::future::pending().await,
            }
        };
        let reached = timeout(Duration::from_secs(2), resolver.reach(NAME, attempt)).await;
        reached.map_err(|_| io::ErrorKind::TimedOut)?.map_err(|error| error.kind())
    }

    #[tokio::test]
    async fn no_outdated_address_hides_the_right_one() {
        for wrong in ["silent", "refuses", "resets", "denies", "doubtful"] {
            assert_eq!(
                tokio::join!(race(wrong, "right"), race("right", wrong)),
                (Ok(at(1)), Ok(at(2))),
                "{wrong}"
            );
        }
    }

    #[tokio::test]
    async fn a_connection_counts_as_refused_only_if_all_addresses_refuse_it() {
        let cases = [
            ("refuses", "refuses", Err(io::ErrorKind::ConnectionRefused)),
            ("refuses", "silent", Err(io::ErrorKind::TimedOut)),
            ("refuses", "resets", Err(io::ErrorKind::ConnectionReset)),
            ("resets", "refuses", Err(io::ErrorKind::ConnectionReset)),
            ("denies", "silent", Err(io::ErrorKind::PermissionDenied)),
            ("doubtful", "refuses", Err(io::ErrorKind::Other)),
            ("silent", "doubtful", Ok(at(1))),
        ];
        let checks = cases.map(|(caller, resolved, expected)| async move {
            assert_eq!(race(caller, resolved).await, expected, "{caller}, {resolved}");
        });
        futures::future::join_all(checks).await;
        let resolver =
            Resolver { lookup: |_| Err(io::ErrorKind::ConnectionRefused.into()), ..Resolver::default() };
        assert_eq!(resolver.reach(NAME, connect).await.unwrap_err().kind(), io::ErrorKind::Other);
    }
}
