//! `zkd check`: explains a configuration, and reads the files that it names with the server's own code.
//!
//! The configuration may be meant for another machine or user. A file or a password that is not there yet causes only a warning.

mod directories;
mod ports;

use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::Error;
use clap::Args;
use parking_lot::Mutex;
use tracing::Level;
use zke_net::causes::chain;

use zkd::access::{Access, AccessError};
use zkd::config::{self, Config, Report};
use zkd::follow;
use zkd::membership::Membership;
use zkd::tls::{StoreError, TlsError};

#[derive(Debug, Clone, Args)]
pub struct Check {
    /// The configuration [default: the variables of the image, such as ZOO_SERVERS]
    file: Option<PathBuf>,
    /// The same as FILE
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    config: Option<PathBuf>,
    /// A Java system property with which the server is started
    #[arg(short = 'D', value_name = "NAME=VALUE", value_parser = config::property)]
    properties: Vec<(String, String)>,
}

impl Check {
    pub(crate) fn run(self) -> ExitCode {
        let variables = config::variables().collect();
        let checked = match self.file.or(self.config) {
            Some(file) => Some(config::check(&file, &self.properties, &variables)),
            None => config::check_image(&self.properties, &variables).map(Ok),
        };
        let Some(checked) = checked else {
            eprintln!(
                "nothing to check: name a FILE, or set the variables of the image, such as ZOO_DATA_DIR"
            );
            return ExitCode::from(2);
        };
        match checked {
            Ok(mut report) => {
                if let Some(config) = report.config.take() {
                    check_files(&config, &mut report);
                    directories::check(&config, &mut report);
                    ports::check(&config, &mut report);
                }
                // A reader that stopped early, such as head, is not an error.
                let _ = write!(io::stdout(), "{report}");
                if report.starts { ExitCode::SUCCESS } else { ExitCode::FAILURE }
            }
            Err(error) => {
                eprintln!("{}", chain(&error));
                ExitCode::FAILURE
            }
        }
    }
}

fn check_files(config: &Config, report: &mut Report) {
    let log = Log::default();
    let writer = log.clone();
    let logger = tracing_subscriber::fmt().with_max_level(Level::WARN).with_writer(move || writer.clone());
    let logger = logger.without_time().with_level(false).with_target(false).with_ansi(false).finish();
    let errors = tracing::subscriber::with_default(logger, || read_files(config));
    String::from_utf8_lossy(&log.0.lock()).lines().for_each(|line| report.warn(line.trim()));
    for error in &errors {
        match doubt(error, &config.data_dir) {
            Some(advice) => report.warn(&format!("{error:#}. {advice}")),
            None => report.refuse(&format!("{error:#}")),
        }
    }
    // A server starts without these files, and needs them only until the take-over.
    if let Err(error) = follow::check_files(config) {
        report.warn(&format!("the server cannot follow ZooKeeper: {error:#}"));
    } else if errors.is_empty() {
        unreadable_for_server(config).iter().for_each(|warning| report.warn(warning));
    }
}

/// Returns the errors that would end a start.
fn read_files(config: &Config) -> Vec<Error> {
    let clients = Access::check(&config.security).err().map(Error::from);
    clients.into_iter().chain(Membership::of(config).security().err().map(Error::from)).collect()
}

/// Returns advice if the server may not get this error.
fn doubt(error: &Error, data_dir: &Path) -> Option<&'static str> {
    let tls = match error.downcast_ref::<AccessError>() {
        Some(AccessError::Tls(tls)) => Some(tls),
        _ => error.downcast_ref::<TlsError>(),
    };
    if matches!(tls, Some(TlsError::Store { source: StoreError::NoPassword, .. })) {
        return Some("If a variable such as ZKD_SSL_KEYSTORE_PASSWORD has it, set that for this check too");
    }
    match error.chain().find_map(|cause| cause.downcast_ref::<io::Error>())?.kind() {
        ErrorKind::NotFound => {
            Some("Copy the file before the start, and repeat the check on the server's machine")
        }
        ErrorKind::PermissionDenied => (!is_own(data_dir)).then_some("Repeat the check with sudo"),
        _ => None,
    }
}

fn is_own(dir: &Path) -> bool {
    dir.metadata().is_ok_and(|dir| dir.uid() == rustix::process::geteuid().as_raw())
}

/// Reads the files again as the owner of the `dataDir`, if this process is root. Returns warnings, because the server
/// may run as another user, or get more groups from its unit.
fn unreadable_for_server(config: &Config) -> Vec<String> {
    let read = || {
        let errors = read_files(config).into_iter().chain(follow::check_files(config).err());
        errors.map(|error| format!("{error:#}. Let that user read the file")).collect()
    };
    as_server(config, read).unwrap_or_default()
}

/// Returns the problems that `find` reports as the owner of the `dataDir`. `None` unless root can change to that user.
#[cfg(target_os = "linux")]
fn as_server(config: &Config, find: impl FnOnce() -> Vec<String> + Send) -> Option<Vec<String>> {
    use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_groups, set_thread_uid};

    let owner = crate::commands::disk::directories::owner_of(&config.data_dir)?;
    // A static program cannot ask the system's name services itself.
    let listed = std::process::Command::new("id").args(["-G", &owner.user.to_string()]).output();
    let listed = listed.map(|id| String::from_utf8_lossy(&id.stdout).into_owned()).unwrap_or_default();
    let groups: Vec<_> = listed.split_whitespace().flat_map(str::parse).map(Gid::from_raw).collect();
    let read = || {
        set_thread_groups(&groups).ok()?;
        set_thread_gid(groups.first().copied().unwrap_or(Gid::from_raw(owner.group))).ok()?;
        set_thread_uid(Uid::from_raw(owner.user)).ok()?;
        let user = owner.user;
        Some(
            find().iter().map(|problem| format!("as user {user}, who owns the dataDir: {problem}")).collect(),
        )
    };
    std::thread::scope(|scope| scope.spawn(read).join().ok().flatten())
}

#[cfg(not(target_os = "linux"))]
fn as_server(_config: &Config, _find: impl FnOnce() -> Vec<String> + Send) -> Option<Vec<String>> {
    None
}

/// The warnings that a server would log about its files.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.lock().write(line)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
