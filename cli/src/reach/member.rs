//! One member, and the three ways to query it: a forwarded port of its pod, its client port, or its admin socket.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Error, Result};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use zke_admin::follow::{self, FollowAnswer, FollowRequest};
use zke_admin::insight::{CONSOLE_PORT, HTTP_HEADER, HTTP_PREFIX, InsightQuery, PORT_HEADER, Summary};
use zke_admin::v1::admin_client::AdminClient;
use zke_admin::v1::{FollowMessage, InspectRequest};
use zke_net::local_socket;
use zke_storage::disk::links;

use super::cluster::Cluster;
use super::login::Tls;
use super::unmanaged::zookeeper_pod::ZooKeeperPod;
use super::{CLIENT_PORT, HTTP_PORT, within, words};
use crate::exit::Exit;

/// Maximum size of an answer: enough for a list of 400,000 sessions.
const ANSWER_MAX_BYTES: usize = 64 << 20;

pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

pub struct Member {
    /// The member's name in the output: its pod, address or data directory.
    pub name: String,
    pub route: Route,
    pub request_timeout: Duration,
}

pub enum Route {
    /// The number is the port for TLS.
    Pod(Cluster, u16),
    /// A pod of the chart during a swap. It is asked only on its client port.
    ZooKeeperPod(Cluster, ZooKeeperPod),
    Host(Option<Tls>),
    Socket(PathBuf),
}

impl Member {
    pub async fn summary(&self) -> Result<Summary> {
        match &self.route {
            Route::Pod(..) | Route::Socket(_) => return self.ask(InsightQuery::Summary).await,
            Route::ZooKeeperPod(_, ZooKeeperPod { name, stopped: Some(reason), .. }) => {
                return Err(Exit::Unavailable
                    .because(format!("ZooKeeper does not run ({reason}): see kubectl logs {name}")));
            }
            Route::ZooKeeperPod(..) | Route::Host(_) => {}
        }
        // Send `srvr` first, because ZooKeeper logs a warning for each unknown word.
        let basic = words::summary(&self.name, &self.send_word("srvr").await?)?;
        if self.is_zookeeper_pod() || basic.serving && !basic.version.contains("zkd") {
            return Ok(words::with_mntr(basic, &self.send_word("mntr").await.unwrap_or_default()));
        }
        Ok(self.ask(InsightQuery::Summary).await.unwrap_or(basic))
    }

    pub(super) async fn ask<T: DeserializeOwned>(&self, question: InsightQuery) -> Result<T> {
        let answer = match &self.route {
            Route::Pod(cluster, _) => {
                self.query(cluster, &format!("GET {HTTP_PREFIX}{question}"), "").await?
            }
            Route::ZooKeeperPod(..) | Route::Host(_) => self.send_word(&question.to_string()).await?,
            Route::Socket(_) => {
                let request = InspectRequest { question: question.to_string() };
                self.admin(async |admin| admin.inspect(request).await).await?.answer
            }
        };
        serde_json::from_str(&answer)
            .map_err(|_| Exit::Unavailable.because(format!("unexpected answer: {:.200}", answer.trim())))
    }

    /// Sends one request about a move from ZooKeeper.
    pub async fn follow(&self, request: &FollowRequest) -> Result<FollowAnswer> {
        let json = serde_json::to_string(request)?;
        let answer = match &self.route {
            Route::Pod(cluster, _) => {
                self.query(cluster, &format!("POST {}", follow::HTTP_PATH), &json).await?
            }
            _ => self.admin(async |admin| admin.follow(FollowMessage { json }).await).await?.json,
        };
        serde_json::from_str(&answer).map_err(|_| Exit::Unavailable.because("the answer is incomplete"))
    }

    /// Sends a four-letter word.
    pub async fn send_word(&self, word: &str) -> Result<String> {
        let tls = if let Route::Host(tls) = &self.route { tls.as_ref() } else { None };
        let answer =
            within(self.request_timeout, async { exchange(self.dial(tls).await?, word).await }).await?;
        match answer.trim_end().strip_suffix(" is not executed because it is not in the whitelist.") {
            Some(word) => Err(Exit::Denied.because(format!(
                "{}, log in as the super user, or for a zkd run this command on its machine, with its --data-dir",
                whitelist_advice(word)
            ))),
            None => Ok(answer),
        }
    }

    /// Returns a page of the HTTP port. With HTTP/1.0, the body is the rest of the stream.
    pub async fn fetch(&self, cluster: &Cluster, path: &str) -> Result<String> {
        body_of(&self.http(cluster, HTTP_PORT, &format!("GET {path}"), "").await?)
    }

    /// Sends a request to the port of the console. If zkd does not answer there, its HTTP port tells the reason or the port.
    /// A member of 0.6.0 answers the request there.
    async fn query(&self, cluster: &Cluster, line: &str, body: &str) -> Result<String> {
        let answer = self.http(cluster, CONSOLE_PORT, line, body).await?;
        if matches!(answer.split(' ').nth(1), Some("200" | "409" | "503")) {
            return body_of(&answer);
        }
        let answer = self.http(cluster, HTTP_PORT, line, body).await?;
        let mut head = answer.lines().take_while(|line| !line.is_empty());
        match head.find_map(|line| line.strip_prefix(PORT_HEADER)?.strip_prefix(": ")?.parse().ok()) {
            Some(port) => body_of(&self.http(cluster, port, line, body).await?),
            None => body_of(&answer),
        }
    }

