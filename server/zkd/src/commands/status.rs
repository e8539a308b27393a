//! `zkd status`: a health check that needs no shell. It reads the configuration as the server does, and sends `srvr`
//! to its port for clients. It changes no file.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zke_admin::insight::{InsightQuery, Summary};

use crate::config::Arguments;
use crate::existing_data::neighbours::SRVR_BYTES_MAX;
use crate::sockets;

/// Time limit for the connection, and again for the answer. Docker waits 30 s for a health check by default.
const LIMIT: Duration = Duration::from_secs(10);

pub fn run(arguments: &Arguments) -> ExitCode {
    print(ask(arguments))
}

pub(super) fn print(answer: Result<String>) -> ExitCode {
    match answer {
        Ok(answer) => {
            // A reader that stopped early, such as head, is not an error.
            let _ = std::io::stdout().write_all(answer.as_bytes());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the answer of a server that accepts writes.
fn ask(arguments: &Arguments) -> Result<String> {
    let config = crate::config::load(arguments)?.config;
    let port = config.clients.filter(|_| !config.security.requires_tls);
    let port = port.context("this server accepts only TLS: use /readyz on its HTTP port instead")?;
    let host = port.host.as_ref().filter(|host| !host.is_unspecified());
    let address = (host.map_or("127.0.0.1", |host| host.as_str()), port.port);
    ask_at(address, &port.to_string())
}

pub(super) fn connect(address: impl ToSocketAddrs) -> Result<TcpStream> {
    let address = sockets::preferred(address.to_socket_addrs()?).context("the name has no address")?;
    Ok(TcpStream::connect_timeout(&address, LIMIT)?)
}

/// Like [`ask`]. `port` names the server in errors.
pub(super) fn ask_at(address: impl ToSocketAddrs, port: &str) -> Result<String> {
    let answer = say(&address, "srvr").with_context(|| format!("cannot reach the server at {port}"))?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    ensure!(
        mode.is_some_and(|mode| mode != "read-only"),
        "the server at {port} does not accept writes: {}",
        problem(&address).as_deref().unwrap_or("its log says why")
    );
    Ok(answer)
}

/// Asks a server why it does not serve. `None` if it does not say, like Apache ZooKeeper.
fn problem(address: impl ToSocketAddrs) -> Option<String> {
    serde_json::from_str::<Summary>(&say(address, InsightQuery::Summary.word()).ok()?).ok()?.problem
}

fn say(address: impl ToSocketAddrs, word: &str) -> Result<String> {
    let mut connection = connect(address)?;
    connection.set_read_timeout(Some(LIMIT))?;
    connection.write_all(word.as_bytes())?;
    let mut answer = String::new();
    connection.take(SRVR_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
