//! One client with a light load, whose latency shows how much other clients delay it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use tokio::net::TcpSocket;
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};
use zke_bench_results::Measurement;
use zke_client::new_session;
use zke_test_client::{Connection, raw};

use crate::arguments::Arguments;
use crate::outcome::Tally;
use crate::sessions::{PATIENCE, call};
use crate::window::Window;

const PAUSE: Duration = Duration::from_millis(2);
const SESSION_TIMEOUT_MS: i32 = 40_000;
const EPHEMERAL: i32 = 1;
const PATH: &str = "/quiet";

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let window = Window::begin(arguments);
    let usage = spawn_local(window.usage(arguments.pids.clone()));
    let tally = timeout(arguments.warm_up() + arguments.measure() + PATIENCE, drive(arguments, window));
    let tally = tally.await.context("a request was not answered within a minute")??;
    Ok(tally.finish(arguments.measure(), &usage.await.context("measuring failed")??))
}

/// Measures the servers without any client.
pub async fn idle(arguments: &Arguments) -> Result<Measurement> {
    let usage = Window::begin(arguments).usage(arguments.pids.clone()).await?;
    let mut tally = Tally::new();
    tally.answered(arguments.measure());
    Ok(tally.finish(arguments.measure(), &usage))
}

async fn drive(arguments: &Arguments, window: Window) -> Result<Tally> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((arguments.source, 0).into()).context("cannot use the address of --source")?;
    let stream = socket.connect(arguments.servers[0]).await.context("cannot connect to the first server")?;
    let mut connection = Connection::over(stream, &new_session(SESSION_TIMEOUT_MS), 1).await?;
    let login = arguments.login.iter().map(|login| raw::auth("digest", login));
    let repeated = [raw::set(PATH, &"x".repeat(arguments.bytes as usize)), raw::get(PATH)];
    let mut tally = Tally::new();
    for request in login.chain([raw::create(PATH, "", EPHEMERAL)]).chain(repeated.into_iter().cycle()) {
        let sent = Instant::now();
        if window.is_over(sent) {
            break;
        }
        if let Err(code) = call(&mut connection, &request).await? {
            tally.failed(|| format!("a request was refused: {code:?}"));
        }
        if window.contains(sent) || window.contains(Instant::now()) {
            tally.answered(sent.elapsed());
        }
        sleep(PAUSE).await;
    }
    connection.close().await?;
    Ok(tally)
}
