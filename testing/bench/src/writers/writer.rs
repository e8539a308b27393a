//! A session that sets its own node repeatedly, one write at a time, each with a higher number.
//!
//! If its connection is lost, or if there is no reply for as long as ZooKeeper's own client would
//! wait, it reconnects the session to the next member at once. There it first reads its node. A
//! lower number than the last acknowledged one is stale. If the node has the number of the
//! unanswered write, that write was applied without a reply.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use tokio::time::{sleep, timeout};
use zke_bench_results::WriterOutcome;
use zke_client::{ClientError, Message, Reply, new_session, same_session};
use zke_test_client::Connection;
use zke_wire::{Acl, ConnectResponse, ErrorCode, Request, Response, Zxid};

use crate::gap::Gap;

/// The pause between writes. The goal is to measure outages, not queues on a machine that is fully
/// loaded.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);
/// The pause after a member refused the connection. Without it, the writer would use all CPU time
/// while there is no leader.
const NEXT_MEMBER: Duration = Duration::from_millis(2);
/// Maximum number of pending requests: one read and one write.
const WINDOW: usize = 2;
/// The version with which setData accepts any version of the node.
const ANY_VERSION: i32 = -1;

/// The results of one writer, shared with the task that waits for it.
#[derive(Debug, Default)]
pub struct Tally {
    gap: Gap,
    is_marked: bool,
    is_ended: bool,
    acknowledged: u64,
    last_error: Option<String>,
    outcome: WriterOutcome,
}

impl Tally {
    pub fn mark(&mut self, now: Instant) {
        self.is_marked = true;
        self.gap.mark(now);
    }

    /// Stops the writer and returns its results.
    pub fn end(&mut self, home: usize, now: Instant) -> WriterOutcome {
        self.is_ended = true;
        let longest_gap_ms = self.gap.longest(now).as_secs_f64() * 1_000.0;
        WriterOutcome { home, longest_gap_ms, ..self.outcome.clone() }
    }

    pub fn wrote_within(&self, limit: Duration, now: Instant) -> bool {
        self.gap.last().is_some_and(|last| now.saturating_duration_since(last) <= limit)
    }

    /// The highest acknowledged number.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub fn last_error(&self) -> Option<String> {
        self.last_error.clone()
    }
}

pub struct Writer {
    node: String,
    servers: Vec<SocketAddr>,
    session_timeout_ms: u16,
    /// The member to which the writer is connected, or which it tries next.
    at: usize,
    session: Option<ConnectResponse>,
    last_zxid: Zxid,
    has_node: bool,
    /// Whether a connection was lost while a write was unanswered.
    is_in_doubt: bool,
    tally: Rc<RefCell<Tally>>,
}

impl Writer {
    pub fn new(
        number: usize,
        servers: Vec<SocketAddr>,
        session_timeout_ms: u16,
        tally: Rc<RefCell<Tally>>,
    ) -> Writer {
        let at = number % servers.len();
        Writer {
            node: node(number),
            servers,
            session_timeout_ms,
            at,
            session: None,
            last_zxid: Zxid(0),
            has_node: false,
            is_in_doubt: false,
            tally,
        }
    }

    /// Writes until the writer is stopped.
    pub async fn run(mut self) {
        while !self.tally.borrow().is_ended {
            let lost = match self.open().await {
                Ok(mut connection) => match self.write(&mut connection).await {
                    Ok(()) => {
                        // If the close fails, the servers expire the session.
                        let _ = timeout(self.answer_limit(), connection.close()).await;
                        return;
                    }
                    Err(lost) => {
                        self.count(|outcome| &mut outcome.connections_lost, &format!("{lost:#}"));
                        lost
                    }
                },
                Err(lost) => {
                    sleep(NEXT_MEMBER).await;
                    lost
                }
            };
            if let Some(ClientError::SessionExpired) = lost.downcast_ref() {
                self.session = None;
                self.count(|outcome| &mut outcome.sessions_lost, &format!("{lost:#}"));
            }
            let server = self.servers[self.at];
            self.tally.borrow_mut().last_error = Some(format!("{server}: {lost:#}"));
            self.at = (self.at + 1) % self.servers.len();
        }
    }

    /// Time limit for a reply: two thirds of the session timeout, as in ZooKeeper's client.
    fn answer_limit(&self) -> Duration {
        2 * self.open_limit()
    }

    /// Time limit for connecting: a third of the session timeout, as in ZooKeeper's client with three members.
    fn open_limit(&self) -> Duration {
        Duration::from_millis(self.session_timeout_ms.into()) / 3
    }

    /// Reconnects the session, or creates one.
    async fn open(&mut self) -> Result<Connection> {
        let request = match &self.session {
            Some(granted) => same_session(granted, self.last_zxid),
            None => new_session(self.session_timeout_ms.into()),
        };
        let opening = Connection::open(self.servers[self.at], &request, WINDOW);
        let connection =
            timeout(self.open_limit(), opening).await.context("the session was not granted in time")??;
        self.session = Some(connection.granted().clone());
        Ok(connection)
    }

