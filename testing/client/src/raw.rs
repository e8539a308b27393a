//! A blocking client without validation: it sends any bytes over any stream, and returns each received frame.
//!
//! It is for tests and comparisons of servers. The methods that begin with `try_`, and [`receive`](Raw::receive),
//! accept everything that a server does. The others panic if the server does not behave as they describe, so that the
//! calling test fails.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use zke_client::{MESSAGE_MAX_BYTES, decode_event};
use zke_wire::{
    Acl, ConnectRequest, ConnectResponse, ErrorCode, FrameDecoder, OpCode, ReplyHeader, Request, Response,
    SessionId, Stat, WatcherEvent, Zxid, xid,
};

use crate::connection::READ_BYTES;

/// The time after which a request counts as unanswered. It is longer than any pause of a server on a busy machine.
const PATIENCE: Duration = Duration::from_secs(15);
/// The timeout of the sessions that [`new_session`] requests.
const SESSION_TIMEOUT_MS: i32 = 10_000;

/// One connection.
pub struct Raw {
    stream: Box<dyn Stream>,
    /// Received bytes: at most one incomplete message and the data of one read.
    incoming: BytesMut,
}

/// A socket, or TLS over one.
pub trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// The next action of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    Frame(Bytes),
    /// The server closes the connection, or sends something that is not a frame.
    HungUp,
    /// The server sends nothing before the stream's timeout.
    Silent,
}

impl Raw {
    pub fn dial(server: SocketAddr) -> Raw {
        Raw::over(dial(server))
    }

    pub fn over(stream: impl Stream + 'static) -> Raw {
        Raw { stream: Box::new(stream), incoming: BytesMut::new() }
    }

    /// Connects with a new session.
    pub fn connect(server: SocketAddr) -> (Raw, ConnectResponse) {
        let mut raw = Raw::dial(server);
        let granted = raw.ask_session(&new_session());
        assert_ne!(granted.session_id, SessionId::NONE, "the server granted no session");
        (raw, granted)
    }

    /// Sends a connect request and returns the reply.
    pub fn ask_session(&mut self, request: &ConnectRequest) -> ConnectResponse {
        let mut out = BytesMut::new();
        request.encode(&mut out);
        self.write(&out);
        ConnectResponse::decode(self.frame()).expect("a reply to a connect request")
    }

    pub fn write(&mut self, bytes: &[u8]) {
        assert!(self.try_write(bytes), "the server hung up");
    }

