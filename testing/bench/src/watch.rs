//! Changes a node that every connection watches, and measures the time until the last of them has
//! received its event.
//!
//! The watches are set with getData, as most clients do. Each reports one change, so all of them
//! read the node again before the next one. This takes CPU time, but is not part of the latency.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, poll};
use tokio::task::{spawn_local, unconstrained};
use tokio::time::timeout;
use zke_bench_results::Measurement;
use zke_client::Message;
use zke_test_client::Connection;
use zke_wire::{ErrorCode, EventKind, Request, Response, WatcherEvent};

use crate::arguments::Arguments;
use crate::nodes::create;
use crate::outcome::Tally;
use crate::sessions::{PATIENCE, call, close_all, open_all, open_one, reply};
use crate::window::Window;

const NODE: &str = "/load-watched";

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let mut writer = open_one(&arguments.targets()[0], 1).await?;
    let data = vec![b'x'; arguments.bytes as usize];
    let created = call(&mut writer, &create(NODE.to_owned(), data.clone().into())).await?;
    ensure!(matches!(created, Ok(_) | Err(ErrorCode::NodeExists)), "cannot create {NODE}: {created:?}");
    let change = Request::SetData { path: NODE.to_owned(), data: Some(data.into()), version: -1 };
    let mut watchers = open_all(&arguments.targets(), arguments.connections.get(), 1).await?;

    let window = Window::begin(arguments);
    let usage = spawn_local(window.usage(arguments.pids.clone()));
    let mut tally = Tally::new();
    while !window.is_over(Instant::now()) {
        let round = async {
            watch(&mut watchers).await?;
            // Read each event when it arrives, as separate clients do. In a fixed order, most events would be read
            // after the last one was sent.
            let mut events: FuturesUnordered<_> = watchers.iter_mut().map(Connection::next).collect();
            ensure!(poll!(unconstrained(events.next())).is_pending(), "a message arrived before the change");
            let begun = Instant::now();
            writer.send(&change)?;
            writer.flush().await?;
            while let Some(event) = unconstrained(events.next()).await {
                tally.wrong_bodies += u64::from(!is_correct(&event?));
            }
            let ended = Instant::now();
            if window.contains(ended) {
                tally.answered(ended - begun);
            }
            let changed = reply(&mut writer).await?;
            ensure!(changed.is_ok(), "cannot change {NODE}: {changed:?}");
            anyhow::Ok(())
        };
        timeout(PATIENCE, round).await.context("some watches did not report a change")??;
    }
    let usage = usage.await.context("measuring failed")??;
    close_all(watchers).await?;
    writer.close().await?;
    Ok(tally.finish(arguments.measure(), &usage))
}

/// Sets the watch of each connection.
async fn watch(watchers: &mut [Connection]) -> Result<()> {
    for watcher in &mut *watchers {
        watcher.send(&Request::GetData { path: NODE.to_owned(), watch: true })?;
        watcher.flush().await?;
    }
    for watcher in watchers {
        let read = reply(watcher).await?;
        ensure!(matches!(read, Ok(Response::Data { .. })), "cannot read {NODE}: {read:?}");
    }
    Ok(())
}

fn is_correct(message: &Message) -> bool {
    let Message::Event { event: WatcherEvent { kind, path }, .. } = message else { return false };
    *kind == EventKind::NodeDataChanged && **path == *NODE
}
