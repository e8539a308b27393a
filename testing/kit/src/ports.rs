//! Loopback ports for servers that a test starts, stops and starts again.
//!
//! They are outside of the range for outgoing connections (`ip_local_port_range`, from 32,768 on).
//! Otherwise another connection could take the port while a server is stopped, and the server could
//! not start again. They are also outside of the range of kazoo's test suite.
//!
//! Tests run in parallel, so ports are reserved in blocks: a process owns a block as long as it listens on the block's
//! first port.

use std::net::TcpListener;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};

const PORTS: Range<u16> = 10_000..20_000;
const BLOCK: u16 = 50;
/// Maximum number of blocks per process: a tenth of all blocks, because several test programs run in parallel. After
/// 980 ports, the first ones are reused if nothing listens on them any more.
const MOST_BLOCKS: usize = 20;

static OWNED: Mutex<Owned> = Mutex::new(Owned { blocks: Vec::new(), given: 0 });

/// The blocks of this process.
struct Owned {
    /// The first port of each block, with its listener.
    blocks: Vec<(u16, TcpListener)>,
    given: usize,
}

/// Finds `count` ports that nothing listens on, and that this process has not received before.
///
/// # Errors
/// If all are in use.
pub fn free_ports(count: usize) -> Result<Vec<u16>> {
    let mut owned = OWNED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut free = Vec::with_capacity(count);
    for _ in PORTS {
        if free.len() == count {
            return Ok(free);
        }
        let port = owned.next()?;
        if !free.contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            free.push(port);
        }
    }
    None.with_context(|| format!("there are no {count} free ports: stop the programs that use {PORTS:?}"))
}

impl Owned {
    fn next(&mut self) -> Result<u16> {
        let in_block = usize::from(BLOCK) - 1;
        if self.given == self.blocks.len() * in_block && !self.claim() {
            self.given = 0;
        }
        let (first, _) = self.blocks.get(self.given / in_block).with_context(|| {
            format!("all ports in {PORTS:?} on loopback are in use: stop the programs that use them")
        })?;
        let port =
            (*first..).nth(1 + self.given % in_block).context("a block is within the range of ports")?;
        self.given += 1;
        Ok(port)
    }

    /// Claims another block, unless this process has enough or all are owned.
    fn claim(&mut self) -> bool {
        if self.blocks.len() == MOST_BLOCKS {
            return false;
        }
        let mut firsts = PORTS.step_by(usize::from(BLOCK));
        let listen = |first| Some((first, TcpListener::bind(("127.0.0.1", first)).ok()?));
        let claimed = firsts.find_map(listen);
        let is_claimed = claimed.is_some();
        self.blocks.extend(claimed);
        is_claimed
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ports_are_unique_and_used_ones_are_skipped() {
        let first = free_ports(9).expect("ports are free");
        let _held = TcpListener::bind(("127.0.0.1", first[8] + 1));
        let more = free_ports(60).expect("ports are free");
        assert!(!more.contains(&(first[8] + 1)));
        let all: BTreeSet<_> = first.iter().chain(&more).collect();
        assert!(all.len() == 69 && all.iter().all(|port| PORTS.contains(port)), "{all:?}");
    }

    #[test]
    fn two_processes_get_different_ports() {
        let mut processes = [(); 2].map(|()| Owned { blocks: Vec::new(), given: 0 });
        let mut ports = BTreeSet::new();
        for _ in 0..120 {
            for process in &mut processes {
                assert!(ports.insert(process.next().expect("ports are free")));
            }
        }
    }
}
