//! A client of the console without a browser. It keeps one cookie, and can send any header.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use zke_kit::server::SERVE_LIMIT;

use crate::console::scene::Scene;

#[derive(Clone)]
pub struct Web {
    pub port: u16,
    pub source: Ipv4Addr,
    pub host: String,
    /// Header lines, each ending with CRLF.
    pub headers: String,
}

#[derive(Debug)]
pub struct Answer {
    pub head: String,
    pub body: String,
}

impl Scene {
    pub fn web(&self, member: usize) -> Web {
        let port = self.port(member);
        Web { port, source: Ipv4Addr::LOCALHOST, host: format!("localhost:{port}"), headers: String::new() }
    }
}

impl Web {
    pub fn logged_in(&self, scheme: &str, user: &str, password: &str) -> Web {
        let form = format!("scheme={scheme}&user={user}&password={password}");
        let head = self.post("/console/login", &form).is(303).head;
        Web { headers: format!("Cookie: {}\r\n", between(&head, "set-cookie: ", ";")), ..self.clone() }
    }

    /// Follows redirects.
    pub fn get(&self, target: &str) -> Answer {
        let answer = self.ask("GET", target, "");
        if answer.head.starts_with("HTTP/1.1 303") { self.get(answer.location()) } else { answer }
    }

    pub fn post(&self, target: &str, form: &str) -> Answer {
        self.ask("POST", target, form)
    }

    /// Begins to post a form of a megabyte. The server answers with status 100 when it starts to read the form.
    pub fn announce(&self, target: &str) -> Socket {
        self.send("POST", target, "Expect: 100-continue\r\nContent-Length: 1000000\r\n\r\n")
    }

    /// Sends a request. `rest` has the last headers and the body.
    fn send(&self, method: &str, target: &str, rest: &str) -> Socket {
        let Web { port, source, host, headers } = self;
        let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((*source, 0)).into()).unwrap();
        socket.connect(&SocketAddr::from((Ipv4Addr::LOCALHOST, *port)).into()).unwrap();
        socket.set_read_timeout(Some(SERVE_LIMIT)).unwrap();
        let head = format!("{method} {target} HTTP/1.1\r\nHost: {host}\r\n{headers}Connection: close");
        socket.write_all(format!("{head}\r\n{rest}").as_bytes()).unwrap();
        socket
    }

    fn ask(&self, method: &str, target: &str, body: &str) -> Answer {
        let mut socket = self.send(method, target, &format!("Content-Length: {}\r\n\r\n{body}", body.len()));
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        Answer { head: head.to_owned(), body: body.to_owned() }
    }
}

impl Answer {
    #[track_caller]
    pub fn is(self, status: u16) -> Self {
        assert!(self.head.starts_with(&format!("HTTP/1.1 {status}")), "not {status}: {self:?}");
        self
    }

    #[track_caller]
    pub fn has(self, text: &str) -> Self {
        assert!(self.head.contains(text) || self.body.contains(text), "{text} is missing: {self:?}");
        self
    }

    #[track_caller]
    pub fn lacks(self, text: &str) -> Self {
        assert!(!self.body.contains(text), "{text} is shown: {self:?}");
        self
    }

    pub fn location(&self) -> &str {
        between(&self.head, "location: ", "\r")
    }

    /// The value of a hidden field.
    pub fn field(&self, name: &str) -> &str {
        between(&self.body, &format!("\"{name}\" value=\""), "\"")
    }

    /// The target of the link with this label.
    pub fn link(&self, label: &str) -> Option<String> {
        let (before, _) = self.body.split_once(&format!("\">{label}</a>"))?;
        Some(before.rsplit_once('"')?.1.replace("&amp;", "&"))
    }
}

pub fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).and_then(|(_, rest)| rest.split(end).next()).unwrap()
}
