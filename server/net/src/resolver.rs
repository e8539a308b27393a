//! The last IP addresses of the members' names, so that an election needs no DNS.
//!
//! Every new connection still starts a lookup, because pods change their addresses. The last address is used only if
//! that lookup fails or is slow. It may belong to another server by then: the hello and the certificate detect that.
//! Only the names of the current members are remembered.
//!
//! The operator also announces the addresses of pods. They count like a lookup, so a new process or pod needs no DNS either.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::dial::host_and_port;

/// The wait for a lookup before the last address is used. The probe of a lost leader has only 25 ms.
const LOOKUP_WAIT: Duration = Duration::from_millis(10);
/// The time between two lookups while an address does not answer. A leader repeats a failed connection as often.
const SILENT_INTERVAL: Duration = Duration::from_millis(100);
/// The time between two lookups without a connection. It is below the 30 s for which Kubernetes caches a name.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The same after a failed lookup. The name of a new pod appears within seconds.
const FAILED_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of running lookups of one name. Each blocks a thread and cannot be cancelled. With only one, a lost
/// packet would hide a new address for 5 s.
const LOOKUPS_MAX: usize = 4;

/// A blocking lookup of `host:port`.
type Lookup = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Opens TCP connections to addresses of the form `host:port`.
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
    /// Marked as changed at the end of each lookup.
    known: watch::Sender<Known>,
}

#[derive(Clone, Default)]
struct Known {
    /// The addresses to connect to.
    sockets: Vec<SocketAddr>,
    /// The result of the last successful lookup.
    resolved: Vec<SocketAddr>,
    /// The announced address, unless the result of the lookups has changed since. A cache may repeat an outdated result.
    announced: Option<SocketAddr>,
    /// The error of the last lookup, if it failed.
    failure: Option<String>,
}

impl Known {
    fn on_lookup(&mut self, found: io::Result<Vec<SocketAddr>>) {
        match found {
            Ok(sockets) => {
                let announced = self.announced.filter(|_| sockets == self.resolved);
                *self = Known { resolved: sockets.clone(), sockets, announced, failure: None };
            }
            Err(error) => {
                self.failure = Some(error.to_string());
                self.use_announced();
            }
        }
    }

    fn use_announced(&mut self) {
        if let Some(socket) = self.announced.filter(|socket| !self.sockets.contains(socket)) {
            self.sockets = vec![socket];
        }
    }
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
                    name.announce(*ip);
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

    /// Sets the IP addresses to use while lookups fail or are slow, by `host:port`. An unchanged one is no news, and
    /// replaces no later lookup.
    pub fn announce(&self, addresses: BTreeMap<String, IpAddr>) {
        let (names, mut announced) = (self.names.lock(), self.announced.lock());
        for (address, name) in names.iter() {
            if let Some(ip) = addresses.get(address).filter(|ip| announced.get(address) != Some(ip)) {
                name.announce(*ip);
            }
        }
        *announced = addresses;
    }

    /// Starts a lookup if `address` is remembered. Does not wait for it.
    pub fn refresh(&self, address: &str) {
        if let Some(name) = self.name(address) {
            name.start_lookup(self.lookup);
        }
    }

    /// The last resolved or announced IP addresses of `address`. Empty if there is none.
    pub fn last(&self, address: &str) -> Vec<SocketAddr> {
        self.name(address).map(|name| name.known.borrow().sockets.clone()).unwrap_or_default()
    }

    /// Whether one of the remembered addresses has this IP address, according to its last successful lookup.
    pub fn knows(&self, ip: IpAddr) -> bool {
        let has_ip = |name: &Arc<Name>| name.known.borrow().sockets.iter().any(|socket| socket.ip() == ip);
        let is_literal = self.literals.lock().contains(&ip);
        is_literal || self.names.lock().values().any(has_ip)
    }

    /// Connects to `address`. The caller sets the time limit.
    pub(crate) async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let Some(name) = self.name(address) else { return TcpStream::connect(host_and_port(address)?).await };
        let mut known = name.known.subscribe();
        name.start_lookup(self.lookup);
        let wait = if known.borrow().sockets.is_empty() { Duration::MAX } else { LOOKUP_WAIT };
        let _ = timeout(wait, known.changed()).await;
        loop {
            let Known { sockets, failure, .. } = known.borrow_and_update().clone();
            if sockets.is_empty() {
                return Err(io::Error::other(
                    failure.unwrap_or_else(|| "the name has no address".to_owned()),
                ));
            }
            // An old address may never answer, so a new one replaces it at once.
            let mut connecting = pin!(TcpStream::connect(sockets.as_slice()));
            while known.borrow_and_update().sockets.iter().all(|socket| sockets.contains(socket)) {
                tokio::select! {
                    connected = &mut connecting => return connected,
                    _ = known.changed() => {}
                    () = sleep(SILENT_INTERVAL) => name.start_lookup(self.lookup),
                }
            }
        }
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

    fn announce(&self, ip: IpAddr) {
        let Ok((_, port)) = host_and_port(&self.address) else { return };
        self.known.send_modify(|known| {
            known.announced = Some(SocketAddr::new(ip, port));
            known.use_announced();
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
            let before = name.known.borrow().clone();
            if let Err(error) = &found
                && before.failure.is_none()
                && !before.sockets.is_empty()
            {
                tracing::info!(address = %name.address, %error, "cannot resolve a member; using its last address");
            }
            name.known.send_modify(|known| known.on_lookup(found));
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    const NAME: &str = "zk-1:2888";
    /// The duration of a lookup in milliseconds, and its result.
    static DNS: Mutex<(u64, Option<SocketAddr>)> = Mutex::new((0, None));

    fn lookup(_address: &str) -> io::Result<Vec<SocketAddr>> {
        let (delay_ms, found) = *DNS.lock();
        std::thread::sleep(Duration::from_millis(delay_ms));
        found.map(|socket| vec![socket]).ok_or_else(|| io::Error::other("no such name"))
    }

    async fn reached(resolver: &Resolver) -> SocketAddr {
        let connected = timeout(Duration::from_secs(1), resolver.connect(NAME)).await.expect("in time");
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
        assert_eq!(resolver.connect(&address).await.unwrap().peer_addr().unwrap(), socket);
    }

    #[test]
    fn without_dns_the_address_that_changed_last_is_used() {
        let at = |host: u8| SocketAddr::from(([127, 0, 0, host], 2888));
        let (resolver, name) = (Resolver::default(), Name::new(NAME.to_owned()));
        resolver.names.lock().insert(NAME.to_owned(), name.clone());
        let announce = |host| resolver.announce([(NAME.to_owned(), at(host).ip())].into());
        let resolve_then_fail = |host| {
            name.known.send_modify(|known| known.on_lookup(Ok(vec![at(host)])));
            assert_eq!(resolver.last(NAME), [at(host)]);
            name.known.send_modify(|known| known.on_lookup(Err(io::Error::other("no DNS"))));
        };
        resolve_then_fail(1);
        announce(2);
        assert_eq!(resolver.last(NAME), [at(2)]);
        resolve_then_fail(1);
        assert_eq!(resolver.last(NAME), [at(2)], "a cache has repeated the old address");
        resolve_then_fail(3);
        announce(2);
        assert_eq!(resolver.last(NAME), [at(3)], "the operator has missed a change");
    }
}
