//! `zkd dev`: a throwaway ensemble for the tests of applications, with faults on request.
//!
//! This process only supervises. Each [`member`] is an ordinary server in a child process, and another child owns the
//! [`directory`]. The children end when their connection to this process closes, so nothing remains even after SIGKILL.
//!
//! Only this process has the routes for faults, and no setting connects a server to it: ending a session early frees a
//! lock whose holder still trusts it.

mod addresses;
mod control;
pub mod directory;
mod ensemble;
mod marks;
pub mod member;
mod options;
mod process;
mod question;

use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::{env, thread};

use anyhow::{Context as _, Result};
use tokio::net::TcpListener;
use tokio::runtime::Builder;
use tokio_util::sync::CancellationToken;

use self::directory::Directory;
use self::ensemble::Ensemble;
pub use self::options::Options;
use zkd::process::shutdown;
use zkd::sockets;

/// Runs an ensemble until a signal stops it. Its processes have ended and its data is deleted when this returns.
///
/// # Errors
/// If a setting is invalid, or the ensemble does not start.
pub fn run(options: &Options) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build().context("cannot start the runtime")?;
    let stop = shutdown::listen(&runtime).context("cannot wait for signals")?;
    if options.exit_with_stdin {
        let stop = stop.clone();
        thread::spawn(move || {
            // Input that cannot be read counts as closed.
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            stop.cancel();
        });
    }
    runtime.block_on(supervise(options, &stop))
}

async fn supervise(options: &Options, stop: &CancellationToken) -> Result<()> {
    let program = env::current_exe().context("cannot find this program to start the members")?;
    let directory = Directory::create(&program, &options.temp_dir.clone().unwrap_or_else(env::temp_dir))?;
    let mut ensemble = Ensemble::plan(&program, &directory, options)?;
    let Some(socket) = stop.run_until_cancelled(start(&mut ensemble, options)).await else {
        let cause =
            if options.exit_with_stdin { "a signal or the end of standard input" } else { "a signal" };
        // The reader of standard error may be gone too.
        let _ = writeln!(io::stderr(), "{cause} stopped the ensemble before it served");
        return Ok(());
    };
    stop.run_until_cancelled(control::serve(socket?, options.listen, &mut ensemble)).await;
    Ok(())
}

/// Starts the members and prints their addresses. Returns the socket for requests.
async fn start(ensemble: &mut Ensemble<'_>, options: &Options) -> Result<TcpListener> {
    let wanted = SocketAddr::new(options.listen, options.control_port);
    let socket = sockets::bind_address(wanted)
        .with_context(|| format!("cannot listen for requests on {wanted}: choose another --control-port"))?;
    let control = format!("http://{}", addresses::reachable(socket.local_addr()?));
    if !options.listen.is_loopback() {
        eprintln!("warning: everybody who reaches {} can change all data and kill members", options.listen);
    }
    ensemble.start().await.context("cannot start the ensemble")?;
    let mut description = ensemble.describe().await;
    description["control"] = control.into();
    let text = if options.json { description.to_string() } else { for_people(&description) };
    writeln!(io::stdout(), "{text}").context("cannot print the addresses")?;
    Ok(socket)
}

fn for_people(description: &serde_json::Value) -> String {
    let [hosts, console, control, directory] =
        ["hosts", "console", "control", "directory"].map(|key| description[key].as_str().unwrap_or_default());
    format!(
        "A throwaway ensemble is running. Ctrl-C stops it and deletes its data.

  hosts      {hosts}
  console    {console}
  control    {control}
  directory  {directory}

Try:
  zke --hosts {hosts} status
  curl -X POST -H 'Sec-Zke: 1' {control}/members/leader/restart"
    )
}
