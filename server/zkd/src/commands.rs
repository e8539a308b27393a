//! The one-shot commands: write an archive, verify it, begin an ensemble from it, delete old archives, inspect a disk.
//!
//! `check`, `inspect` and `status` print their result. Each other command prints one sentence to stderr and, for a Job,
//! writes one JSON object to the file that `--report` names. The exit code is 0 or 1. It is safe to run a command twice.

mod backups;
mod blank_member;
mod disk;
mod end_session;
mod member;
mod probes;
mod report;
mod zookeeper;

use std::error::Error as _;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};

use self::backups::{
    archive_log, backup, in_place, latest, list, pause, prune, replay, restore, survey, verify,
};
use self::disk::{chart_member, inspect, recover};
use self::probes::{check, reach, status};
use self::zookeeper::{export, hand_back, import, tail};
use zkd::config;
use zkd::volume::replay::InspectError;

use report::Report;

/// The one-shot commands of `zkd`.
#[derive(Debug, Clone, Subcommand)]
pub enum Command {
    /// Write the data of an ensemble to an archive
    Backup(backup::Backup),
    /// Copy the log of an ensemble to the destination of its backups, continuously, so that any moment can be restored
    ArchiveLog(archive_log::ArchiveLog),
    /// Read an archive, or the data directory of an Apache ZooKeeper server, from end to end
    ///
    /// The report says what a restore of the archive needs. volumeBytesMin is the least free space on a member's volume,
    /// and memoryBytes estimates the memory for the tree. With --load, it also has loaded.nodes and loaded.seconds.
    Verify(verify::Verify),
    /// Find the latest backup of a ZkEnsemble in a folder or a bucket
    ///
    /// In the report, latest.found says whether there is a backup, and artifact describes its file.
    Latest(latest::Latest),
    /// Write the tree of a past moment to an archive, from a backup and the archived log
    Replay(replay::Replay),
    /// Begin a new ensemble with the data of an archive, or put one subtree back into a running ensemble
    Restore(restore::Restore),
    /// Begin a new ensemble with the data directory or a snapshot of an Apache ZooKeeper server. Its clients keep their sessions
    Import(import::Import),
    /// Write the data of a stopped server as a data directory of Apache ZooKeeper
    Export(export::Export),
    /// Stop all members permanently, and give their data back to the ZooKeeper that they have replaced in place
    HandBack(hand_back::HandBack),
    /// Begin a new ensemble with the data of one stopped server, after the majority was lost permanently
    Recover(recover::Recover),
    /// Do one step of zke restore or zke recover on a volume of the Helm chart
    #[command(hide = true)]
    InPlace(in_place::InPlace),
    /// Pause the clients for the safety backup of zke restore, at the leader of the Helm chart
    #[command(hide = true)]
    Pause(pause::Pause),
    /// Sleep, so that the volumes of the pod stay attached during a move to the operator
    #[command(hide = true)]
    Hold(chart_member::Hold),
    /// Seal a volume of the Helm chart, after its data has moved to the operator
    #[command(hide = true)]
    Seal(chart_member::Seal),
    /// End a session for zke end-session, on a volume of the Helm chart
    #[command(hide = true)]
    EndSession(end_session::EndSession),
    /// Print one line of JSON for each backup in a folder or a bucket, the oldest first
    ///
    /// If a backup is damaged or unreadable, its line has the field flaw.
    List(list::List),
    /// Count the backups at a destination that a ZkBackupSchedule does not manage
    #[command(hide = true)]
    Survey(survey::Survey),
    /// Delete backups: by their age and count, or by their paths
    Prune(prune::Prune),
    /// Print and check the data directory of a stopped server. The exit code is 1 if something is wrong
    Inspect(inspect::Inspect),
    /// Print the meaning of each line of a zoo.cfg, and read the files that it names. The exit code is 1 if the file is refused. Wrong directories cause warnings
    Check(check::Check),
    /// Print the state of the running server with this configuration. The exit code is 1 unless it accepts writes or follows ZooKeeper
    Status(config::Arguments),
    /// Wait until another server accepts writes. The exit code is 1 after the timeout
    Reach(reach::Reach),
    /// Print the end of the log of an Apache ZooKeeper server, for zke take-over
    Tail(tail::Tail),
    /// Keep a pod running, so that `tail` can be executed in it. The image has no other program
    #[command(hide = true)]
    Sleep { seconds: u64 },
}

/// The destination of a command's report, besides stderr.
#[derive(Debug, Clone, Args)]
pub struct ReportTo {
    /// Write the result to this file, as one JSON object of at most 4000 bytes
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

/// Runs a command and reports its outcome.
pub fn run(command: Command) -> ExitCode {
    let (report_to, outcome) = match command {
        Command::Backup(backup) => (backup.report.clone(), backup.run()),
        Command::ArchiveLog(archive) => (archive.report.clone(), archive.run()),
        Command::Verify(asked) => (asked.report.clone(), asked.run()),
        Command::Latest(latest) => (latest.report.clone(), latest.run()),
        Command::Replay(replay) => (replay.report.clone(), replay.run()),
        Command::Restore(restore) => (restore.report.clone(), restore.run()),
        Command::Import(import) => (import.report.clone(), import.run()),
        Command::Export(export) => (export.report.clone(), export.run()),
        Command::HandBack(asked) => (asked.report.clone(), asked.run()),
        Command::Recover(recover) => (recover.report.clone(), recover.run()),
        Command::InPlace(step) => (step.report.clone(), step.run()),
        Command::Pause(pause) => (pause.report.clone(), pause.run()),
        Command::Hold(hold) => (hold.report.clone(), Ok(hold.run())),
        Command::Seal(seal) => (seal.report.clone(), seal.run()),
        Command::EndSession(end) => (end.report.clone(), end.run()),
        Command::List(list) => (list.report.clone(), list.run()),
        Command::Survey(survey) => (survey.report.clone(), survey.run()),
        Command::Prune(prune) => (prune.report.clone(), prune.run()),
        Command::Inspect(inspect) => return run_inspect(&inspect),
        Command::Check(check) => return check.run(),
        Command::Status(arguments) => return status::run(&arguments),
        Command::Reach(reach) => return status::print(reach.run()),
        Command::Tail(tail) => return status::print(tail.run()),
        Command::Sleep { seconds } => {
            std::thread::sleep(Duration::from_secs(seconds));
            return ExitCode::SUCCESS;
        }
    };
    let report = outcome.unwrap_or_else(|failure| Report::from(*failure));
    let written = report::print_and_write(&report, report_to.report.as_deref());
    if written && report.has_succeeded() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_inspect(inspect: &inspect::Inspect) -> ExitCode {
    let directories = match inspect.directories() {
        Ok(directories) => directories,
        Err(failure) => {
            eprintln!("{}", failure.message);
            return ExitCode::FAILURE;
        }
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let inspected = inspect.run(&directories, &mut out);
    // A reader that stopped early, such as head, is not an error.
    let _ = out.flush();
    match inspected {
        Ok(()) => ExitCode::SUCCESS,
        Err(InspectError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(flaw) => {
            let cause = flaw.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            let message = directories.without_log(&flaw, "--log").unwrap_or_else(|| format!("{flaw}{cause}"));
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as i64
}
