//! `zkd archive-log`: copies the applied entries of an ensemble to the destination of its backups, until it is stopped.
//!
//! It keeps no state of its own: the names of the stored chunks say where it continues. It holds at most one chunk, so
//! while the store is down, the entries wait in the members' logs.

mod archiver;
mod first_backup;
mod progress;
mod start;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use zke_backups::{Access, Keys, Location, StoreArgs};

use self::archiver::Archiver;
use crate::commands::ReportTo;
use crate::commands::member::{MemberTarget, runtime};
use crate::commands::report::{Failure, Outcome, Reason, Report};
use zkd::process::shutdown;

#[derive(Debug, Clone, Args)]
pub struct ArchiveLog {
    /// The destination of the backups: a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "DIR|URL")]
    to: Location,
    #[command(flatten)]
    store: StoreArgs,
    /// The configuration of a server on this machine, which names its directories and thereby its socket
    #[arg(long, value_name = "FILE", conflicts_with_all = ["member", "socket"])]
    config: Option<PathBuf>,
    /// The socket of a server on this machine: admin.sock in its data directory. Repeat it for other members
    #[arg(long, value_name = "FILE", conflicts_with = "member")]
    socket: Vec<PathBuf>,
    /// The identity of a member, such as zkensemble://namespace/ensemble/pod. Repeat it and --address for each member
    #[arg(long, value_name = "URI", requires = "address", requires = "tls_dir")]
    member: Vec<String>,
    /// The address of that member's admin API
    #[arg(long, value_name = "HOST:PORT", requires = "member")]
    address: Vec<String>,
    /// The folder with ca.crt, tls.crt and tls.key
    #[arg(long, value_name = "DIR", requires = "member")]
    tls_dir: Option<PathBuf>,
    /// The longest time for which entries wait to be stored
    #[arg(long, value_name = "N", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    interval_seconds: u64,
    /// Do not make a full backup at the first start and after a gap. The operator makes them itself
    #[arg(long)]
    no_backup: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl ArchiveLog {
    pub(crate) fn run(&self) -> Outcome<Report> {
        self.to.expect_destination()?;
        let members = self.members()?;
        if let Some(warning) = self.secrets()?.0.endpoint_warning(&self.to) {
            eprintln!("warning: {warning}");
        }
        let runtime = runtime()?;
        let stop = shutdown::listen(&runtime).map_err(|error| Failure::io("handle signals", &error))?;
        let outcome = Archiver::new(self, members, runtime.handle(), stop).and_then(Archiver::run);
        // The look-up of a member's name can hang.
        runtime.shutdown_background();
        outcome.map(Report::succeeded)
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(self.interval_seconds)
    }

    /// Reads the keys of the store, and those for which chunks are encrypted.
    fn secrets(&self) -> Outcome<(Access, Keys)> {
        let access = self.store.load()?;
        let Some(keys) = access.keys.clone() else {
            let message = "cannot archive the log without encryption, because it contains the passwords of sessions and \
                           deleted data: name an age key with --backup-key-file or ZKE_BACKUP_KEY_FILE";
            return Err(Failure::new(Reason::WrongKey, message));
        };
        Ok((access, keys.for_backup()?))
    }

    fn members(&self) -> Outcome<Vec<MemberTarget>> {
        let none = MemberTarget { member: None, address: None, tls_dir: None, socket: None, config: None };
        let configured = MemberTarget { config: self.config.clone(), ..none.clone() }.socket()?;
        let sockets = self.socket.iter().cloned().chain(configured);
        let pods = self.member.iter().zip(&self.address).map(|(member, address)| MemberTarget {
            member: Some(member.clone()),
            address: Some(address.clone()),
            tls_dir: self.tls_dir.clone(),
            ..none.clone()
        });
        let all: Vec<_> =
            sockets.map(|socket| MemberTarget { socket: Some(socket), ..none.clone() }).chain(pods).collect();
        if all.is_empty() || self.member.len() != self.address.len() {
            let message = "name the members with --config, with --socket, or with --tls-dir and one --address for each --member";
            return Err(Failure::new(Reason::InvalidRequest, message));
        }
        Ok(all)
    }
}
