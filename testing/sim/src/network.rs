//! A network in memory. Each frame takes a time that the seed determines. Links can be blocked,
//! slowed down and broken.
//!
//! The network carries streams, as TCP does: the data of a stream arrives in order and once. A
//! frame is therefore lost only if its stream breaks, together with all later frames. Duplicated or
//! reordered frames occur only if the sender sends them again on another stream. While a link is
//! blocked, its frames wait, as with TCP, and arrive late.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::mpsc;
use zke_consensus::runtime::clock::Instant as _;
use zke_consensus::transport::peer::{FrameStream, Hello, Transport};
use zke_consensus::{AsyncRuntime, PeerNode};
use zke_sim_runtime::{SimInstant, SimRuntime};

use crate::process_time::ProcessTime;
use crate::world::Member;

/// The lowest number of a client. Members have lower numbers.
pub const FIRST_CLIENT: usize = 100;

/// The delay of frames, and how often a stream breaks.
#[derive(Debug, Clone)]
pub struct Weather {
    pub latency_us: Range<u64>,
    /// The average number of frames after which a stream breaks. 0 means never.
    pub breaks_one_in: u32,
    /// The speed of each stream. `None` means that the size of a frame does not delay it.
    pub bytes_per_ms: Option<u64>,
}

impl Default for Weather {
    /// The network of a data centre, with occasional delays.
    fn default() -> Weather {
        Weather { latency_us: 50..2_000, breaks_one_in: 0, bytes_per_ms: None }
    }
}

#[derive(Clone)]
pub struct SimNetwork {
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    random: StdRng,
    listeners: BTreeMap<String, (usize, Member, ProcessTime)>,
    /// Blocked links: from, to.
    cut: BTreeSet<(usize, usize)>,
    /// The members to which no other one can connect. Their own connections work in both directions.
    uncalled: BTreeSet<usize>,
    weather: Weather,
    /// The additional round trip of each distant member.
    distances: BTreeMap<usize, Duration>,
    /// The longest frame that each machine with a wrong MTU can send, in bytes.
    frame_limits: BTreeMap<usize, usize>,
    /// The number of times that each machine was unplugged. Unplugging breaks all existing streams.
    unplugged: BTreeMap<usize, u64>,
    carried_bytes: u64,
    /// The number of streams that members could not open because no process was listening.
    refused: u64,
}

/// The two machines of a stream, as they were when it was opened.
#[derive(Clone, Copy)]
struct Ends {
    from: usize,
    to: usize,
    times_unplugged: (u64, u64),
}

impl SimNetwork {
    pub fn new(seed: u64) -> SimNetwork {
        let inner = Inner {
            random: StdRng::seed_from_u64(seed),
            listeners: BTreeMap::new(),
            cut: BTreeSet::new(),
            uncalled: BTreeSet::new(),
            weather: Weather::default(),
            distances: BTreeMap::new(),
            frame_limits: BTreeMap::new(),
            unplugged: BTreeMap::new(),
            carried_bytes: 0,
            refused: 0,
        };
        SimNetwork { inner: Arc::new(Mutex::new(inner)) }
    }

    pub(crate) fn listen(&self, address: &str, member: usize, ensemble: Member, time: ProcessTime) {
        self.inner.lock().listeners.insert(address.to_owned(), (member, ensemble, time));
    }

    pub fn forget(&self) {
        self.inner.lock().listeners.clear();
    }

    /// Disconnects the process on this machine: its streams break, and connections to it are refused.
    pub fn unplug(&self, member: usize) {
        *self.inner.lock().unplugged.entry(member).or_default() += 1;
        self.refuse_calls(member);
    }

    /// Refuses new streams from other members to the present process of this one. Its own calls still work.
    pub fn refuse_calls(&self, member: usize) {
        self.inner.lock().listeners.retain(|_, (listening, ..)| *listening != member);
    }

    /// Blocks the links between one member and all others, in both directions.
    pub fn cut_off(&self, member: usize) {
        let others = (0..FIRST_CLIENT).filter(|other| *other != member);
        self.inner.lock().cut.extend(others.flat_map(|other| [(member, other), (other, member)]));
    }

