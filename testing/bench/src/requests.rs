//! Sends the workloads `set`, `get`, `mixed` and `create` in ZooKeeper's protocol.

use std::collections::VecDeque;
use std::time::Instant;

use anyhow::{Context, Result};
use tokio::time::timeout;
use zke_bench_results::Measurement;
use zke_client::Message;
use zke_test_client::Connection;

use crate::arguments::Arguments;
use crate::load::Load;
use crate::nodes;
use crate::sessions::{PATIENCE, call, open_all, open_one};
use crate::target::Target;
use crate::workload::{Pending, Workload};

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let (workload, targets) = (Workload::new(arguments), arguments.targets());
    prepare(&workload, &targets[0]).await?;
    let connections = open_all(&targets, arguments.connections.get(), arguments.window.get()).await?;
    Load::measure(arguments, workload, connections, drive).await
}

/// Sends requests until the time is over. Then receives the remaining replies and closes the
/// session.
async fn drive(load: &Load, number: usize, mut connection: Connection) -> Result<()> {
    let mut requests = load.requests(number);
    if let Some(folder) = requests.folder() {
        connection.send(&folder)?;
        connection.next().await?;
    }
    let mut waiting: VecDeque<(Instant, Pending)> = VecDeque::new();
    let mut now = Instant::now();
    loop {
        while connection.has_room()
            && let Some(due) = load.next_due(now).await?
        {
            let (asked, request) = requests.next();
            connection.send(request)?;
            waiting.push_back((due, asked));
        }
        if waiting.is_empty() {
            return Ok(connection.close().await?);
        }
        let mut message = Some(connection.next().await?);
        // Read the clock once for all replies of one read.
        now = Instant::now();
        while let Some(received) = message {
            if let Message::Reply(reply) = received
                && let Some((due, asked)) = waiting.pop_front()
            {
                match load.workload.is_correct(&requests, asked, &reply.result) {
                    Ok(true) => {}
                    Ok(false) => load.tally.borrow_mut().wrong_bodies += 1,
                    Err(code) => {
                        load.tally.borrow_mut().failed(|| format!("a request was refused: {code:?}"))
                    }
                }
                load.answered(asked, due, now);
            }
            message = connection.take()?;
        }
    }
}

/// Creates the nodes, unless an earlier run has done so.
pub async fn prepare(workload: &Workload, server: &Target) -> Result<()> {
    timeout(PATIENCE, create_nodes(workload, server)).await.context("making the nodes took too long")?
}

async fn create_nodes(workload: &Workload, server: &Target) -> Result<()> {
    let mut connection = open_one(server, nodes::WINDOW).await?;
    let last = workload.last_node().context("there are no nodes to make")?;
    if call(&mut connection, &last).await?.is_err() {
        let requests = std::iter::once(workload.folder()).chain(workload.nodes());
        nodes::create_all(&mut connection, requests).await?;
    }
    Ok(connection.close().await?)
}
