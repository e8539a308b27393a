//! The state of this process besides its clients' connections, for the listener and for monitoring.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use zke_consensus::Ensemble;
use zke_front::clients::Clients;
use zke_front::hub::Hub;
use zke_front::stats::Stats;
use zke_tree::Term;

use crate::access::Access;
use crate::config::{Config, Listen};
use crate::open_files;
use crate::seats::Seats;
use crate::turns::Turns;
use crate::view::Findings;

/// ZooKeeper's initial trace mask: client requests, server packets, sessions and warnings.
const TRACE_MASK: i64 = 306;

pub struct Daemon {
    pub clients: Arc<Clients>,
    pub config: Config,
    /// The address for clients in plain text: that of `config`, until `reconfig` changes it.
    pub(crate) client_address: watch::Sender<Option<Listen>>,
    pub access: Arc<Access>,
    pub seats: Arc<Seats>,
    /// Limits requests for long lists.
    pub turns: Turns,
    pub findings: Findings,
    /// ZooKeeper's trace mask: kept and shown for tools that set it. `RUST_LOG` selects what is logged here.
    pub trace_mask: AtomicI64,
    leading: Mutex<Option<(Term, Instant)>>,
}

impl Daemon {
    pub fn new(
        ensemble: Ensemble,
        hub: Arc<Hub>,
        stats: Arc<Stats>,
        config: Config,
        access: Access,
    ) -> Arc<Self> {
        let by_files = open_files::raise().saturating_sub(open_files::RESERVED);
        let seats = Seats::new(by_files, config.max_cnxns, config.max_client_cnxns, Arc::clone(&stats));
        let random = Box::new(rand::fill::<[u8]>);
        let options = config.client_options.clone();
        let clients = Clients::new(ensemble, hub, stats, options, Arc::clone(&access.known), random);
        Arc::new(Self {
            clients,
            client_address: watch::Sender::new(config.clients.clone()),
            config,
            access: Arc::new(access),
            seats,
            turns: Turns::default(),
            findings: Findings::default(),
            trace_mask: AtomicI64::new(TRACE_MASK),
            leading: Mutex::default(),
        })
    }

    /// Runs the background work for clients, and looks for new certificates and users from time to time. Runs as long
    /// as it is polled.
    pub async fn run(&self) {
        tokio::join!(self.clients.run(), self.access.follow_files());
    }

    /// The settings, with the address at which clients are served now.
    pub(crate) fn current_config(&self) -> Config {
        Config { clients: self.client_address.borrow().clone(), ..self.config.clone() }
    }

    /// How long this process has led in `term`, counted from the first call for that term.
    pub fn leading_for(&self, term: Term, now: Instant) -> Duration {
        let mut leading = self.leading.lock();
        let (_, since) = *leading.filter(|(led, _)| *led == term).get_or_insert((term, now));
        *leading = Some((term, since));
        now.duration_since(since)
    }
}
