//! The random clients and the checker, for a test in which zkd takes over from ZooKeeper.

use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Error, Result, ensure};
use tokio::runtime::{Builder, Runtime};
use zke_check::History;

use crate::judge;
use crate::load::Load;
use crate::record::Record;
use crate::scene::{ALL_WRITE_LIMIT, POLL_INTERVAL};

/// Random clients. They must be the only writers of the tree.
pub struct CheckedLoad {
    runtime: Runtime,
    record: Arc<Record>,
    load: Load,
}

impl CheckedLoad {
    /// Returns when a write is acknowledged.
    pub fn start(addresses: Vec<SocketAddr>, seed: u64) -> Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let record = Arc::new(Record::begin());
        let checked = Self { load: Load::start(&runtime, record.clone(), addresses, seed), runtime, record };
        checked.wait_for_writes(1).map(|()| checked)
    }

    /// Waits for at least `count` new writes.
    pub fn wait_for_writes(&self, count: usize) -> Result<()> {
        for _ in 0..count {
            let (begun, since_us) = (Instant::now(), self.record.now_us());
            while !self.load.any_wrote_since(since_us) {
                ensure!(begun.elapsed() < ALL_WRITE_LIMIT, "no write is acknowledged");
                sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Ends the load, and checks its history against the tree of these members. Returns the number of operations.
    pub fn finish(self, members: &[SocketAddr]) -> Result<usize> {
        let mut findings = self.load.end(&self.runtime)?;
        let (tree, zxid) = judge::equal_tree(&self.runtime, members).map_err(Error::msg)?;
        judge::dump(&self.record, tree, zxid);
        let judgement = judge::judge(History::of(self.record.take()).map(History::with_take_over));
        findings.extend(judgement.findings);
        ensure!(findings.is_empty(), "{}", findings.join("\n"));
        Ok(judgement.operations)
    }
}
