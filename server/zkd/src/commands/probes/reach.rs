//! `zkd reach`: waits for a server at another address. `helm test` uses it, because the image has no shell.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::status;

const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, clap::Args)]
pub struct Reach {
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// Only open a connection, as for a port that needs TLS
    #[arg(long)]
    connect_only: bool,
    /// Time after which no further attempt begins
    #[arg(long, default_value_t = 60)]
    timeout_seconds: u64,
}

impl Reach {
    pub fn run(&self) -> Result<String> {
        let begun = Instant::now();
        loop {
            let answer = self.attempt();
            if answer.is_ok() || begun.elapsed().as_secs() >= self.timeout_seconds {
                return answer;
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn attempt(&self) -> Result<String> {
        let address = &self.address;
        if !self.connect_only {
            return status::ask_at(address, address);
        }
        status::connect(address).with_context(|| format!("cannot connect to {address}"))?;
        Ok(format!("{address} accepts connections\n"))
    }
}
