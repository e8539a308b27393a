//! The program `zkd`: it runs the daemon of `server/daemon`, a one-shot command, or a throwaway ensemble.

mod command_line;
mod commands;
mod dev;
#[cfg(test)]
mod released;

use std::env;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::Context as _;
use clap::Parser as _;
use zkd::access::kerberos;
use zkd::config::{Arguments, Ensemble};
use zkd::process::shutdown::StopReason;
use zkd::process::{logging, memory, open_files};
use zkd::start;

use command_line::{Action, CommandLine};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Kubernetes copies this file to the status of the pod, from where the operator reports it. Elsewhere it does not exist.
const TERMINATION_LOG: &str = "/dev/termination-log";

fn main() -> anyhow::Result<ExitCode> {
    let line = CommandLine::parse();
    let (serve, command) = (line.serve(), line.command);
    match command {
        None => serve_with(|| run(&serve)),
        Some(Action::Once(command)) => {
            if matches!(*command, commands::Command::ArchiveLog(_) | commands::Command::Backup(_)) {
                use_small_pages();
            }
            Ok(commands::run(*command))
        }
        Some(Action::Dev(options)) => Ok(report(dev::run(&options))),
        Some(Action::DevMember(member)) => serve_with(|| run_dev_member(&member)),
        Some(Action::DevDirectory { parent }) => Ok(report(dev::directory::own(&parent))),
    }
}

fn report(outcome: anyhow::Result<()>) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("{error:#}");
    ExitCode::FAILURE
}

fn serve_with(run: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<ExitCode> {
    open_files::enlarge_table();
    logging::init().context("cannot start the thread that writes the log")?;
    let Err(error) = run() else { return Ok(ExitCode::SUCCESS) };
    if let Ok(mut file) = File::options().append(true).open(TERMINATION_LOG) {
        let _ = writeln!(file, "{}", format!("{error:#}").replace('\n', " "));
    }
    // Returning the error would wait forever if standard error is blocked.
    logging::finish(&format!("Error: {error:?}\n"));
    Ok(ExitCode::FAILURE)
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    use_small_pages();
    // This comes before the configuration, because a pipe can be read only once.
    if let (Some((name, value)), Ok(program)) = (memory::missing_variable(), env::current_exe()) {
        return restart(&program, vec![(name, value.into())]);
    }
    // Read the path now, because the system no longer reports it after an upgrade has replaced the file.
    let program = env::current_exe();
    let loaded = zkd::config::load(arguments)?;
    refuse_copy(&loaded.config.ensemble)?;
    // Only a new run can get other variables safely. An error here is reported by the start.
    let variables = kerberos::environment(&loaded.config.security).unwrap_or_default();
    let has_variables =
        variables.iter().all(|(name, path)| env::var_os(name).is_some_and(|own| *path == own));
    let reason = if has_variables { start::run(loaded)? } else { StopReason::Restart };
    match reason {
        StopReason::Stopped => Ok(()),
        StopReason::Restart => {
            restart(&program.context("cannot find this program to start it again")?, variables)
        }
    }
}

fn run_dev_member(member: &dev::member::Member) -> anyhow::Result<()> {
    use_small_pages();
    let program = env::current_exe().context("cannot find this program")?;
    match member.run()? {
        StopReason::Stopped => Ok(()),
        StopReason::Restart => restart(&program, Vec::new()),
    }
}

/// Fails in a pod that was copied to another namespace with its configuration. The copy has the certificate, the member
/// id and the peer addresses of the original, so the original ensemble would accept it as that member.
fn refuse_copy(ensemble: &Ensemble) -> anyhow::Result<()> {
    let (Ensemble::Managed(managed), Ok(namespace)) = (ensemble, env::var("POD_NAMESPACE")) else {
        return Ok(());
    };
    anyhow::ensure!(
        namespace == managed.namespace,
        "this pod in the namespace {namespace} is a copy of a member of {}/{}, and could disrupt that ensemble: \
         restore a backup into a new ZkEnsemble instead. Keep the copied claims until you have checked its data",
        managed.namespace,
        managed.ensemble
    );
    Ok(())
}

/// Makes the system use pages of 4 KiB. By default the allocator requests huge pages, so that each thread and each
/// object size takes 2 MiB at its first use.
fn use_small_pages() {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot switch off huge pages");
    }
}

/// Replaces this process with a new run of the same program. Returns only on failure.
fn restart(program: &Path, variables: Vec<(&str, PathBuf)>) -> anyhow::Result<()> {
    Err(Command::new(program).args(env::args_os().skip(1)).envs(variables).exec())
        .context("cannot start this program again")
}
