//! Generates the load and measures it.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::timeout;
use zke_client::{ClientError, Message};
use zke_test_client::Connection;

use crate::arguments::Arguments;
use crate::nodes;
use crate::outcome::{Outcome, Tally};
use crate::sessions::{PATIENCE, call, open_all, open_one};
use crate::window::Window;
use crate::workload::{Pending, Requests, Workload};

pub async fn run(arguments: &Arguments) -> Result<Outcome> {
    let workload = Rc::new(Workload::new(arguments));
    let first = arguments.servers[0];
    timeout(PATIENCE, prepare(&workload, first)).await.context("making the nodes took too long")??;
    let connections =
        open_all(&arguments.servers, arguments.connections.get(), arguments.window.get()).await?;

    let run = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64);
    let window = Window::begin(arguments);
    let tally = Rc::new(RefCell::new(Tally::new()));
    let mut tasks = JoinSet::new();
    for (number, connection) in connections.into_iter().enumerate() {
        let (workload, tally) = (workload.clone(), tally.clone());
        tasks.spawn_local(async move {
            let mut requests = workload.requests(number, run);
            if let Err(error) = drive(connection, &workload, &mut requests, window, &tally).await {
                let mut tally = tally.borrow_mut();
                if matches!(error, ClientError::OutOfOrder { .. }) {
                    tally.order_faults += 1;
                }
                tally.failed(|| format!("{:#}", anyhow::Error::new(error)));
            }
        });
    }
    let usage = spawn_local(window.usage(arguments.pids.clone()));
    let usage = usage.await.context("measuring failed")??;
    let ended = timeout(PATIENCE, async { while tasks.join_next().await.is_some() {} });
    ended.await.context("some requests were not answered within a minute")?;
    let tally = Rc::into_inner(tally).context("a connection is still in use")?.into_inner();
    Ok(Outcome::new(tally, arguments.measure(), &usage))
}

/// Sends requests until the time is over. Then receives the remaining replies and closes the
/// session.
async fn drive(
    mut connection: Connection,
    workload: &Workload,
    requests: &mut Requests<'_>,
    window: Window,
    tally: &RefCell<Tally>,
) -> Result<(), ClientError> {
    if let Some(folder) = requests.folder() {
        connection.send(&folder)?;
        connection.next().await?;
    }
    let mut waiting: VecDeque<(Instant, Pending)> = VecDeque::new();
    let mut now = Instant::now();
    loop {
        while !window.is_over(now) && connection.has_room() {
            let (asked, request) = requests.next();
            connection.send(request)?;
            waiting.push_back((now, asked));
        }
        if waiting.is_empty() {
            return connection.close().await;
        }
        let mut message = Some(connection.next().await?);
        // Read the clock once for all replies of one read.
        now = Instant::now();
        let mut tally = tally.borrow_mut();
        while let Some(received) = message {
            if let Message::Reply(reply) = received
                && let Some((sent, asked)) = waiting.pop_front()
            {
                match workload.is_correct(requests, asked, &reply.result) {
                    Ok(true) => {}
                    Ok(false) => tally.wrong_bodies += 1,
                    Err(code) => tally.failed(|| format!("a request was refused: {code:?}")),
                }
                if window.contains(now) {
                    tally.answered(now - sent);
                }
            }
            message = connection.take()?;
        }
    }
}

/// Creates the nodes, unless an earlier run has done so.
async fn prepare(workload: &Workload, server: SocketAddr) -> Result<()> {
    let mut connection = open_one(server, nodes::WINDOW).await?;
    let last = workload.last_node().context("there are no nodes to make")?;
    if call(&mut connection, &last).await?.is_err() {
        let requests = std::iter::once(workload.folder()).chain(workload.nodes());
        nodes::create_all(&mut connection, requests).await?;
    }
    Ok(connection.close().await?)
}
