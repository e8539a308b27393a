//! `zkd restore --path`: puts one subtree of an archive back into a running ensemble.
//!
//! The whole archive is verified before the first node is sent. The ensemble records the progress under a token, so the
//! command can be repeated: it continues an unfinished restore, and does not even open the archive for a finished one.
//!
//! The folder has the reading of the archive, and the sending of its nodes.

mod passes;
mod sender;

use clap::Args;
use zke_backups::Location;
use zke_tree::{Pass, RestoreRequest};

use self::passes::Passes;
use self::sender::Sender;
use super::archive_file::Input;
use crate::commands::blank_member::BlankMember;
use crate::commands::report::{Artifact, Failure, Outcome, Reason, Report};

#[derive(Debug, Clone, Args)]
pub struct Subtree {
    /// Restore only this subtree, into a running ensemble. Missing nodes are created, and nothing is deleted
    #[arg(long, conflicts_with_all = ["data_dir", "log_dir", "member_id", "pod", "peer_address", "epoch_above"])]
    path: Option<String>,
    /// A name for this restore of a subtree. With the same name, an unfinished restore continues, and a finished one
    /// does nothing
    #[arg(long, value_name = "TEXT")]
    token: Option<String>,
    /// Also set the data and the ACLs of the subtree's existing nodes
    #[arg(long)]
    overwrite: bool,
    /// Print the paths of the subtree that would be created or overwritten, and change nothing
    ///
    /// This does not check quotas, so the real restore can still fail on a quota.
    #[arg(long)]
    dry_run: bool,
}

impl Subtree {
    /// Whether any option for a subtree is set.
    pub(crate) fn is_asked(&self) -> bool {
        self.path.is_some() || self.token.is_some() || self.overwrite || self.dry_run
    }

    pub(crate) fn run(&self, input: &Input, file: &Location, member: &BlankMember) -> Outcome<Report> {
        let request = self.request()?;
        let mut sender = Sender::open(member, request.clone(), self.dry_run)?;
        if sender.summary.already_done {
            return Ok(report(sender, &request, None));
        }
        let mut passes = Passes::new(&request.path);
        loop {
            let (pass, verified) =
                input.read(file, |archive| Ok(passes.read(archive, &mut |node| sender.push(node))))?;
            match pass? {
                Pass::Again => sender.set_source(passes.checksum()),
                Pass::Done => {
                    sender.finish()?;
                    return Ok(report(sender, &request, Some(Artifact::from(&verified))));
                }
                Pass::NoSuchPath => {
                    let message = format!(
                        "{file} has no node {}: check the path, or use an earlier backup or moment",
                        request.path
                    );
                    return Err(Failure::new(Reason::PathNotFound, message));
                }
            }
        }
    }

    fn request(&self) -> Outcome<RestoreRequest> {
        let invalid = |message: &str| Failure::new(Reason::InvalidRequest, message);
        let path =
            self.path.clone().ok_or_else(|| invalid("--token, --overwrite and --dry-run need --path"))?;
        let token = self.token.clone().or_else(|| self.dry_run.then(|| rand::random::<u128>().to_string()));
        let token =
            token.ok_or_else(|| invalid("name this restore with --token, so that it runs only once"))?;
        let request = RestoreRequest { token, path, overwrite: self.overwrite };
        request.check().map_err(|what| invalid(&format!("invalid --{what}")))?;
        Ok(request)
    }
}

fn report(sender: Sender, request: &RestoreRequest, artifact: Option<Artifact>) -> Report {
    let message = sender.summary.message(&request.path);
    Report { artifact, subtree: Some(sender.summary), ..Report::succeeded(message) }
}
