//! Tests of the `zke` commands that show or move real clients.

use std::net::SocketAddr;
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::BytesMut;
use zke_client::new_session;
use zke_test_client::raw::{self, Raw};
use zke_wire::ConnectResponse;

use crate::zke::shell::Shell;

pub struct Client {
    raw: Raw,
    granted: ConnectResponse,
    moves: usize,
}

impl Client {
    pub fn connect(server: SocketAddr, timeout_ms: i32) -> Self {
        let mut raw = Raw::dial(server);
        Self { granted: raw.ask_session(&new_session(timeout_ms)), raw, moves: 0 }
    }

    pub fn id(&self) -> String {
        self.granted.session_id.to_string()
    }

    /// Reads a node. After a lost connection, continues the session on `next`.
    fn read(&mut self, next: SocketAddr) {
        let mut request = BytesMut::new();
        raw::get("/app/a/b").encode(1, &mut request);
        if self.raw.try_write(&request) && self.raw.try_frame().is_some() {
            return;
        }
        self.raw = Raw::dial(next);
        assert_eq!(
            self.raw.ask_session(&raw::same_session(&self.granted)).session_id,
            self.granted.session_id
        );
        self.moves += 1;
    }
}

/// Keeps the clients reading during `work`. Disconnected clients reconnect to `others` in round-robin order.
pub fn reading(
    clients: &mut [Client],
    others: &[SocketAddr],
    work: impl FnOnce() -> Result<String> + Send,
) -> Result<String> {
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            clients.iter_mut().zip(others.iter().cycle()).for_each(|(client, next)| client.read(*next));
            thread::sleep(Duration::from_millis(100));
        }
        work.join().expect("it does not panic")
    })
}

/// Tests `top`, `balance` and `sessions` with clients of the first server. Returns the id of a session that has expired.
pub fn observe_and_balance(shell: &Shell, servers: &[SocketAddr]) -> Result<String> {
    let mut clients: Vec<_> = (0..12).map(|_| Client::connect(servers[0], 40_000)).collect();
    // Give an ephemeral node to the oldest connection, which `balance` would otherwise close first.
    ensure!(clients[0].raw.call(raw::create("/owned", "", 1)).is_ok());
    let owner = clients[0].id();
    reading(&mut clients, &servers[1..], || {
        shell.eventually("zke top --limit 20", &["/app/a/b", &owner])?;
        shell.expect("zke sessions", &[&owner, "EPHEMERALS"])?;
        shell.expect("zke export /owned", &["left out 1 ephemeral node"])?;
        shell.expect("zke balance --dry-run", &["closed 0 connections; 7 would have to move"])?;
        shell.expect("zke balance --interval 1s", &["closed 7 connections; the load is even"])?;
        shell.eventually("zke sessions --ended", &["zke balance asked for it"])
    })?;
    ensure!(clients[0].moves == 0 && clients.iter().map(|client| client.moves).sum::<usize>() == 7);

    shell.expect("head -c 2000000 /dev/zero | zke set /long -f -", &["zke sessions --ended", "[exit 5]"])?;
    shell.eventually("zke sessions --ended", &["longer than jute.maxbuffer"])?;
    let silent = Client::connect(servers[1], 10_000);
    let session = silent.id();
    reading(&mut clients, servers, || {
        shell.eventually(
            &format!("zke sessions --session {session}"),
            &["Expired", "ClientSilent", "answered others in"],
        )
    })?;
    Ok(session)
}

/// Checks that a report contains the verdict on this session, and no client data.
pub fn report(shell: &Shell, arguments: &str, session: &str) -> Result<()> {
    shell.expect(&format!("zke report -f report.tgz {arguments} && tar tzf report.tgz"), &["status.yaml"])?;
    let all = shell.run("tar xzOf report.tgz")?;
    ensure!(all.contains("a session expired: the client sent nothing"));
    for private in [session, "alice", "/app/a", "_per_namespace", "PRIVATE KEY"] {
        ensure!(!all.contains(private), "the report contains {private}");
    }
    Ok(())
}