    /// Returns the whole answer, which is empty if nothing listens at the port.
    async fn http(&self, cluster: &Cluster, port: u16, line: &str, body: &str) -> Result<String> {
        let request = format!(
            "{line} HTTP/1.0\r\nHost: localhost\r\n{HTTP_HEADER}: 1\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let stream = cluster.forward(&self.name, port).await?;
        within(self.request_timeout, exchange(stream, &request)).await
    }

    /// Connects to the client port.
    pub async fn dial(&self, tls: Option<&Tls>) -> Result<Box<dyn Stream>> {
        let address = match &self.route {
            Route::Socket(_) => Box::pin(self.summary()).await?.client_address.ok_or_else(|| {
                Exit::Unavailable.because("this zkd has not opened its port for clients: see zke status")
            })?,
            Route::Pod(..) | Route::ZooKeeperPod(..) | Route::Host(_) => self.name.clone(),
        };
        let pod = match &self.route {
            Route::Pod(cluster, secure_port) => Some((cluster, CLIENT_PORT, *secure_port)),
            Route::ZooKeeperPod(cluster, pod) => Some((cluster, pod.client_port, pod.secure_port)),
            Route::Host(_) | Route::Socket(_) => None,
        };
        let stream: Box<dyn Stream> = if let Some((cluster, port, secure_port)) = pod {
            Box::new(cluster.forward(&self.name, tls.map_or(port, |_| secure_port)).await?)
        } else {
            let tcp = TcpStream::connect(&address).await.map_err(|error| Exit::Unavailable.wrap(error))?;
            tcp.set_nodelay(true)?;
            Box::new(tcp)
        };
        match tls {
            Some(tls) => tls.connect(&address, stream).await,
            None => Ok(stream),
        }
    }

    pub fn is_zookeeper_pod(&self) -> bool {
        matches!(self.route, Route::ZooKeeperPod(..))
    }

    pub fn has_socket(&self) -> bool {
        matches!(self.route, Route::Socket(_))
    }

    /// Makes one call on the admin socket.
    pub async fn admin<T>(
        &self,
        call: impl AsyncFnOnce(&mut AdminClient<Channel>) -> Result<Response<T>, Status>,
    ) -> Result<T> {
        let Route::Socket(socket) = &self.route else { return Err(needs_socket(&self.name)) };
        links::check(socket).map_err(|error| Exit::Denied.wrap(error))?;
        within(self.request_timeout, async {
            let channel = local_socket::connect(socket).await;
            let channel = channel.map_err(|error| {
                let (socket, cause) = (socket.display(), Error::from(error).root_cause().to_string());
                Exit::Unavailable.because(format!(
                    "cannot connect to {socket}: {cause}. Does zkd run? If it has another user, use sudo"
                ))
            })?;
            let answer =
                call(&mut AdminClient::new(channel).max_decoding_message_size(ANSWER_MAX_BYTES)).await;
            answer.map(Response::into_inner).map_err(|status| match status.code() {
                Code::FailedPrecondition => Exit::Conflict.because(status.message()),
                Code::NotFound => Exit::NotFound.because(status.message()),
                Code::Unimplemented => Exit::Failed.because("this zkd is too old for this command"),
                _ => Exit::Unavailable.because(status.message()),
            })
        })
        .await
    }
}

/// Whether the member answers the queries of `zke`. Otherwise only ZooKeeper's four-letter words are available.
pub fn has_insight(summary: &Summary) -> bool {
    summary.close_ticket != 0
}

pub fn whitelist_advice(word: &str) -> String {
    format!("add {word} to 4lw.commands.whitelist in its zoo.cfg if every client may see the answer")
}

pub fn needs_socket(member: &str) -> Error {
    Exit::Usage.because(format!(
        "this command needs the admin socket of {member}: run it on that machine, and add --data-dir with the dataDir of zkd"
    ))
}

fn body_of(answer: &str) -> Result<String> {
    match answer.split_once("\r\n\r\n").map(|(head, body)| (head.split(' ').nth(1), body)) {
        Some((Some("200"), body)) => Ok(body.to_owned()),
        Some((Some("409"), body)) => Err(Exit::Conflict.because(body)),
        Some((Some("503"), body)) => Err(Exit::Unavailable.because(body.trim())),
        Some(_) => Err(Exit::Denied
            .because("the member does not answer zke: its zkd is too old, or its disk is corrupt")),
        None => Err(Exit::Unavailable.because("zkd is not listening in the pod")),
    }
}

/// Sends a request and reads until the server closes the connection.
async fn exchange(mut stream: impl Stream, request: &str) -> Result<String> {
    let mut answer = Vec::new();
    let done = async {
        stream.write_all(request.as_bytes()).await?;
        stream.flush().await?;
        stream.take(ANSWER_MAX_BYTES as u64).read_to_end(&mut answer).await
    };
    match done.await {
        // These errors are also a normal end of an answer.
        Err(error)
            if !matches!(
                error.kind(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe
            ) =>
        {
            Err(Exit::Unavailable.wrap(error))
        }
        _ => Ok(String::from_utf8_lossy(&answer).into_owned()),
    }
}