    /// Writes bytes. Returns false if the server has closed the connection.
    pub fn try_write(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).and_then(|()| self.stream.flush()).is_ok()
    }

    pub fn receive(&mut self) -> Next {
        let mut chunk = [0; READ_BYTES];
        loop {
            match FrameDecoder::new(MESSAGE_MAX_BYTES).next(&mut self.incoming) {
                Ok(Some(frame)) => return Next::Frame(frame),
                Ok(None) => {}
                Err(_) => return Next::HungUp,
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Next::HungUp,
                Ok(len) => self.incoming.extend_from_slice(&chunk[..len]),
                Err(error) if is_timeout(&error) => return Next::Silent,
                Err(_) => return Next::HungUp,
            }
        }
    }

    /// The next frame. `None` if there is none.
    pub fn try_frame(&mut self) -> Option<Bytes> {
        match self.receive() {
            Next::Frame(frame) => Some(frame),
            _ => None,
        }
    }

    pub fn frame(&mut self) -> Bytes {
        match self.receive() {
            Next::Frame(frame) => frame,
            next => panic!("instead of a frame: {next:?}"),
        }
    }

    pub fn send(&mut self, xid: i32, request: &Request) {
        self.send_all(&[(xid, request.clone())]);
    }

    /// Sends all requests in one write, so that the server reads them together.
    pub fn send_all(&mut self, requests: &[(i32, Request)]) {
        let mut out = BytesMut::new();
        for (xid, request) in requests {
            request.encode(*xid, &mut out);
        }
        self.write(&out);
    }

    pub fn reply(&mut self, op: OpCode) -> (ReplyHeader, Response) {
        Response::decode(op, self.frame()).expect("a reply to this request")
    }

    pub fn event(&mut self) -> (Zxid, WatcherEvent) {
        let frame = self.frame();
        assert_eq!(frame.clone().get_i32(), xid::NOTIFICATION, "a notification");
        decode_event(frame).expect("an event")
    }

    /// Sends one request and returns the result.
    pub fn call(&mut self, request: Request) -> Result<Response, ErrorCode> {
        self.send(1, &request);
        let (header, response) = self.reply(request.op());
        assert_eq!(header.xid, 1);
        header.err.map_or(Ok(response), Err)
    }

    /// Whether the server closes the connection without sending anything.
    pub fn hung_up(&mut self) -> bool {
        assert!(self.incoming.is_empty(), "the server had more to say");
        match self.stream.read(&mut [0; 1]) {
            Ok(len) => len == 0,
            Err(error) => error.kind() == ErrorKind::ConnectionReset,
        }
    }

    /// The xids of all frames until the server closes the connection.
    pub fn xids_to_the_end(&mut self) -> Vec<i32> {
        let mut xids = Vec::new();
        loop {
            match self.receive() {
                Next::Frame(mut frame) => xids.push(frame.get_i32()),
                Next::HungUp => {
                    let rest = FrameDecoder::new(MESSAGE_MAX_BYTES).next(&mut self.incoming);
                    assert_eq!(rest, Ok(None), "the server sent something that is not a frame");
                    return xids;
                }
                Next::Silent => panic!("the server did not hang up"),
            }
        }
    }

    /// Everything until the end of the connection, as text. A server that stops before it has read
    /// the request resets the connection.
    pub fn rest(&mut self) -> String {
        let mut text = String::new();
        match self.stream.read_to_string(&mut text) {
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            ended => drop(ended.expect("a text in time")),
        }
        text
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

pub fn dial(server: SocketAddr) -> TcpStream {
    try_dial(server).expect("the server listens")
}

/// Connects a socket with a timeout.
pub fn try_dial(server: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Requests a new session.
pub fn new_session() -> ConnectRequest {
    zke_client::new_session(SESSION_TIMEOUT_MS)
}

/// Requests to reconnect a session, as a client that has not seen any zxid.
pub fn same_session(granted: &ConnectResponse) -> ConnectRequest {
    zke_client::same_session(granted, Zxid(0))
}

pub fn create(path: &str, data: &str, flags: i32) -> Request {
    let data = Some(Bytes::copy_from_slice(data.as_bytes()));
    Request::Create { path: path.to_owned(), data, acl: vec![Acl::open()], flags, with_stat: false }
}

pub fn delete(path: &str) -> Request {
    Request::Delete { path: path.to_owned(), version: -1 }
}

pub fn create2(path: &str, flags: i32) -> Request {
    Request::Create { path: path.to_owned(), data: None, acl: vec![Acl::open()], flags, with_stat: true }
}

pub fn check(path: &str, version: i32) -> Request {
    Request::Check { path: path.to_owned(), version }
}

pub fn set(path: &str, data: &str) -> Request {
    set_version(path, data, -1)
}

pub fn set_version(path: &str, data: &str, version: i32) -> Request {
    Request::SetData { path: path.to_owned(), data: Some(Bytes::copy_from_slice(data.as_bytes())), version }
}

pub fn get(path: &str) -> Request {
    Request::GetData { path: path.to_owned(), watch: false }
}

pub fn exists(path: &str) -> Request {
    Request::Exists { path: path.to_owned(), watch: false }
}

pub fn children(path: &str) -> Request {
    Request::GetChildren { path: path.to_owned(), watch: false, with_stat: false }
}

pub fn watching(request: Request) -> Request {
    match request {
        Request::GetData { path, .. } => Request::GetData { path, watch: true },
        Request::Exists { path, .. } => Request::Exists { path, watch: true },
        Request::GetChildren { path, with_stat, .. } => Request::GetChildren { path, watch: true, with_stat },
        other => panic!("nothing to watch in {other:?}"),
    }
}

pub fn data_of(response: Result<Response, ErrorCode>) -> (String, Stat) {
    match response {
        Ok(Response::Data { data: Some(data), stat }) => {
            (String::from_utf8(data.to_vec()).expect("text"), stat)
        }
        other => panic!("not the answer to getData: {other:?}"),
    }
}

pub fn stat_of(response: Result<Response, ErrorCode>) -> Stat {
    match response {
        Ok(Response::Stat(stat)) => stat,
        other => panic!("not a stat: {other:?}"),
    }
}

pub fn created(path: &str) -> Result<Response, ErrorCode> {
    Ok(Response::Create { path: path.to_owned() })
}

pub fn auth(scheme: &str, auth: &str) -> Request {
    Request::Auth { scheme: scheme.to_owned(), auth: Bytes::copy_from_slice(auth.as_bytes()) }
}

/// The client's identities on the server, as scheme and user.
pub fn who_am_i(client: &mut Raw) -> Vec<(String, String)> {
    match client.call(Request::WhoAmI) {
        Ok(Response::WhoAmI { clients }) => {
            clients.into_iter().map(|info| (info.auth_scheme, info.user)).collect()
        }
        other => panic!("not the answer to whoAmI: {other:?}"),
    }
}

/// The stat in the reply to a getData of a node without data.
pub fn data_less_stat(response: Result<Response, ErrorCode>) -> Stat {
    match response {
        Ok(Response::Data { data: None, stat }) => stat,
        other => panic!("not the answer to getData: {other:?}"),
    }
}

/// The version of `dir/node`.
pub fn data_version(client: &mut Raw, dir: &str) -> i32 {
    stat_of(client.call(exists(&format!("{dir}/node")))).version
}