    /// Writes until the connection fails, which is an error, or the run ends.
    async fn write(&mut self, connection: &mut Connection) -> Result<()> {
        if !self.has_node {
            self.prepare(connection).await?;
        }
        // Send the read and the first write together, so that the read does not delay the write.
        connection.send(&Request::GetData { path: self.node.clone(), watch: false })?;
        let mut next = self.tally.borrow().acknowledged + 1;
        connection.send(&self.set(next))?;
        let held = self.answer(connection).await?;
        self.judge(&held);
        loop {
            match self.answer(connection).await? {
                Ok(_) => {
                    self.is_in_doubt = false;
                    let mut tally = self.tally.borrow_mut();
                    tally.acknowledged = next;
                    tally.gap.acknowledged(Instant::now());
                    if tally.is_ended {
                        return Ok(());
                    }
                    next += 1;
                }
                Err(code) => self.count(|outcome| &mut outcome.refused, &code.to_string()),
            }
            sleep(WRITE_INTERVAL).await;
            connection.send(&self.set(next))?;
        }
    }

    /// Creates the node, or continues with the number of an earlier run. On return, the member has applied all earlier
    /// writes.
    async fn prepare(&mut self, connection: &mut Connection) -> Result<()> {
        let path = self.node.clone();
        connection.send(&Request::Create {
            path: path.clone(),
            data: None,
            acl: vec![Acl::open()],
            flags: 0,
            with_stat: false,
        })?;
        connection.send(&Request::Sync { path })?;
        let made = self.answer(connection).await?;
        let synced = self.answer(connection).await?;
        match (made, synced) {
            (Ok(_) | Err(ErrorCode::NodeExists), Ok(_)) => {}
            refused => bail!("cannot make its node: {refused:?}"),
        }
        connection.send(&Request::GetData { path: self.node.clone(), watch: false })?;
        match self.answer(connection).await? {
            Ok(held) => self.tally.borrow_mut().acknowledged = number_of(&held),
            Err(code) => bail!("cannot read its node: {code}"),
        }
        self.has_node = true;
        Ok(())
    }

    fn set(&self, number: u64) -> Request {
        let data = Some(Bytes::from(number.to_string()));
        Request::SetData { path: self.node.clone(), data, version: ANY_VERSION }
    }

    async fn answer(&mut self, connection: &mut Connection) -> Result<Result<Response, ErrorCode>> {
        let answered = timeout(self.answer_limit(), next_reply(connection)).await;
        let answered = answered.context("no answer in time").and_then(|reply| Ok(reply?));
        // After any error, the outcome of a write is unknown, even if the error belongs to another request.
        self.is_in_doubt |= answered.is_err() && self.has_node;
        let reply = answered?;
        self.last_zxid = self.last_zxid.max(reply.zxid);
        Ok(reply.result)
    }

    /// Compares the value of the node after a reconnect with the acknowledged writes.
    fn judge(&mut self, held: &Result<Response, ErrorCode>) {
        let acknowledged = self.tally.borrow().acknowledged;
        match held {
            Ok(held) if number_of(held) < acknowledged => {
                let told = format!("{acknowledged} was acknowledged, and {} read", number_of(held));
                self.count(|outcome| &mut outcome.stale, &told);
            }
            Ok(held) if number_of(held) > acknowledged && self.is_in_doubt => {
                self.count(|outcome| &mut outcome.unanswered, "a write was done and not answered");
            }
            Ok(_) => {}
            Err(code) => self.count(|outcome| &mut outcome.refused, &code.to_string()),
        }
    }

    fn count(&self, counter: fn(&mut WriterOutcome) -> &mut u32, told: &str) {
        let mut tally = self.tally.borrow_mut();
        if tally.is_marked && !tally.is_ended {
            *counter(&mut tally.outcome) += 1;
            let told = format!("{}: {told}", self.servers[self.at]);
            tally.outcome.first_error.get_or_insert(told);
        }
    }
}

async fn next_reply(connection: &mut Connection) -> Result<Reply, ClientError> {
    loop {
        if let Message::Reply(reply) = connection.next().await? {
            return Ok(reply);
        }
    }
}

/// The node of the writer with this number.
pub fn node(number: usize) -> String {
    format!("/gaps-{number}")
}

fn number_of(held: &Response) -> u64 {
    match held {
        Response::Data { data, .. } => number_in(data.as_deref()),
        _ => 0,
    }
}

/// Parses the number in a node's data. Returns 0 for a node that was never set.
pub fn number_in(data: Option<&[u8]>) -> u64 {
    data.and_then(|data| std::str::from_utf8(data).ok()).and_then(|text| text.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_holds_the_number_that_was_written() {
        assert_eq!(number_in(Some(b"17")), 17);
        assert_eq!(number_in(None), 0);
        assert_eq!(number_in(Some(b"")), 0);
    }
}
