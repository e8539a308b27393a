//! The addresses at which a member is contacted: the one in this server's own file, and the replicated one.
//!
//! Each can be the newer one: users edit their files when a machine moves, and `reconfig` changes only the
//! replicated address. An address only says where to connect. The ids in the hello, and the certificate if
//! there is one, identify the server that answers. If it is not the wanted member, the stream is refused and
//! the other address is tried.
//!
//! If the file shares no address with the disk at the start, the whole ensemble has moved, or the disk is a copy. The
//! original may still run, and would accept the copy's ids. So the addresses on the disk are then never contacted.
//!
//! Without a file, as under an operator, members have only the replicated address.

use std::collections::BTreeMap;
use std::io;
use std::marker::PhantomData;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use openraft::AsyncRuntime;
use parking_lot::Mutex;
use zke_net::dial::more_telling;
use zke_tree::{MemberId, Settings};
use zke_wire::{Address, Host, Server};

use crate::options::Configured;
use crate::transport::grpc::Location;
use crate::transport::peer::{FrameStream, Hello, Transport, closed};
use crate::types::{PeerNode, RaftStoredMembership};

/// Delay before a member's second address is tried in parallel. A failed machine does not answer, and a vote must
/// arrive within 200 ms.
const HEAD_START: Duration = Duration::from_millis(60);

/// Opens streams to members at all their known addresses.
pub(crate) struct Addresses<R> {
    transport: Arc<dyn Transport>,
    book: Arc<AddressBook>,
    runtime: PhantomData<fn() -> R>,
}

/// The addresses of each server, by its name.
#[derive(Debug, Default)]
struct AddressBook {
    of_file: BTreeMap<String, String>,
    /// The last address at which each member answered.
    reached: Mutex<BTreeMap<String, String>>,
    /// The members on the disk at the start, if the file places all of them elsewhere.
    former: OnceLock<Vec<PeerNode>>,
}

impl AddressBook {
    fn new(servers: &[Server]) -> AddressBook {
        let of_file = servers.iter().map(PeerNode::of).map(|node| (node.name, node.address)).collect();
        AddressBook { of_file, ..AddressBook::default() }
    }

    /// Whether the file places `node` elsewhere. `None` if it has no such line, or one of the addresses is a wildcard.
    fn has_moved(&self, node: &PeerNode) -> Option<bool> {
        let parse = |address: &str| {
            let Address { host, port } = Address::parse(address)?;
            (!host.is_unspecified()).then(|| (host.without_zone(), port))
        };
        Some(parse(self.of_file.get(&node.name)?)? != parse(&node.address)?)
    }

    fn is_former(&self, place: &PeerNode) -> bool {
        self.former.get().is_some_and(|former| former.contains(place))
    }

    /// The addresses to try, in this order: one or two.
    fn places(&self, to: &PeerNode) -> Vec<PeerNode> {
        let of_file = self.of_file.get(&to.name).filter(|address| **address != to.address);
        let replicated = (!self.is_former(to)).then_some(&to.address);
        let mut places: Vec<&String> =
            of_file.into_iter().chain(replicated).filter(|address| !is_unspecified(address)).collect();
        if let Some(last) = self.reached.lock().get(&to.name) {
            places.sort_by_key(|address| *address != last);
        }
        if places.is_empty() {
            return vec![to.clone()];
        }
        places
            .into_iter()
            .map(|address| PeerNode { name: to.name.clone(), address: address.clone() })
            .collect()
    }
}

/// Whether this is a wildcard address: the server listens at all addresses of its machine. Others cannot connect to it.
fn is_unspecified(address: &str) -> bool {
    Address::parse(address).is_some_and(|address| address.host.is_unspecified())
}

impl<R> Addresses<R> {
    pub fn new(transport: Arc<dyn Transport>, configured: &Configured) -> Addresses<R> {
        let book = match configured {
            Configured::ByClients { first } => AddressBook::new(first),
            Configured::Nowhere | Configured::ByOperator => AddressBook::default(),
        };
        Addresses { transport, book: Arc::new(book), runtime: PhantomData }
    }

    /// Compares the file with the membership on the disk. Call this once, before the first stream is opened.
    pub fn start_from(&self, membership: &RaftStoredMembership, own: MemberId, settings: Settings) {
        let Some(own) = membership.get_node(&own.0) else { return };
        // If the own line is a wildcard, the file may only be older than a `reconfig` of the other servers.
        if settings.reconfig_enabled && self.book.has_moved(own).is_none() {
            return;
        }
        let nodes: Vec<PeerNode> = membership.nodes().map(|(_, node)| node.clone()).collect();
        let moved: Vec<bool> = nodes.iter().filter_map(|node| self.book.has_moved(node)).collect();
        if nodes.len() > 1 && !moved.is_empty() && !moved.contains(&false) {
            tracing::info!(
                "all server.N lines have other addresses than this disk has recorded: using only those of the file"
            );
            self.book.former.get_or_init(|| nodes);
        }
    }

