//! Reads ZooKeeper's stream on a thread of its own, so that the next batch arrives while one is committed.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use zke_tree::CopiedNode;
use zke_zookeeper_files::Part;
use zke_zookeeper_peer::{Event, PeerError, Start};

use super::old_servers::Connection;

/// The size of the items that may wait: several batches. Above it, ZooKeeper's leader has to buffer them.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// The least that an item counts. It also limits their number.
const ITEM_BYTES: usize = 64;
/// The time between two checks for room, each of which sends a heartbeat.
const FULL_PAUSE: Duration = Duration::from_millis(20);

pub(super) enum Item {
    Session { id: i64, timeout_ms: i32 },
    Node(CopiedNode),
    Event(Event),
}

impl Item {
    pub fn bytes(&self) -> usize {
        ITEM_BYTES
            + match self {
                Item::Node(node) => node.size_hint(),
                Item::Event(Event::Transaction { bytes, .. }) => bytes.len(),
                Item::Session { .. } | Item::Event(_) => 0,
            }
    }
}

/// The received items. After a drop, the thread ends with the next item, or with the timeout of the connection.
pub(super) struct Inbox {
    items: Receiver<Result<Item, PeerError>>,
    waiting_bytes: Arc<AtomicUsize>,
}

struct Reader {
    items: SyncSender<Result<Item, PeerError>>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl Inbox {
    pub fn open(connection: Connection, start: Start) -> Result<Inbox> {
        let (sender, items) = sync_channel(WAITING_BYTES_MAX / ITEM_BYTES);
        let inbox = Inbox { items, waiting_bytes: Arc::default() };
        let reader = Reader { items: sender, waiting_bytes: Arc::clone(&inbox.waiting_bytes) };
        thread::Builder::new().name("follow-reader".to_owned()).spawn(move || {
            if let Err(error) = reader.run(connection, start) {
                // Nobody needs the error if the inbox was dropped.
                let _ = reader.items.send(Err(error));
            }
        })?;
        Ok(inbox)
    }

    /// Returns the next item, or `None` if none arrives within `wait`.
    pub fn next(&self, wait: Duration) -> Result<Option<Item>> {
        let item = match self.items.recv_timeout(wait) {
            Err(RecvTimeoutError::Timeout) => return Ok(None),
            item => item?.context("the connection to ZooKeeper's leader has ended")?,
        };
        self.waiting_bytes.fetch_sub(item.bytes(), Relaxed);
        Ok(Some(item))
    }
}

impl Reader {
    fn run(&self, mut connection: Connection, start: Start) -> Result<(), PeerError> {
        if let Start::Copy(_) = start {
            connection.read_copy(&mut |part| {
                self.send(item_of(part), || Ok(())).map_err(|_| "it is no longer needed")
            })?;
        }
        loop {
            self.send(Item::Event(connection.next_event()?), || connection.keep_alive())?;
        }
    }

    fn send(
        &self,
        item: Item,
        mut keep_alive: impl FnMut() -> Result<(), PeerError>,
    ) -> Result<(), PeerError> {
        while self.waiting_bytes.load(Relaxed) >= WAITING_BYTES_MAX
            && Arc::strong_count(&self.waiting_bytes) > 1
        {
            keep_alive()?;
            thread::sleep(FULL_PAUSE);
        }
        self.waiting_bytes.fetch_add(item.bytes(), Relaxed);
        self.items.send(Ok(item)).map_err(|_| PeerError::Closed)
    }
}

fn item_of(part: Part) -> Item {
    match part {
        Part::Session { id, timeout_ms } => Item::Session { id, timeout_ms },
        Part::Node { path, node } => Item::Node(CopiedNode {
            path,
            acl: node.acl_or_closed(),
            data: node.data.map(Into::into),
            stat: node.stat,
        }),
    }
}
