//! Makes the full backup without which a chain cannot be replayed.
//!
//! It runs `zkd backup` as a process, so that the archiver continues meanwhile, and can end it at any time.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use zke_backups::log::ChainId;

use super::ArchiveLog;
use crate::commands::backups::log_source::Source;
use crate::commands::member::MemberTarget;
use crate::commands::report::{Failure, Reason};

/// The pause after a failure doubles up to this time, because each attempt costs the member a snapshot.
const PAUSE_MAX: Duration = Duration::from_secs(900);

/// The attempts for one chain. A running one is ended on drop.
pub(super) struct FirstBackup {
    pub chain: ChainId,
    /// The failure of the last attempt.
    pub failure: Option<Box<Failure>>,
    program: PathBuf,
    running: Option<Child>,
    due: Instant,
    pause: Duration,
}

impl FirstBackup {
    pub fn new(chain: ChainId, program: PathBuf) -> FirstBackup {
        FirstBackup {
            chain,
            failure: None,
            program,
            running: None,
            due: Instant::now(),
            pause: Duration::from_secs(1),
        }
    }

    /// Starts or checks an attempt, without waiting. Returns whether the backup is stored.
    pub fn advance(&mut self, options: &ArchiveLog, source: &Source) -> bool {
        self.attempt(options, source).unwrap_or_else(|error| {
            let message = format!(
                "the archived log cannot be replayed yet, because its full backup has failed: {error}"
            );
            (self.failure, self.running) = (Some(Failure::new(Reason::IoFailed, message)), None);
            self.due = Instant::now() + self.pause;
            self.pause = PAUSE_MAX.min(2 * self.pause);
            false
        })
    }

    fn attempt(&mut self, options: &ArchiveLog, source: &Source) -> io::Result<bool> {
        if self.running.is_none() && Instant::now() >= self.due {
            self.running = Some(self.command(options, source).spawn()?);
        }
        match self.running.as_mut().map(Child::try_wait).transpose()?.flatten() {
            Some(status) if !status.success() => {
                Err(io::Error::other(format!("zkd backup ended with {status}")))
            }
            status => Ok(status.is_some()),
        }
    }

    fn command(&self, options: &ArchiveLog, source: &Source) -> Command {
        let MemberTarget { member, address, tls_dir, socket, .. } = source.target.clone();
        let flags: [(&str, Option<OsString>); 9] = [
            ("--name", Some(format!("chain-{}-{:08x}", self.chain, rand::random::<u32>()).into())),
            ("--to", Some(options.to.to_string().into())),
            ("--ensemble-id", Some(source.ensemble.to_string().into())),
            ("--member", member.map(Into::into)),
            ("--address", address.map(Into::into)),
            ("--tls-dir", tls_dir.map(Into::into)),
            ("--socket", socket.map(Into::into)),
            ("--store-ca-file", options.store.store_ca_file.clone().map(Into::into)),
            ("--backup-key-file", options.store.backup_key_file.clone().map(Into::into)),
        ];
        let mut command = Command::new(&self.program);
        command.arg("backup").stdin(Stdio::null());
        command.args(flags.into_iter().filter_map(|(flag, value)| Some([flag.into(), value?])).flatten());
        command
    }
}

impl Drop for FirstBackup {
    fn drop(&mut self) {
        if let Some(process) = &mut self.running {
            // It may have ended already. A later backup deletes its unfinished file.
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}
