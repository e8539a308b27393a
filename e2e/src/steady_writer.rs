//! A client in Rust that writes all the time, for the quick tests. The long stages use kazoo: see [`crate::ensemble`].
//!
//! It creates `PATH/0`, `PATH/1` and so on in one session, and records its history for the checker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use zke_check::History;
use zke_check::event::{Event, NodeKind, Op};
use zke_cluster::session::{Session, TIMEOUT_MS};
use zke_handle::{Handle, requests};
use zke_kit::wait::wait_until;
use zke_wire::{ErrorCode, Request, Response, SessionId};

use crate::ensemble::{WRITES_LIMIT, judge_history};

/// The pause after a write. It is below a third of the session's timeout, so no pings are needed.
const PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The running writer. It stops when this value is dropped.
pub struct SteadyWriter {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Result<Client>>>,
}

#[derive(Default)]
struct Shared {
    acknowledged: AtomicUsize,
    is_stopping: AtomicBool,
}

/// The acknowledged writes of a writer that has ended.
pub struct Written {
    path: String,
    count: usize,
}

impl SteadyWriter {
    pub fn start(address: String, path: &str) -> Self {
        let (shared, path) = (Arc::<Shared>::default(), path.to_owned());
        let (handle, own) = (Handle::new("writer".to_owned()), shared.clone());
        let mut client =
            Client { address, path, handle, session: None, begun: Instant::now(), events: Vec::new() };
        Self { shared, thread: Some(thread::spawn(move || client.write(&own).map(|()| client))) }
    }

    /// Waits until this many more writes are acknowledged.
    pub fn wait_for_writes(&mut self, more: usize) -> Result<()> {
        let wanted = self.shared.acknowledged.load(Relaxed) + more;
        let has_ended = || self.thread.as_ref().is_none_or(JoinHandle::is_finished);
        let is_done = || has_ended() || self.shared.acknowledged.load(Relaxed) >= wanted;
        wait_until(&format!("{wanted} writes are acknowledged"), WRITES_LIMIT, is_done)?;
        if has_ended() { self.stop().map(drop) } else { Ok(()) }
    }

    /// Stops the writer. Checks that it has kept its session, that no write is missing, and its history.
    pub fn finish(mut self) -> Result<Written> {
        let mut client = self.stop()?;
        let written = Written { path: client.path.clone(), count: self.shared.acknowledged.load(Relaxed) };
        let (nodes, zxid) = written.read(&client.address)?;
        let dump = Event::Dump { at_us: client.now_us(), zxid, roots: vec![client.path], nodes: nodes.len() };
        client.events.extend(nodes.into_iter().chain([dump]));
        println!("{}", judge_history(&History::of(client.events)?)?.0);
        Ok(written)
    }

    fn stop(&mut self) -> Result<Client> {
        self.shared.is_stopping.store(true, Relaxed);
        let Some(thread) = self.thread.take() else { bail!("the writer has failed") };
        thread.join().map_err(|_| anyhow!("the writer has panicked"))?
    }
}

impl Drop for SteadyWriter {
    fn drop(&mut self) {
        let _ = self.stop();
    }
}

impl Written {
    /// Checks that the ensemble at `address` has exactly these nodes, with their content.
    pub fn verify(&self, address: &str) -> Result<()> {
        self.read(address).map(|_| println!("{address} has all {} acknowledged writes", self.count))
    }

    /// Like [`Self::verify`]. Returns the nodes for a history, and the zxid at which they were read.
    fn read(&self, address: &str) -> Result<(Vec<Event>, i64)> {
        let (found, zxid) = Session::retrying(address, |session| {
            let zxid = session.ask(&Request::Sync { path: self.path.clone() })?.zxid;
            let list = Request::GetChildren { path: self.path.clone(), watch: false, with_stat: false };
            let Response::Children { children } = session.call(&list)? else { bail!("no list") };
            let mut found = BTreeMap::new();
            for path in children.iter().map(|name| format!("{}/{name}", self.path)).chain([self.path.clone()])
            {
                let read = session.call(&Request::GetData { path: path.clone(), watch: false })?;
                let Response::Data { data, stat } = read else { bail!("no data") };
                found.insert(path, (String::from_utf8(data.unwrap_or_default().into())?, stat));
            }
            Ok((found, zxid))
        })?;
        let expected: BTreeMap<_, _> = (0..self.count).map(|number| node(&self.path, number)).collect();
        let content = found.iter().map(|(path, (data, _))| (path, data));
        ensure!(content.eq(&expected), "{address} has {found:?}, after {} acknowledged writes", self.count);
        let event = |(path, (data, stat)): (String, (String, _))| Event::Node {
            path,
            data: Some(data.into()),
            stat: requests::fields(&stat),
        };
        Ok((found.into_iter().map(event).collect(), zxid.0))
    }
}

/// Returns the path and the data of a write. The first one creates the parent of the others.
fn node(parent: &str, number: usize) -> (String, String) {
    (if number == 0 { parent.to_owned() } else { format!("{parent}/{number}") }, number.to_string())
}

struct Client {
    address: String,
    path: String,
    handle: Handle,
    session: Option<Session>,
    begun: Instant,
    /// The history. It grows by ten events a second, for the minutes of one test.
    events: Vec<Event>,
}

impl Client {
    fn write(&mut self, shared: &Shared) -> Result<()> {
        while !shared.is_stopping.load(Relaxed) {
            let (path, data) = node(&self.path, shared.acknowledged.load(Relaxed));
            self.until_answered(&Op::Create {
                path,
                data: data.into(),
                kind: NodeKind::Persistent,
                sequential: false,
            })?;
            shared.acknowledged.fetch_add(1, Relaxed);
            thread::sleep(PAUSE);
        }
        self.until_answered(&Op::Sync { path: self.path.clone() })
    }

    /// Repeats a request after a lost connection. If its node then exists, the first attempt has succeeded.
    fn until_answered(&mut self, op: &Op) -> Result<()> {
        let (begun, mut is_repeated) = (Instant::now(), false);
        loop {
            ensure!(begun.elapsed() < WRITES_LIMIT, "no answer to {op:?}");
            let Some(mut session) = self.connected()? else {
                thread::sleep(RETRY_PAUSE);
                continue;
            };
            let asked = self.handle.ask(self.now_us(), self.events.len() as u64, op.clone());
            self.events.push(asked);
            let Ok(reply) = session.ask(&requests::to_wire(op)) else {
                let lost = self.handle.lost(self.now_us());
                self.events.extend(lost);
                is_repeated = true;
                continue;
            };
            let refusal = reply.result.as_ref().err().copied();
            let replied = self.handle.replied(self.now_us(), reply.zxid, reply.result);
            self.events.extend(replied.map(|(event, _)| event));
            self.session = Some(session);
            return match refusal {
                Some(ErrorCode::NodeExists) if is_repeated => Ok(()),
                Some(code) => bail!("{op:?} is refused with {code:?}"),
                None => Ok(()),
            };
        }
    }

    /// Takes the connection, or makes one attempt to connect. Fails if the session has expired.
    fn connected(&mut self) -> Result<Option<Session>> {
        if self.session.is_some() {
            return Ok(self.session.take());
        }
        let request = self.handle.connect_request(TIMEOUT_MS);
        let Ok((session, granted)) = Session::connect(&self.address, &request) else { return Ok(None) };
        ensure!(granted.session_id != SessionId::NONE, "the writer has lost its session");
        let connected = self.handle.connected(self.now_us(), granted, self.address.clone());
        self.events.push(connected);
        Ok(Some(session))
    }

    fn now_us(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }
}
