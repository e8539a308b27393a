//! Stops the processes, disks or links of servers for some seconds, in the same way for zkd and ZooKeeper.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::network::Network;
use crate::server::Server;
use crate::strace::Tracer;

/// The longest stall that must disconnect no client, with default settings.
pub const LENGTH: Duration = Duration::from_secs(6);
/// The shortest session timeout for which that holds.
pub const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// A delay that lasts until strace is stopped.
const HANG: &str = "delay_enter=600s";

/// The part of a member that stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stall {
    /// The process is suspended.
    Process,
    /// No flush returns. Needs root and strace.
    Disk,
    /// The member receives no packet, not even from clients, and reaches no other member. Needs a [`Network`].
    Link,
}

impl Stall {
    /// Stalls these members for [`LENGTH`], and returns when the stall is over.
    pub fn cause(self, servers: &mut [Server], members: &[usize], network: Option<&Network>) -> Result<()> {
        // The time for starting the tools counts, because TCP's next retransmission after 6.2 s is at 12.6 s.
        let begun = Instant::now();
        let wait = || sleep(LENGTH.saturating_sub(begun.elapsed()));
        match self {
            Stall::Process => {
                members.iter().try_for_each(|member| servers[*member].pause())?;
                wait();
                members.iter().try_for_each(|member| servers[*member].resume())
            }
            Stall::Disk => {
                let tracers = members.iter().map(|member| Tracer::launch(&servers[*member], HANG));
                let tracers = tracers.collect::<Result<Vec<_>>>()?;
                tracers.iter().try_for_each(Tracer::wait_attached)?;
                wait();
                tracers.into_iter().try_for_each(Tracer::end)
            }
            Stall::Link => {
                let network = network.context("cannot stall the links of servers on loopback")?;
                network.unplug(members)?;
                wait();
                network.heal()
            }
        }
    }
}
