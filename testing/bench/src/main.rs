//! A load generator. It keeps a fixed number of requests pending on a fixed number of connections,
//! from one thread, and prints the results as one line of JSON. `cargo xtask bench` runs it.
//!
//! It is a separate program, so that its CPU time can be distinguished from that of the servers,
//! and so that `xtask` needs neither the protocol nor a release build.

mod arguments;
mod etcd;
mod load;
mod nodes;
mod open_files;
mod outcome;
mod processes;
mod quiet;
mod recipes;
mod requests;
mod schedule;
mod sessions;
mod site;
mod target;
mod threads;
mod watch;
mod window;
mod workload;

use anyhow::Context as _;
use clap::Parser as _;

use crate::arguments::{Arguments, Op};

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    anyhow::ensure!(arguments.rate.is_none() || arguments.window.get() == 1, "--rate needs --window 1");
    open_files::raise()?;
    // Use one thread, because the measured servers run on the same machine.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let line = runtime.block_on(tokio::task::LocalSet::new().run_until(run(&arguments)));
    // After an error, other threads may still wait for a server.
    runtime.shutdown_background();
    line?.iter().for_each(|line| println!("{line}"));
    Ok(())
}

/// Returns the last line of the output, if the operation has one.
async fn run(arguments: &Arguments) -> anyhow::Result<Option<String>> {
    let line = match arguments.op {
        Op::Set | Op::Get | Op::Mixed if arguments.etcd => {
            serde_json::to_string(&etcd::run(arguments).await?)
        }
        Op::Idle => serde_json::to_string(&quiet::idle(arguments).await?),
        _ if arguments.etcd => anyhow::bail!("--etcd needs the operation set, get or mixed"),
        Op::Set | Op::Get | Op::Mixed | Op::Create => serde_json::to_string(&requests::run(arguments).await?),
        Op::Sync | Op::Visit | Op::Lock => serde_json::to_string(&recipes::run(arguments).await?),
        Op::Watch | Op::List => serde_json::to_string(&watch::run(arguments).await?),
        Op::Open => serde_json::to_string(&sessions::run(arguments).await?),
        Op::Quiet => serde_json::to_string(&quiet::run(arguments).await?),
        Op::Fill => serde_json::to_string(&nodes::fill(arguments).await?),
        Op::Site => return site::run(arguments).await.map(|()| None),
        Op::Overwrite => match nodes::overwrite(arguments).await? {},
    };
    line.map(Some).context("cannot print the outcome")
}
