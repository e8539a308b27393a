//! The command-line arguments of a run.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::{NonZeroU32, NonZeroUsize};
use std::sync::Arc;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use rustls::ClientConfig;

use crate::target::{self, Target};

#[derive(Parser, Debug)]
#[command(name = "zke-load", about = "Puts load on ZooKeeper or zkd and measures it")]
pub struct Arguments {
    /// Address of a member; repeat for each member. Connections are distributed over them in this order.
    #[arg(long = "server", required = true, value_name = "ADDRESS")]
    pub servers: Vec<SocketAddr>,
    /// Use TLS, and trust the CA in this PEM file.
    #[arg(long, value_name = "FILE", value_parser = target::trusting, conflicts_with_all = ["source", "login"])]
    pub ca: Option<Arc<ClientConfig>>,
    /// The servers are etcd. Only for `set`, `get` and `mixed`.
    #[arg(long)]
    pub etcd: bool,
    /// Requests per second of all connections together, with `--window 1`. Latencies then count from the due time of each request.
    #[arg(long)]
    pub rate: Option<NonZeroU32>,
    /// Id of a server process whose CPU time and memory are measured; repeat for each process.
    #[arg(long = "pid")]
    pub pids: Vec<u32>,
    #[arg(long, value_enum)]
    pub op: Op,
    /// Size of the data in each node.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(8..=1_000_000))]
    pub bytes: u32,
    #[arg(long, default_value = "16")]
    pub connections: NonZeroUsize,
    /// Pending requests per connection: each reply triggers the next request. For `open`, the number of sessions that
    /// are opened at the same time.
    #[arg(long, default_value = "16")]
    pub window: NonZeroUsize,
    /// Number of nodes for `set` and `get`; missing ones are created before the measurement. For `fill`,
    /// `overwrite` and `site`, the number of nodes in the large tree.
    #[arg(long, default_value = "10000")]
    pub keys: NonZeroUsize,
    /// For `site`: the number of watches of each session.
    #[arg(long, default_value = "500")]
    pub watches: NonZeroUsize,
    /// Time under load before the measurement starts.
    #[arg(long, default_value_t = 1_000)]
    pub warm_up_ms: u64,
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub measure_ms: u64,
    /// For `quiet`: the address of the client.
    #[arg(long, default_value = "127.0.0.1")]
    pub source: Ipv4Addr,
    /// For `quiet`: credentials of the scheme `digest`.
    #[arg(long, value_name = "USER:PASSWORD")]
    pub login: Option<String>,
}

/// What the clients do.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    /// setData on a random node.
    Set,
    /// getData on a random node.
    Get,
    /// Nine getData for each setData.
    Mixed,
    /// create, with a new node each time.
    Create,
    /// setData on a node that all connections watch. The operation ends with the last event.
    Watch,
    /// Like `watch`, for a node with `--keys` children, which all connections list. A further child comes and goes.
    List,
    /// sync, and then getData on a random node.
    Sync,
    /// Open a session, read a random node, and close the session.
    Visit,
    /// Wait for a lock that all connections compete for, and release it.
    Lock,
    /// Open each connection's session once, and keep it idle. Measures until all are open.
    Open,
    /// Send nothing. The whole measurement counts as one operation.
    Idle,
    /// One client that alternates setData and getData, and pauses for 2 ms after each reply.
    Quiet,
    /// Create a large tree, and print only the memory of the servers after that.
    Fill,
    /// setData on random nodes of the tree that `fill` created, up to 10,000 per second, until this process is killed.
    Overwrite,
    /// Sessions that watch nodes of that tree, and reconnect as Java's do. Takes orders on standard input.
    Site,
}

impl Arguments {
    pub fn targets(&self) -> Vec<Target> {
        self.servers.iter().map(|&address| Target { address, tls: self.ca.clone() }).collect()
    }

    pub fn warm_up(&self) -> Duration {
        Duration::from_millis(self.warm_up_ms)
    }

    pub fn measure(&self) -> Duration {
        Duration::from_millis(self.measure_ms)
    }
}
