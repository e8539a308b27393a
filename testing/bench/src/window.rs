//! The period in which operations are counted. It follows the warm-up.

use std::time::Instant;

use anyhow::Result;
use tokio::time::sleep_until;

use crate::arguments::Arguments;
use crate::processes::{Meter, Usage};

#[derive(Debug, Clone, Copy)]
pub struct Window {
    from: Instant,
    to: Instant,
}

impl Window {
    /// Starts the warm-up.
    pub fn begin(arguments: &Arguments) -> Window {
        let from = Instant::now() + arguments.warm_up();
        Window { from, to: from + arguments.measure() }
    }

    pub fn contains(self, now: Instant) -> bool {
        self.from <= now && now < self.to
    }

    pub fn is_over(self, now: Instant) -> bool {
        self.to <= now
    }

    /// Measures the resources that the servers use in this period. Returns at its end.
    pub async fn usage(self, servers: Vec<u32>) -> Result<Usage> {
        sleep_until(self.from.into()).await;
        let meter = Meter::start(servers)?;
        sleep_until(self.to.into()).await;
        meter.stop()
    }
}