    /// Whether this server last answered at its address in the file. After a move of all servers, absent ones count too:
    /// if only some addresses were replaced, the next start would not recognize the others as former ones.
    pub fn answered_at_file_address(&self, name: &str) -> bool {
        if self.book.former.get().is_some() && !self.book.reached.lock().contains_key(name) {
            return true;
        }
        self.book.reached.lock().get(name).is_some_and(|address| self.book.of_file.get(name) == Some(address))
    }

    /// All addresses at which `to` may be.
    pub fn places(&self, to: &PeerNode) -> Vec<PeerNode> {
        self.book.places(to)
    }

    /// Opens a stream to this address only.
    pub fn open_at(&self, place: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
        if self.book.is_former(&place) {
            let why = format!(
                "all servers have moved, but the file has no address of {}: add its line",
                place.name
            );
            return Box::pin(std::future::ready(Err(io::Error::other(why))));
        }
        self.transport.open(place, hello)
    }
}

impl<R: AsyncRuntime> Addresses<R> {
    /// Announces the other members to the transport. A follower connects only to its leader, so it would otherwise
    /// resolve the other names first during an election.
    ///
    /// Returns their addresses. The servers of the file count too, while they or this disk have not joined.
    pub fn record(&self, membership: RaftStoredMembership, own: MemberId) -> Vec<PeerNode> {
        let others = membership.nodes().filter(|(id, _)| **id != own.0);
        let mut places: Vec<PeerNode> = others.flat_map(|(_, node)| self.places(node)).collect();
        let have_joined = |name: &str| {
            membership.get_node(&own.0).is_some() && membership.nodes().any(|(_, node)| node.name == name)
        };
        let listed =
            self.book.of_file.iter().filter(|(name, address)| !have_joined(name) && !is_unspecified(address));
        places
            .extend(listed.map(|(name, address)| PeerNode { name: name.clone(), address: address.clone() }));
        self.transport.prepare(places.clone());
        places
    }

    /// Returns the most likely IP address of each server in the file.
    pub fn sockets(&self) -> Vec<(String, SocketAddr)> {
        let socket = |address: &String| Some((address.clone(), self.transport.socket_of(address)?));
        self.book.of_file.values().filter_map(socket).collect()
    }

    /// Returns the hosts of all servers in the file and in the membership, without wildcard addresses.
    pub fn hosts(&self, membership: &RaftStoredMembership) -> Vec<Host> {
        let addresses = self.book.of_file.values().chain(membership.nodes().map(|(_, node)| &node.address));
        let hosts = addresses.filter_map(|address| Some(Address::parse(address)?.host.without_zone()));
        hosts.filter(|host| !host.is_unspecified()).collect()
    }
}

impl<R: AsyncRuntime> Transport for Addresses<R> {
    fn open(&self, to: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
        let mut places = self.book.places(&to);
        if places.len() == 1 && (self.book.of_file.is_empty() || self.book.is_former(&places[0])) {
            return self.open_at(places.remove(0), hello);
        }
        let (transport, book) = (self.transport.clone(), self.book.clone());
        Box::pin(async move {
            let dial = |(nth, place): (usize, PeerNode)| {
                let opening = transport.open(place.clone(), hello.clone());
                async move {
                    if nth > 0 {
                        R::sleep(HEAD_START).await;
                    }
                    opening.await.map(|stream| (stream, place.address))
                }
            };
            let mut tries: FuturesUnordered<_> = places.into_iter().enumerate().map(dial).collect();
            let mut failure = None;
            while let Some(tried) = tries.next().await {
                match tried {
                    Ok((stream, address)) => {
                        // A probe contains no member id, so another server may have answered.
                        if hello.to.is_some() {
                            book.reached.lock().insert(to.name, address);
                        }
                        return Ok(stream);
                    }
                    Err(error) => failure = Some(more_telling(failure, error)),
                }
            }
            Err(failure.unwrap_or_else(closed))
        })
    }

    fn is_member_at(&self, address: IpAddr) -> bool {
        self.transport.is_member_at(address)
    }

    fn location(&self) -> Option<&Location> {
        self.transport.location()
    }

