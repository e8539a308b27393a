//! `zke`: the command line for people who run and use ensembles. See `docs/reference/cli.md`.
//!
//! `reach` finds the members and connects to them, and `backups` finds archives.
//! The commands are in `observe`, which changes nothing, in `znodes`,
//! which is an ordinary client, and in `operate`. In Kubernetes, members are changed through custom resources, with
//! the rights of the kubeconfig. Only the steps of a take-over use a forwarded port.
//! The certificates of the operator and of the members are never read.

mod args;
mod backups;
mod common_args;
mod exit;
mod observe;
mod operate;
mod output;
mod reach;
#[cfg(test)]
mod released;
mod znodes;

use std::process::ExitCode;

use anyhow::Result;
use clap::CommandFactory as _;

use args::{Command, CommandLine};
use exit::Exit;
use observe::{console, report, sessions, status, top};
use operate::pause::{self, DesiredState};
use operate::{backup, balance, hand_back, leader, prune, recover, restart, restore, take_over};

/// Runs the command of this process.
pub fn main() -> ExitCode {
    let line = CommandLine::of_process();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.map_err(Into::into).and_then(|runtime| {
        let outcome = runtime.block_on(run(line));
        // The resolution of a host name cannot be cancelled, and may hang.
        runtime.shutdown_background();
        outcome
    });
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is::<output::OutputClosed>() => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is::<Exit>() {
                output::note(&format!("error: {}", exit::sentence(&error)));
            }
            ExitCode::from(Exit::of(&error) as u8)
        }
    }
}

async fn run(CommandLine { command, mut place, format }: CommandLine) -> Result<()> {
    place.read_configs()?;
    let target = async |named: &common_args::EnsembleName| place.find(named.name.as_deref()).await;
    match command {
        Command::Status(named) => status::run(&target(&named).await?, format).await,
        Command::Top(asked) => top::run(&target(&asked.named).await?, &asked, format).await,
        Command::Sessions(asked) => sessions::run(&target(&asked.named).await?, &asked, format).await,
        Command::EndSession(asked) => {
            operate::end_session::run(&place.find(None).await?, &asked, format).await
        }
        Command::Report(asked) => report::run(&target(&asked.named).await?, &asked, format).await,
        Command::Console(asked) => console::run(&target(&asked.named).await?, &asked, format).await,
        Command::Znodes(command) => znodes::run(&place, command, format).await,
        Command::Backup(asked) => backup::run(&target(&asked.named).await?, &asked, format).await,
        Command::Backups(asked) => observe::backups::run(&place, &asked, format).await,
        Command::Restore(asked) => restore::run(&place, *asked, format).await,
        Command::Prune(asked) => prune::run(&place, &asked, format).await,
        Command::MoveLeader(asked) => leader::run(&target(&asked.named).await?, &asked, format).await,
        Command::Balance(asked) => balance::run(&target(&asked.named).await?, &asked, format).await,
        Command::Restart(asked) => restart::run(&target(&asked.named).await?, &asked.wait, format).await,
        Command::Suspend(asked) => pause::run(&place, &asked, DesiredState::Suspended, format).await,
        Command::Hibernate(asked) => pause::run(&place, &asked, DesiredState::Hibernated, format).await,
        Command::Resume(asked) => pause::run(&place, &asked, DesiredState::Running, format).await,
        Command::Recover(asked) => {
            recover::run(&place.find_to_repair(asked.named.name.as_deref()).await?, &asked, format).await
        }
        Command::Compare(asked) => {
            take_over::compare::run(&target(&asked.named).await?, &asked, format).await
        }
        Command::TakeOver(asked) => take_over::run(&target(&asked.named).await?, &asked, format).await,
        Command::HandBack(asked) => {
            hand_back::run(&hand_back::find(&place, &asked).await?, &asked, format).await
        }
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut CommandLine::command(), "zke", &mut script);
            output::write(&script)
        }
    }
}
