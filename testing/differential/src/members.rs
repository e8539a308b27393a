//! The members of one side: a single server, or an ensemble. The runner has a session on each.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use zke_wire::Zxid;

use crate::control::Control;

/// Time limit for a member to apply a committed write on a busy machine.
const CATCH_UP: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The members of an ensemble. There is at least one.
pub struct Members(Vec<(SocketAddr, Control)>);

impl Members {
    pub fn connect(addresses: &[SocketAddr]) -> Result<Members> {
        let members = addresses.iter().map(|address| Ok((*address, Control::connect(*address)?)));
        members.collect::<Result<_>>().map(Members)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn address(&self, member: usize) -> SocketAddr {
        self.0[member].0
    }

    pub fn control(&mut self, member: usize) -> &mut Control {
        &mut self.0[member].1
    }

    /// The highest zxid that a member has applied.
    pub fn newest_zxid(&mut self) -> Result<Zxid> {
        self.0.iter_mut().try_fold(Zxid(0), |newest, (_, control)| Ok(newest.max(control.zxid()?)))
    }

    /// Waits until every member has applied all acknowledged writes. `sync` is not enough:
    /// ZooKeeper's leader answers it at once, even if a follower has applied more.
    pub fn catch_up(&mut self) -> Result<()> {
        if self.count() == 1 {
            return Ok(());
        }
        let applied = self.0.iter_mut().map(|(_, control)| control.zxid()).collect::<Result<Vec<_>>>()?;
        let (newest, begun) = (applied.iter().copied().max().unwrap_or_default(), Instant::now());
        for ((address, control), applied) in self.0.iter_mut().zip(applied) {
            while applied < newest && control.zxid()? < newest {
                ensure!(begun.elapsed() < CATCH_UP, "{address} has not applied zxid {newest} in time");
                sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }
}
