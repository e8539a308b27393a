//! Writers that reconnect to other members automatically, and measure how long each had no
//! acknowledged write. `cargo xtask gaps` runs this program and causes the faults.
//!
//! Both programs exchange lines to stay synchronised. This program prints `ready` after all writers have written. On
//! `fault` it starts to measure and prints `marked`. It prints `calm` after all writers have written again. On `end` it
//! prints its results as one line of JSON. It exits with an error if the servers do not reach these states in time.

mod gap;
mod witness;
mod writer;

use std::cell::RefCell;
use std::io::{BufRead as _, Write as _};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use zke_bench_results::Gaps;

use crate::witness::Witness;
use crate::writer::{Tally, Writer};

/// The number of writers per member. The result of a single writer could be chance.
const WRITERS_PER_MEMBER: usize = 2;
/// The time for which all writers must write without a long pause before the ensemble counts as steady.
const CALM: Duration = Duration::from_millis(500);
/// The longest pause in a steady ensemble. It is longer than the usual pauses of a JVM on a busy machine.
const CALM_GAP: Duration = Duration::from_millis(250);
/// The shortest wait after a fault, because a process takes a moment to shut down.
const CALM_EARLIEST: Duration = Duration::from_secs(1);
/// Time limit until all writers write, at the start and after the fault. ZooKeeper waits ten seconds for a leader that
/// hangs, and a single server with gigabytes of nodes may need minutes to start.
const CALM_LIMIT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Time limit for the last replies and for closing the sessions.
const END_LIMIT: Duration = Duration::from_secs(10);
/// The capacity of the channel for input lines. The driver sends one line at a time.
const ORDERS: usize = 1;

#[derive(Parser, Debug)]
#[command(name = "zke-writers", about = "Writes to each member of an ensemble and measures the longest gap")]
struct Arguments {
    /// Address of a member; repeat for each member.
    #[arg(long = "server", required = true, value_name = "ADDRESS")]
    servers: Vec<SocketAddr>,
    /// The member that the fault affects, counted from 0.
    #[arg(long)]
    victim: usize,
    /// The session timeout. The default is the smallest that both servers grant with a tick of two seconds.
    #[arg(long, default_value_t = 4_000)]
    session_timeout_ms: u16,
    /// The fault is a stall of this length: wait for its end.
    #[arg(long)]
    stall_ms: Option<u64>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    ensure!(
        arguments.victim < arguments.servers.len(),
        "--victim must be the number of a server, counted from 0"
    );
    // Use one thread, because the measured servers run on the same machine.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let outcome = runtime.block_on(tokio::task::LocalSet::new().run_until(run(&arguments)))?;
    print_line(&serde_json::to_string(&outcome).context("cannot print the outcome")?)
}

async fn run(arguments: &Arguments) -> Result<Gaps> {
    let mut orders = stdin_lines();
    let mut tasks = JoinSet::new();
    let mut tallies = Vec::new();
    for number in 0..arguments.servers.len() * WRITERS_PER_MEMBER {
        let tally = Rc::new(RefCell::new(Tally::default()));
        let writer =
            Writer::new(number, arguments.servers.clone(), arguments.session_timeout_ms, Rc::clone(&tally));
        tasks.spawn_local(writer.run());
        tallies.push(tally);
    }
    wait_until_steady(&tallies, Duration::ZERO).await.context("not all writers were served at the start")?;
    let victim = arguments.servers[arguments.victim];
    let mut witness = Witness::new(victim, arguments.session_timeout_ms)
        .await
        .context("cannot open a session at the member to look at")?;
    print_line("ready")?;

    expect_command(&mut orders, "fault").await?;
    for tally in &tallies {
        tally.borrow_mut().mark(Instant::now());
    }
    print_line("marked")?;
    let earliest = CALM_EARLIEST + Duration::from_millis(arguments.stall_ms.unwrap_or(0));
    wait_until_steady(&tallies, earliest).await.context("not all writers were served again")?;
    // After a stall, the member may be a follower that serves, and such a member may be slightly behind.
    if arguments.stall_ms.is_none() {
        // Use the node of a writer at another member, because it was written after the fault.
        let staying = (arguments.victim + 1) % arguments.servers.len();
        let acknowledged = tallies[staying].borrow().acknowledged();
        witness.ask(&writer::node(staying), acknowledged).await;
    }
    print_line("calm")?;

    expect_command(&mut orders, "end").await?;
    let ended = Instant::now();
    let writers = tallies.iter().enumerate();
    let writers = writers
        .map(|(number, tally)| tally.borrow_mut().end(number % arguments.servers.len(), ended))
        .collect();
    let closing = async { while tasks.join_next().await.is_some() {} };
    timeout(END_LIMIT, closing).await.context("the writers' sessions could not be closed")?;
    Ok(Gaps { writers, witness: witness.end().await })
}

/// Waits until all writers write without long pauses, and at least for `earliest`.
async fn wait_until_steady(tallies: &[Rc<RefCell<Tally>>], earliest: Duration) -> Result<()> {
    let begun = Instant::now();
    let mut since: Option<Instant> = None;
    loop {
        let now = Instant::now();
        let all_write = tallies.iter().all(|tally| tally.borrow().wrote_within(CALM_GAP, now));
        since = all_write.then(|| since.unwrap_or(now));
        if since.is_some_and(|since| now - since >= CALM) && now - begun >= earliest {
            return Ok(());
        }
        if now - begun > CALM_LIMIT {
            let errors: Vec<_> = tallies.iter().filter_map(|tally| tally.borrow().last_error()).collect();
            let limit = CALM_LIMIT.as_secs();
            anyhow::bail!("waited {limit} s for all to write; their last errors: {}", errors.join("; "));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The lines of standard input. They are read in a separate thread, because reading blocks.
fn stdin_lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(ORDERS);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

async fn expect_command(orders: &mut mpsc::Receiver<String>, expected: &str) -> Result<()> {
    let line =
        orders.recv().await.with_context(|| format!("the driver ended before it sent `{expected}`"))?;
    ensure!(line == expected, "the driver sent `{line}` instead of `{expected}`");
    Ok(())
}

fn print_line(line: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{line}").and_then(|()| out.flush()).context("cannot write to the driver")
}