    /// Blocks each of these links in one direction.
    pub fn cut(&self, ways: impl IntoIterator<Item = (usize, usize)>) {
        self.inner.lock().cut.extend(ways);
    }

    /// Blocks the streams that other members open to this one, also the existing ones, as a firewall does.
    pub fn block_calls_to(&self, member: usize) {
        self.inner.lock().uncalled.insert(member);
    }

    pub fn heal(&self) {
        let mut inner = self.inner.lock();
        inner.cut.clear();
        inner.uncalled.clear();
    }

    pub fn set_weather(&self, weather: Weather) {
        self.inner.lock().weather = weather;
    }

    /// Adds this time to the round trips between a member and all others.
    pub fn set_distance(&self, member: usize, round_trip: Duration) {
        self.inner.lock().distances.insert(member, round_trip);
    }

    /// Blocks each stream from this member at its first frame of more than `bytes`, as a wrong MTU does.
    pub fn limit_frames(&self, member: usize, bytes: usize) {
        self.inner.lock().frame_limits.insert(member, bytes);
    }

    fn distance(&self, from: usize, to: usize) -> Duration {
        let inner = self.inner.lock();
        [from, to].iter().filter_map(|machine| inner.distances.get(machine)).sum()
    }

    /// The total size of all frames that were sent, whether or not they arrived.
    pub fn carried_bytes(&self) -> u64 {
        self.inner.lock().carried_bytes
    }

    /// The number of streams that members could not open because no process was listening.
    pub fn refused(&self) -> u64 {
        self.inner.lock().refused
    }

    fn latency(&self) -> Duration {
        let mut inner = self.inner.lock();
        let range = inner.weather.latency_us.clone();
        Duration::from_micros(inner.random.random_range(range))
    }

    fn breaks_now(&self) -> bool {
        let mut inner = self.inner.lock();
        let one_in = inner.weather.breaks_one_in;
        one_in > 0 && inner.random.random_ratio(1, one_in)
    }

    fn connected(&self, from: usize, to: usize) -> bool {
        !self.inner.lock().cut.contains(&(from, to))
    }

    fn takes_call(&self, caller: usize, called: usize) -> bool {
        caller >= FIRST_CLIENT || caller == called || !self.inner.lock().uncalled.contains(&called)
    }

    fn times_unplugged(&self, machine: usize) -> u64 {
        self.inner.lock().unplugged.get(&machine).copied().unwrap_or_default()
    }

    fn ends(&self, from: usize, to: usize) -> Ends {
        Ends { from, to, times_unplugged: (self.times_unplugged(from), self.times_unplugged(to)) }
    }

    fn still_plugged(&self, ends: Ends) -> bool {
        (self.times_unplugged(ends.from), self.times_unplugged(ends.to)) == ends.times_unplugged
    }

