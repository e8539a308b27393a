//! A server that does little more than the system calls that the requests of `zke-load` need. Its figures show how much
//! of a result is due to the kernel, the disk and the load generator. `cargo xtask bench --minimal` runs it.
//!
//! One thread reads all ready sockets, flushes their writes with one fdatasync, and replies. There is no tree, no session,
//! no access control and no recovery. It listens only on loopback, and trusts its clients.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use bytes::{Buf as _, Bytes, BytesMut};
use clap::Parser;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use zke_wire::{
    ConnectRequest, ConnectResponse, ErrorCode, EventKind, FirstBytes, FrameDecoder, OpCode, Request,
    Response, SessionId, Stat, WatcherEvent, Zxid, encode_event,
};

mod open_files;

/// The log is overwritten in a circle, so that a flush never has to allocate blocks.
const LOG_BYTES: u64 = 16 << 20;
/// Enough for the nodes that the load generator reads. Further nodes are only logged.
const NODES_MAX: usize = 20_000;
/// The key of the listener in epoll. Clients have higher keys.
const LISTENER: u64 = 0;

#[derive(Parser)]
#[command(name = "zke-minimal", about = "Answers the requests of zke-load with the least possible work")]
struct Arguments {
    /// A zoo.cfg. Only `clientPort` and `dataDir` are read.
    #[arg(long)]
    config: PathBuf,
}

#[derive(Default)]
struct Server {
    clients: HashMap<u64, Client>,
    nodes: HashMap<String, Option<Bytes>>,
    /// The clients with a watch. The load generator watches only the node that it changes next.
    watchers: Vec<u64>,
    /// The writes since the last flush.
    unflushed: Vec<u8>,
    /// The clients whose output is sent after the next flush.
    waiting: Vec<u64>,
}

struct Client {
    socket: TcpStream,
    input: BytesMut,
    output: BytesMut,
    has_session: bool,
}

fn main() -> Result<()> {
    let config = fs::read_to_string(Arguments::parse().config).context("cannot read zoo.cfg")?;
    let setting =
        |key| config.lines().find_map(|line| line.strip_prefix(key)).context(format!("{key} is missing"));
    open_files::raise()?;
    let mut log = File::create(Path::new(setting("dataDir=")?).join("log"))?;
    (0..LOG_BYTES / 4096).try_for_each(|_| log.write_all(&[0; 4096]))?;
    log.sync_all()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, setting("clientPort=")?.parse()?))?;
    Server::default().run(&listener, &log)
}

impl Server {
    fn run(&mut self, listener: &TcpListener, log: &File) -> Result<()> {
        let sockets = epoll::create(CreateFlags::CLOEXEC)?;
        epoll::add(&sockets, listener, EventData::new_u64(LISTENER), EventFlags::IN)?;
        let (mut ready, mut buffer) = (Vec::with_capacity(1024), vec![0; 64 << 10]);
        let (mut last_key, mut offset) = (LISTENER, 0);
        loop {
            rustix::io::retry_on_intr(|| epoll::wait(&sockets, spare_capacity(&mut ready), None))?;
            for key in ready.drain(..).map(|event| event.data.u64()) {
                if key == LISTENER {
                    let (socket, _) = listener.accept()?;
                    socket.set_nodelay(true)?;
                    last_key += 1;
                    epoll::add(&sockets, &socket, EventData::new_u64(last_key), EventFlags::IN)?;
                    let (input, output) = Default::default();
                    self.clients.insert(last_key, Client { socket, input, output, has_session: false });
                } else if self.receive(key, &mut buffer).is_none() {
                    self.clients.remove(&key);
                }
            }
            if !self.unflushed.is_empty() {
                log.write_all_at(&self.unflushed, offset)?;
                log.sync_data()?;
                offset = (offset + self.unflushed.len() as u64) % LOG_BYTES;
                self.unflushed.clear();
            }
            for key in self.waiting.drain(..) {
                self.clients.get_mut(&key).and_then(Client::send);
            }
        }
    }

    /// Handles the requests that have arrived from a client. Returns `None` if its connection must be closed.
    fn receive(&mut self, key: u64, buffer: &mut [u8]) -> Option<()> {
        let unflushed_before = self.unflushed.len();
        let mut client = self.clients.get_mut(&key)?;
        let bytes = client.socket.read(buffer).ok().filter(|bytes| *bytes > 0)?;
        client.input.extend_from_slice(&buffer[..bytes]);
        while let Some(message) = FrameDecoder::new(2 << 20).first(&mut client.input).ok()? {
            match message {
                FirstBytes::FourLetter(_) => {
                    client.socket.write_all(b"Mode: standalone\n").ok()?;
                    return None;
                }
                FirstBytes::Frame(frame) if !client.has_session => client.connect(frame)?,
                FirstBytes::Frame(mut frame) => {
                    let (xid, op) = (frame.try_get_i32().ok()?, OpCode::from_i32(frame.try_get_i32().ok()?)?);
                    let response = self.answer(key, Request::decode(op, frame.clone()).ok()?, &frame);
                    client = self.clients.get_mut(&key)?;
                    response.encode(xid, Zxid(1), &mut client.output);
                }
            }
        }
        if self.unflushed.len() == unflushed_before {
            return client.send();
        }
        self.waiting.push(key);
        Some(())
    }

    fn answer(&mut self, key: u64, request: Request, encoded: &[u8]) -> Response {
        match request {
            Request::Create { path, data, .. } => {
                self.unflushed.extend_from_slice(encoded);
                if self.nodes.len() < NODES_MAX {
                    self.nodes.insert(path.clone(), data);
                }
                Response::Create { path }
            }
            Request::SetData { path, data, .. } => {
                self.unflushed.extend_from_slice(encoded);
                self.notify(&WatcherEvent { kind: EventKind::NodeDataChanged, path: path.into() });
                Response::Stat(Stat {
                    data_length: data.map_or(0, |data| data.len() as i32),
                    ..Stat::default()
                })
            }
            Request::GetData { path, watch } => {
                self.watchers.extend(watch.then_some(key));
                Response::Data { data: self.nodes.get(&path).cloned().flatten(), stat: Stat::default() }
            }
            Request::Exists { path, .. } if self.nodes.contains_key(&path) => Response::Stat(Stat::default()),
            Request::Exists { .. } => Response::Error(ErrorCode::NoNode),
            Request::Sync { path } => Response::Sync { path },
            Request::Ping | Request::Close => Response::Empty,
            _ => Response::Error(ErrorCode::Unimplemented),
        }
    }

    fn notify(&mut self, event: &WatcherEvent) {
        for key in self.watchers.drain(..) {
            if let Some(client) = self.clients.get_mut(&key) {
                encode_event(Zxid(1), event, &mut client.output);
                self.waiting.push(key);
            }
        }
    }
}

impl Client {
    fn connect(&mut self, frame: Bytes) -> Option<()> {
        let request = ConnectRequest::decode(frame).ok()?;
        let (timeout_ms, session_id) = (request.timeout_ms, SessionId(1));
        ConnectResponse { timeout_ms, session_id, ..ConnectResponse::expired(&request) }
            .encode(&mut self.output);
        self.has_session = true;
        Some(())
    }

    fn send(&mut self) -> Option<()> {
        let sent = self.socket.write_all(&self.output);
        self.output.clear();
        sent.ok()
    }
}