    fn learn(&self, address: &str, source: SocketAddr) {
        self.transport.learn(address, source);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use openraft_rt_tokio::TokioRuntime;
    use tokio::time::Instant;
    use zke_tree::{EnsembleId, MemberId};

    use super::*;
    use crate::membership::probe::ProbeAnswer;
    use crate::transport::peer::Refusal;
    use crate::transport::peer::StreamKind;

    fn file(lines: &[&str]) -> Configured {
        let parse = |line: &&str| Server::parse_line(line).expect("a line");
        Configured::ByClients { first: lines.iter().map(parse).collect() }
    }

    fn at(address: &str) -> PeerNode {
        PeerNode { name: "server.2".to_owned(), address: address.to_owned() }
    }

    /// The member is at `here`. Another server is at `other:1`, and nobody answers at `gone:1`.
    struct Machines {
        here: &'static str,
        dialled: Mutex<BTreeSet<String>>,
    }

    impl Transport for Machines {
        fn open(&self, to: PeerNode, _hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
            self.dialled.lock().insert(to.address.clone());
            let here = self.here;
            Box::pin(async move {
                match to.address.as_str() {
                    address if address == here => Ok(FrameStream::pair().0),
                    "other:1" => Err(Refusal::NotMe.into()),
                    "gone:1" => std::future::pending().await,
                    _ => Err(io::ErrorKind::ConnectionRefused.into()),
                }
            })
        }
    }

    fn hello() -> Hello {
        Hello {
            kind: StreamKind::Link,
            ensemble: Some(EnsembleId([1; 16])),
            from: MemberId(1),
            from_name: "server.1".to_owned(),
            from_incarnation: 1,
            newest_apply_level: 1,
            key: None,
            to: Some(MemberId(2)),
        }
    }

    #[test]
    fn wildcard_and_duplicate_addresses_are_not_dialled() {
        let places = |line: &str, replicated: &str| -> Vec<String> {
            let addresses = Addresses::<TokioRuntime>::new(
                Arc::new(Machines { here: "", dialled: Mutex::default() }),
                &file(&[line]),
            );
            addresses.places(&at(replicated)).into_iter().map(|node| node.address).collect()
        };
        assert_eq!(places("server.2=new:1:2", "old:1"), ["new:1", "old:1"]);
        assert_eq!(places("server.2=new:1:2", "new:1"), ["new:1"]);
        assert_eq!(places("server.2=new:1:2", "0.0.0.0:1"), ["new:1"]);
        assert_eq!(places("server.2=0.0.0.0:1:2", "old:1"), ["old:1"]);
        assert_eq!(places("server.3=new:1:2", "old:1"), ["old:1"]);
    }

    #[tokio::test]
    async fn a_member_is_reached_at_either_address_even_if_the_other_address_is_wrong() {
        for (in_file, replicated) in
            [("here:1", "other:1"), ("other:1", "here:1"), ("gone:1", "here:1"), ("here:1", "gone:1")]
        {
            let machines = Arc::new(Machines { here: "here:1", dialled: Mutex::default() });
            let addresses: Addresses<TokioRuntime> =
                Addresses::new(machines.clone(), &file(&[&format!("server.2={in_file}:2")]));
            let begun = Instant::now();
            addresses.open(at(replicated), hello()).await.expect("it is there");
            assert!(begun.elapsed() < Duration::from_secs(5), "{in_file} {replicated}");
            assert_eq!(addresses.answered_at_file_address("server.2"), in_file == "here:1");
            // From now on, this address is tried first.
            assert_eq!(addresses.places(&at(replicated))[0].address, "here:1");
        }
    }

    /// The disk 1 answers probes at `old:1` and the disk 2 at `new:1`, both as `server.2`.
    #[derive(Default)]
    struct TwoDisks {
        far_ends: Mutex<Vec<FrameStream>>,
    }

    impl Transport for TwoDisks {
        fn open(&self, to: PeerNode, _hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
            let member = match to.address.as_str() {
                "old:1" => MemberId(1),
                "new:1" => MemberId(2),
                _ => return Box::pin(std::future::ready(Err(closed()))),
            };
            let (near, far) = FrameStream::pair();
            let answer = ProbeAnswer { member, ensemble: None, name: to.name };
            far.outgoing.try_send(answer.encode()).expect("an empty queue");
            self.far_ends.lock().push(far);
            Box::pin(std::future::ready(Ok(near)))
        }
    }

    #[tokio::test]
    async fn a_server_that_is_added_at_a_new_address_is_preferred_to_the_removed_one() {
        let addresses: Addresses<TokioRuntime> =
            Addresses::new(Arc::new(TwoDisks::default()), &file(&["server.2=old:1:2"]));
        for (replicated, member) in [("new:1", 2), ("closed:1", 1)] {
            let answer = addresses.probe(&at(replicated), hello()).await.expect("a server answers");
            assert_eq!(answer.member, MemberId(member), "{replicated}");
        }
    }

    #[tokio::test]
    async fn a_refusal_by_a_member_takes_precedence_over_a_connection_error() {
        let machines = Arc::new(Machines { here: "", dialled: Mutex::default() });
        let addresses: Addresses<TokioRuntime> =
            Addresses::new(machines.clone(), &file(&["server.2=other:1:2"]));
        let Err(error) = addresses.open(at("closed:1"), hello()).await else { panic!("nobody is there") };
        assert_eq!(error.kind(), io::ErrorKind::PermissionDenied);
        assert_eq!(machines.dialled.lock().len(), 2);
    }
}