    /// Simulates the round trip of a handshake. If packets are lost, it fails after a long time.
    async fn reach(&self, from: usize, to: usize) -> io::Result<()> {
        // TCP, TLS and the hello need one round trip each.
        SimRuntime::sleep(self.latency() + self.distance(from, to) * 3).await;
        if self.connected(from, to) && self.connected(to, from) && self.takes_call(from, to) {
            return Ok(());
        }
        // The caller normally has a shorter deadline.
        SimRuntime::sleep(Duration::from_secs(5)).await;
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Both ends of a new stream between two machines.
    fn stream(&self, ends: Ends) -> (FrameStream, FrameStream) {
        let (callers_near, callers_far) = FrameStream::pair();
        let (listeners_near, listeners_far) = FrameStream::pair();
        let FrameStream { outgoing: to_caller, incoming: from_caller } = callers_far;
        let FrameStream { outgoing: to_listener, incoming: from_listener } = listeners_far;
        let Ends { from, to, times_unplugged: (one, other) } = ends;
        let back = Ends { from: to, to: from, times_unplugged: (other, one) };
        let broken = Arc::new(AtomicBool::new(false));
        SimRuntime::spawn(self.clone().carry(ends, (from, to), broken.clone(), from_caller, to_listener));
        SimRuntime::spawn(self.clone().carry(back, (from, to), broken, from_listener, to_caller));
        (callers_near, listeners_near)
    }

    /// Opens a stream from a client to a member and returns both ends.
    pub async fn connect(&self, client: usize, member: usize) -> io::Result<(FrameStream, FrameStream)> {
        let ends = self.ends(client, member);
        self.reach(client, member).await?;
        if !self.still_plugged(ends) {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(self.stream(ends))
    }

    async fn open(self, from: (usize, u64), to: PeerNode, hello: Hello) -> io::Result<FrameStream> {
        let (from, times_unplugged) = from;
        SimRuntime::sleep(self.latency()).await;
        if self.times_unplugged(from) != times_unplugged {
            // The process has ended, but this task is still running.
            return Err(io::ErrorKind::NetworkDown.into());
        }
        let listener = self.inner.lock().listeners.get(&to.address).cloned();
        let Some((member, ensemble, time)) = listener else {
            self.inner.lock().refused += 1;
            return Err(io::ErrorKind::ConnectionRefused.into());
        };
        let ends = self.ends(from, member);
        if from != member {
            self.reach(from, member).await?;
        }
        if !self.still_plugged(ends) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        let (callers, listeners) = self.stream(ends);
        let serving = time.run(ensemble.accept(hello, None, listeners)).await?;
        SimRuntime::spawn(time.run(serving));
        Ok(callers)
    }

    /// Returns the next frame after it has covered the distance. Later frames travel meanwhile, in `under_way`.
    async fn travel(
        &self,
        ends: Ends,
        from: &mut mpsc::Receiver<Bytes>,
        under_way: &mut VecDeque<(SimInstant, Bytes)>,
    ) -> Option<Bytes> {
        let sent = |frame| (SimInstant::now() + self.distance(ends.from, ends.to) / 2, frame);
        let (arrival, frame) = match under_way.pop_front() {
            Some(first) => first,
            None => sent(from.recv().await?),
        };
        while SimInstant::now() < arrival {
            match SimRuntime::timeout_at(arrival, from.recv()).await {
                Ok(Some(later)) => under_way.push_back(sent(later)),
                _ => SimRuntime::sleep_until(arrival).await,
            }
        }
        Some(frame)
    }

    /// Delivers frames in one direction, in order, each with its own delay.
    async fn carry(
        self,
        ends: Ends,
        (caller, called): (usize, usize),
        broken: Arc<AtomicBool>,
        mut from: mpsc::Receiver<Bytes>,
        to: mpsc::Sender<Bytes>,
    ) {
        let mut under_way = VecDeque::new();
        while let Some(frame) = self.travel(ends, &mut from, &mut under_way).await {
            self.inner.lock().carried_bytes += frame.len() as u64;
            SimRuntime::sleep(self.latency()).await;
            let bytes_per_ms = self.inner.lock().weather.bytes_per_ms;
            if let Some(ms @ 1..) = bytes_per_ms.map(|rate| frame.len() as u64 / rate) {
                SimRuntime::sleep(Duration::from_millis(ms)).await;
                // A sender that closes its stream during the transfer leaves an incomplete frame.
                if from.is_closed() {
                    return;
                }
            }
            if self.breaks_now() {
                broken.store(true, Relaxed);
            }
            let is_too_long =
                self.inner.lock().frame_limits.get(&ends.from).is_some_and(|max| frame.len() > *max);
            while is_too_long || !self.connected(ends.from, ends.to) || !self.takes_call(caller, called) {
                if to.is_closed() {
                    return;
                }
                SimRuntime::sleep(Duration::from_millis(20)).await;
            }
            if broken.load(Relaxed) || !self.still_plugged(ends) || to.send(frame).await.is_err() {
                broken.store(true, Relaxed);
                return;
            }
        }
    }
}

/// The connection of one process to the other members.
pub struct SimTransport {
    network: SimNetwork,
    member: usize,
    times_unplugged: u64,
}

impl SimTransport {
    pub fn new(network: SimNetwork, member: usize) -> SimTransport {
        SimTransport { times_unplugged: network.times_unplugged(member), network, member }
    }
}

impl Transport for SimTransport {
    fn open(&self, to: PeerNode, hello: Hello) -> BoxFuture<'static, io::Result<FrameStream>> {
        Box::pin(self.network.clone().open((self.member, self.times_unplugged), to, hello))
    }
}
