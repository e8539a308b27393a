//! `zkd status`: a health check that needs no shell. It reads the configuration as the server does, and sends `srvr`
//! to its port for clients. It changes no file.

use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::runtime::Builder;
use tokio::time::timeout;
use zke_admin::insight::{InsightQuery, Summary};
use zke_admin::v1::InspectRequest;
use zke_admin::v1::admin_client::AdminClient;
use zke_net::local_socket;
use zke_storage::disk::links;

use zkd::config::Arguments;
use zkd::sockets;
use zkd::zookeeper::neighbours::SRVR_BYTES_MAX;

/// Time limit for the connection, and again for the answer. Docker waits 30 s for a health check by default.
const LIMIT: Duration = Duration::from_secs(10);

pub fn run(arguments: &Arguments) -> ExitCode {
    print(ask(arguments))
}

pub(crate) fn print(answer: Result<String>) -> ExitCode {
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

/// Returns the answer of a server that accepts writes, or follows ZooKeeper.
fn ask(arguments: &Arguments) -> Result<String> {
    if let Some(file) = arguments.config.as_ref().filter(|file| file.is_file())
        && let Ok(layout) = zkd::config::layout(file)
    {
        links::check(&layout.data_dir.join("myid")).context("cannot read myid")?;
    }
    let config = zkd::config::load(arguments)?.config;
    let port = config.clients.clone().filter(|_| !config.security.requires_tls);
    let address = port.as_ref().map(|port| {
        let host = port.host.as_ref().filter(|host| !host.is_unspecified());
        (host.map_or("127.0.0.1", |host| host.as_str()), port.port)
    });
    if config.follow.is_some() {
        // The port may be ZooKeeper's, whose answer to `srvr` says nothing about this server.
        let socket = config.admin_socket();
        let summary = inspect(&socket).or_else(|error| address.and_then(summary).ok_or(error));
        let summary = summary.with_context(|| {
            format!("cannot reach the server at {}: check that it runs, and as your user", socket.display())
        })?;
        if let Some(follow) = summary.follow.filter(|_| summary.following) {
            return Ok(format!(
                "This server follows ZooKeeper, and accepts clients after zke take-over\nMove: {}\n",
                follow.phase
            ));
        }
        ensure!(
            summary.serving && summary.client_address.is_some(),
            "the server does not accept writes: {}",
            summary.problem.as_deref().unwrap_or("its log says why")
        );
    }
    let (address, port) = address
        .zip(port.as_ref())
        .context("this server accepts only TLS: use /readyz on its HTTP port instead")?;
    ask_at(address, &port.to_string())
}

/// Asks a server for its state through its admin socket.
fn inspect(socket: &Path) -> Result<Summary> {
    links::check(socket)?;
    let asking = async {
        let request = InspectRequest { question: InsightQuery::Summary.word().to_owned() };
        let answer = AdminClient::new(local_socket::connect(socket).await?).inspect(request).await?;
        Ok(serde_json::from_str(&answer.into_inner().answer)?)
    };
    Builder::new_current_thread().enable_all().build()?.block_on(async { timeout(LIMIT, asking).await? })
}

pub(crate) fn connect(address: impl ToSocketAddrs) -> Result<TcpStream> {
    let address = sockets::preferred(address.to_socket_addrs()?).context("the name has no address")?;
    Ok(TcpStream::connect_timeout(&address, LIMIT)?)
}

/// Like [`ask`]. `port` names the server in errors.
pub(crate) fn ask_at(address: impl ToSocketAddrs, port: &str) -> Result<String> {
    let answer = say(&address, "srvr").with_context(|| format!("cannot reach the server at {port}"))?;
    let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
    ensure!(
        mode.is_some_and(|mode| mode != "read-only"),
        "the server at {port} does not accept writes: {}",
        summary(&address).and_then(|summary| summary.problem).as_deref().unwrap_or("its log says why")
    );
    Ok(answer)
}

/// Asks a server for its state. `None` if it does not say, like Apache ZooKeeper.
fn summary(address: impl ToSocketAddrs) -> Option<Summary> {
    serde_json::from_str(&say(address, InsightQuery::Summary.word()).ok()?).ok()
}

fn say(address: impl ToSocketAddrs, word: &str) -> Result<String> {
    let mut connection = connect(address)?;
    connection.set_read_timeout(Some(LIMIT))?;
    connection.write_all(word.as_bytes())?;
    let mut answer = String::new();
    connection.take(SRVR_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
