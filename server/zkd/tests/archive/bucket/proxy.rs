//! An HTTP server on loopback that passes each request to a function. It works on bytes, so it can also break the protocol.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustls::{ServerConfig, ServerConnection, StreamOwned};
use zke_kit::stores::signed_request;
use zke_test_ca::{Certified, for_hosts};

const ANY_PORT: &str = "127.0.0.1:0";

/// A request or an answer.
pub struct Message {
    /// The first line and the headers, without the empty line.
    pub head: String,
    pub body: Vec<u8>,
}

impl Message {
    pub fn answer(status: u16, body: &str) -> Message {
        Message {
            head: format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n", body.len()),
            body: body.into(),
        }
    }

    /// Sends this request, and returns the answer.
    pub fn send(&self, server: SocketAddr) -> Message {
        let mut stream = TcpStream::connect(server).unwrap();
        self.write(&mut stream).unwrap();
        Message::read(stream, u64::MAX).unwrap()
    }

    /// Sends the method, the path and the text of this request with a new signature, because the old one covers the headers.
    pub fn send_without_headers(&self, server: SocketAddr) -> Message {
        let [method, path, ..] = self.head.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{}", self.head)
        };
        let request = signed_request(method, &format!("http://{server}{path}"));
        let body = request.args(["--json", &String::from_utf8_lossy(&self.body)]).output().unwrap();
        let mut answer = Message::answer(200, &body);
        answer.head += "etag: 1\r\n";
        answer
    }

    /// Shortens the body and its announced length, so that the message stays valid HTTP.
    pub fn shorten(&mut self, len: usize) {
        self.head = self.head.replace(&format!("ength: {}\r", self.body.len()), &format!("ength: {len}\r"));
        self.body.truncate(len);
    }

    /// `len` applies if the message has no Content-Length.
    fn read(stream: impl Read, mut len: u64) -> io::Result<Message> {
        let mut stream = BufReader::new(stream);
        let mut message = Message { head: String::new(), body: Vec::new() };
        loop {
            let line = stream.by_ref().lines().next().ok_or(io::ErrorKind::UnexpectedEof)??;
            if line.is_empty() {
                break;
            }
            if let Some(value) = line.to_lowercase().strip_prefix("content-length: ") {
                len = value.parse().unwrap();
            }
            message.head += &(line + "\r\n");
        }
        stream.take(len).read_to_end(&mut message.body)?;
        Ok(message)
    }

    fn write(&self, stream: &mut impl Write) -> io::Result<()> {
        stream.write_all(&[self.head.as_bytes(), b"connection: close\r\n\r\n", &self.body].concat())?;
        stream.flush()
    }
}

/// A server that stops on drop. If its function returns `None`, it is silent until the client disconnects.
pub struct Proxy {
    pub url: String,
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: Option<thread::JoinHandle<()>>,
}

impl Proxy {
    pub fn start(answer: impl FnMut(Message) -> Option<Message> + Send + 'static) -> Proxy {
        Proxy::start_at(ANY_PORT, answer)
    }

    pub fn start_at(address: &str, answer: impl FnMut(Message) -> Option<Message> + Send + 'static) -> Proxy {
        Proxy::listen("http", address, |stream| stream, answer)
    }

    /// Also returns the CA in PEM format.
    pub fn with_tls(answer: impl FnMut(Message) -> Option<Message> + Send + 'static) -> (Proxy, String) {
        let ca = Certified::ca();
        let leaf = ca.issue(for_hosts(&["127.0.0.1"]));
        let config =
            ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![leaf.der().clone()], leaf.key_der()).unwrap());
        let secure = move |stream| StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
        (Proxy::listen("https", ANY_PORT, secure, answer), ca.pem())
    }

    fn listen<S: Read + Write>(
        scheme: &str,
        address: &str,
        wrap: impl Fn(TcpStream) -> S + Send + 'static,
        mut answer: impl FnMut(Message) -> Option<Message> + Send + 'static,
    ) -> Proxy {
        let listener = TcpListener::bind(address).unwrap();
        let (address, stop) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            for stream in listener.incoming().take_while(|_| !stopped.load(Ordering::SeqCst)) {
                let mut stream = wrap(stream.unwrap());
                // The client may be killed, or refuse the certificate.
                let _ = Message::read(&mut stream, 0).and_then(|request| match answer(request) {
                    Some(answer) => answer.write(&mut stream),
                    None => io::copy(&mut stream, &mut io::sink()).map(drop),
                });
            }
        });
        Proxy { url: format!("{scheme}://{address}"), address, stop, thread: Some(thread) }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(self.address);
        let _ = self.thread.take().unwrap().join();
    }
}
