//! Changes a node that every connection watches, and measures the time until the last of them has
//! received its event.
//!
//! The watches are set with getData or getChildren, as most clients do. Each reports one change, so all of them
//! read the node again before the next one. This takes CPU time, but is not part of the latency.

use std::iter::once;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, poll};
use tokio::task::{spawn_local, unconstrained};
use tokio::time::timeout;
use zke_bench_results::Measurement;
use zke_client::Message;
use zke_test_client::Connection;
use zke_wire::{EventKind, Request, Response, WatcherEvent};

use crate::arguments::{Arguments, Op};
use crate::nodes::{WINDOW, create, create_all};
use crate::outcome::Tally;
use crate::sessions::{PATIENCE, close_all, open_all, open_one, reply};
use crate::window::Window;

/// The node that all connections watch.
struct Subject {
    path: String,
    read: Request,
    event: EventKind,
    /// Two changes that alternate, each with the number of bytes or children before it.
    changes: [(usize, Request); 2],
}

impl Subject {
    async fn data(writer: &mut Connection, bytes: usize) -> Result<Subject> {
        let (path, data) = (format!("/load-watched-{bytes}"), Bytes::from(vec![b'x'; bytes]));
        create_all(writer, once(create(path.clone(), data.clone()))).await?;
        let change = (bytes, Request::SetData { path: path.clone(), data: Some(data), version: -1 });
        let read = Request::GetData { path: path.clone(), watch: true };
        Ok(Subject { path, read, event: EventKind::NodeDataChanged, changes: [change.clone(), change] })
    }

    async fn children(writer: &mut Connection, count: usize) -> Result<Subject> {
        let path = format!("/load-listed-{count}");
        let child = |number: usize| format!("{path}/instance-{number:010}");
        let nodes = once(path.clone()).chain((0..=count).map(child));
        create_all(writer, nodes.map(|path| create(path, Bytes::new()))).await?;
        let changes = [
            (count + 1, Request::Delete { path: child(0), version: -1 }),
            (count, create(child(0), Bytes::new())),
        ];
        let read = Request::GetChildren { path: path.clone(), watch: true, with_stat: false };
        Ok(Subject { path, read, event: EventKind::NodeChildrenChanged, changes })
    }

    fn is_reported_by(&self, message: &Message) -> bool {
        let Message::Event { event: WatcherEvent { kind, path }, .. } = message else { return false };
        *kind == self.event && **path == *self.path
    }
}

pub async fn run(arguments: &Arguments) -> Result<Measurement> {
    let mut writer = open_one(&arguments.targets()[0], WINDOW).await?;
    let subject = match arguments.op {
        Op::List => Subject::children(&mut writer, arguments.keys.get()).await?,
        _ => Subject::data(&mut writer, arguments.bytes as usize).await?,
    };
    // A single watcher uses another server than the writer.
    let mut targets = arguments.targets();
    targets.rotate_left(1);
    let mut watchers = open_all(&targets, arguments.connections.get(), 1).await?;

    let window = Window::begin(arguments);
    let usage = spawn_local(window.usage(arguments.pids.clone()));
    let mut tally = Tally::new();
    for (size, change) in subject.changes.iter().cycle().take_while(|_| !window.is_over(Instant::now())) {
        let round = async {
            watch(&mut watchers, &subject.read, *size).await?;
            // Read each event when it arrives, as separate clients do. In a fixed order, most events would be read
            // after the last one was sent.
            let mut events: FuturesUnordered<_> = watchers.iter_mut().map(Connection::next).collect();
            ensure!(poll!(unconstrained(events.next())).is_pending(), "a message arrived before the change");
            let begun = Instant::now();
            writer.send(change)?;
            writer.flush().await?;
            while let Some(event) = unconstrained(events.next()).await {
                tally.wrong_bodies += u64::from(!subject.is_reported_by(&event?));
            }
            let ended = Instant::now();
            if window.contains(ended) {
                tally.answered(ended - begun);
            }
            let changed = reply(&mut writer).await?;
            ensure!(changed.is_ok(), "cannot change {}: {changed:?}", subject.path);
            anyhow::Ok(())
        };
        timeout(PATIENCE, round).await.context("some watches did not report a change")??;
    }
    let usage = usage.await.context("measuring failed")??;
    close_all(watchers).await?;
    writer.close().await?;
    Ok(tally.finish(arguments.measure(), &usage))
}

/// Sets the watch of each connection with `read`, whose reply must have this many bytes or children.
async fn watch(watchers: &mut [Connection], read: &Request, size: usize) -> Result<()> {
    for watcher in &mut *watchers {
        watcher.send(read)?;
        watcher.flush().await?;
    }
    for watcher in watchers {
        match reply(watcher).await? {
            Ok(Response::Data { data: Some(data), .. }) if data.len() == size => {}
            Ok(Response::Children { children }) if children.len() == size => {}
            wrong => bail!("{read:?} returned {wrong:?}"),
        }
    }
    Ok(())
}
