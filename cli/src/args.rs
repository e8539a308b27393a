//! The commands and their help texts. The arguments of each command are defined in its module.
//!
//! `-h` shows the first paragraph of each doc comment. `--help` and the generated page of the manual show all paragraphs.

mod help;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::common_args::EnsembleName;
use crate::observe::{backups, console, report, sessions, top};
use crate::operate::{Change, backup, balance, hand_back, leader, prune, recover, restore, take_over};
use crate::output::Format;
use crate::reach::ConnectOptions;
use crate::znodes;

const EXAMPLES: &str = "\
Examples:
  zke status                       the only ensemble in the current namespace
  zke -n kafka -e zk ls /brokers   the ensemble zk in the namespace kafka
  zke --hosts zk1,zk2,zk3 top      servers on machines, also Apache ZooKeeper

If a client reports ConnectionLoss or SessionExpired:
  zke status                       Is the ensemble healthy?
  zke sessions --ended             Why did the connection or the session end?";

const EXIT_CODES: &str = "\
Exit codes:
  0 success   1 other failure   2 wrong arguments   3 not found   4 not allowed
  5 unavailable   6 degraded   7 conflict   8 not finished in time";

const IN_SCRIPTS: &str = "\
Exit codes:
  0  success
  1  another failure
  2  wrong arguments
  3  the znode, session or object does not exist
  4  refused by an ACL, a quota, the whitelist of four-letter words, Kubernetes or a bucket; or a wrong or missing key
  5  no answer, a lost connection, or no quorum
  6  degraded: clients are served, but a member is down or lags
  7  conflict: the znode exists or has another version, or the present state forbids the operation
  8  not finished in time

Notes and progress go to standard error. Colour appears only on a terminal, and NO_COLOR=1 switches it off.";

/// Inspect and operate a zkensemble or ZooKeeper ensemble, and read and write its znodes
#[derive(Parser)]
#[command(name = "zke", version)]
#[command(after_help = format!("{EXAMPLES}\n\n{EXIT_CODES}"))]
#[command(after_long_help = format!("{EXAMPLES}\n\n{IN_SCRIPTS}"))]
pub struct CommandLine {
    #[command(subcommand)]
    pub command: Command,
    /// The format of the result
    #[arg(short = 'o', long = "output", global = true, default_value = "text", display_order = 100)]
    pub format: Format,
    #[command(flatten)]
    pub place: ConnectOptions,
}

impl CommandLine {
    /// Parses the arguments, and notes which options were typed.
    pub fn of_process() -> Self {
        let mut definition = Self::command();
        let matches = definition.try_get_matches_from_mut(std::env::args_os());
        let matches = matches.unwrap_or_else(|error| match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
                help::shortened(Self::command()).try_get_matches().err().unwrap_or(error).exit()
            }
            _ => with_counterpart(error).exit(),
        });
        let mut line = Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        if let Some((name, matches)) = matches.subcommand() {
            let options = definition.find_subcommand(name).into_iter().flat_map(clap::Command::get_arguments);
            let typed: Vec<_> = matches
                .ids()
                .filter(|id| matches.value_source(id.as_str()) == Some(ValueSource::CommandLine))
                .collect();
            let typed = options.filter(|option| typed.contains(&option.get_id()));
            let values = |option: &clap::Arg| {
                let raw =
                    matches.get_raw(option.get_id().as_str()).filter(|_| option.get_action().takes_values());
                raw.into_iter().flatten().map(|value| value.to_string_lossy().into_owned()).collect()
            };
            line.place.typed =
                typed.filter_map(|option| Some((option.get_long()?.to_owned(), values(option)))).collect();
        }
        line
    }
}

/// Suggests the counterpart of a command of `zkCli.sh`, instead of a command with a similar name.
fn with_counterpart(mut error: clap::Error) -> clap::Error {
    let typed = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string).unwrap_or_default();
    let counterpart = match typed.to_lowercase().as_str() {
        "getacl" => "zke acl get",
        "setacl" => "zke acl set",
        "deleteall" | "rmr" => "zke rm --recursive",
        "setquota" => "zke quota set",
        "listquota" => "zke quota list",
        "delquota" => "zke quota delete",
        "addwatch" => "zke watch",
        "getephemerals" => "zke sessions --session",
        "getallchildrennumber" => "zke du --count-only",
        _ => return error,
    };
    error.insert(ContextKind::SuggestedSubcommand, ContextValue::String(counterpart.to_owned()));
    error
}

#[derive(Subcommand)]
pub enum Command {
    /// Show the members, their lag and clients, and what the operator is doing
    ///
    /// The exit code is 0 if the ensemble is healthy, 6 if it is degraded, and 5 if it serves no clients.
    ///
    /// Warnings do not change the exit code: a slow disk, failing backups, or too little memory for watches. During a swap
    /// from ZooKeeper or its rollback, the exit code is never 0.
    ///
    /// With --hosts, name all servers, because a follower reports only its own state.
    ///
    /// LAG is the number of committed log entries that the member does not have yet. Rebuild is the newest moment that you
    /// would get back after losing the whole cluster. Elections shows the last three changes of the leader, which a member
    /// forgets when it restarts.
    ///
    /// In JSON, leaderChanges has the last ten changes. A member with a slow disk has the field warning. During a swap,
    /// each pod that runs ZooKeeper has "zookeeper": true, and a rollback has "rolledBack": true.
    Status(EnsembleName),
    /// Show requests and latency, and the load of each user, address, subtree and client, live
    ///
    /// Each round measures one second, and includes the connections that have closed during it.
    ///
    /// BYTES/S counts requests, replies and watch events. ERRORS/S leaves out exists requests for missing znodes. NEW/S
    /// counts the connections that were opened. A dash means that a member does not report the figure. The row (all others)
    /// has the load that has no row of its own.
    ///
    /// The subtrees do not overlap, and are at most 6 levels deep. A multi counts for the subtree of its first path. Pings
    /// and watch events count for no subtree. If a member has more than 20,000 watches, WATCHES of a subtree is an
    /// estimate.
    ///
    /// In JSON, each round is one line. NEW/S is newConnections, (all others) is remainder, and an unknown figure is null
    /// or absent.
    Top(top::Top),
    /// List the sessions, and explain why sessions and connections have ended
    ///
    /// EVENT is Disconnected if the client saw ConnectionLoss, Expired if it sees SessionExpired, and Refused if a member
    /// refused it. Each member keeps the last 1,000 events of each kind, and forgets them when it restarts.
    ///
    /// VERDICT says what the member has measured, and REASON is one of these:
    ///
    /// ClientSilent: the connection was open, but the client sent nothing. Check the client's garbage collection and CPU
    /// limit, and whether the network drops packets.
    ///
    /// ClientDisconnected: the client or a proxy closed a working connection. Check whether the client was killed. If the
    /// verdict names a long reply, check the client's jute.maxbuffer.
    ///
    /// ClientNotReading: the client did not read its replies. Look for a blocked thread in the client, or for very long
    /// replies.
    ///
    /// ClosedByMember: the member closed the connection because of a bad request, because of the login, or for an
    /// administrator. The verdict names the cause.
    ///
    /// MemberStalled: the member's process did not run. Check its CPU limit, and whether its machine swaps or was paused.
    ///
    /// DiskStalled: the client waited while the member's disk finished no write. Check the disk and its free space.
    ///
    /// NoQuorum: the member lost contact with the majority, and closed all connections. Check the other members and the
    /// network between them.
    ///
    /// MemberLost: the client's member stopped or was cut off, and the client reached no other member. Check its connection
    /// string.
    ///
    /// Closed: the client closed its session.
    ///
    /// Unknown: none of these. Read the log of the client.
    Sessions(sessions::Filter),
    /// End a session, which deletes its ephemeral nodes and so frees its locks
    ///
    /// This needs the login of the super user, or --data-dir. In Kubernetes, the right to change the ZkEnsemble is enough
    /// too, and with Helm only the rights for zke hand-back.
    ///
    /// A client that is paused or disconnected acts as if it still held its locks. It gets SessionExpired only when it
    /// reconnects.
    EndSession(crate::operate::end_session::EndSession),
    /// Open the web console of a member in the browser
    Console(console::Console),
    /// Write a support bundle, without Secrets, data of znodes, identities and session ids
    ///
    /// The bundle has the status of the ensemble, its Kubernetes objects and events, and the metrics and logs of its
    /// members. It includes the names and addresses of the members and of their Kubernetes nodes.
    ///
    /// It also leaves out the names of znodes, the addresses of clients, log messages that may quote a client, the values
    /// of environment variables, and the annotations of other tools.
    Report(report::Report),
    #[command(flatten)]
    Znodes(znodes::Command),
    /// Save a consistent copy of all data, while clients continue
    Backup(backup::Backup),
    /// List the backups in a bucket, on a PVC or in a directory, or the ZkBackups, the oldest first
    ///
    /// If the log is archived, it also lists the periods within which any moment can be restored.
    ///
    /// This command does not verify the content of the backups. It warns only if a file is unreadable, or does not match
    /// the manifest beside it.
    ///
    /// In JSON, each backup has url, time, sizeBytes, znodes, zxid, purpose, encrypted and ensemble. A ZkBackup also has
    /// name, phase and claim. An unknown value is null.
    Backups(backups::Backups),
    /// Restore a backup or a past moment: into a new ensemble, in place, or only one subtree
    ///
    /// With the operator, this creates a ZkEnsemble or a ZkRestore, and waits for it. Ctrl-C or a timeout stops only the
    /// waiting: the restore continues.
    ///
    /// On machines or in Docker, this fills the empty data directory of a single server, or restores a subtree through a
    /// running server. A restore in place is refused there.
    Restore(Box<restore::Restore>),
    /// Delete old backups in a bucket, on a PVC or in a directory, by their age and count
    ///
    /// A backup stays if either rule keeps it. The newest backup of each ensemble always stays.
    Prune(prune::Prune),
    /// Make another member the leader. Clients stay connected
    ///
    /// On machines or in Docker, --data-dir or --config must name the leader.
    MoveLeader(leader::Move),
    /// Balance the load: close connections on the busiest members, a few at a time
    ///
    /// Each of these clients tells its application Disconnected, connects to a member of its own choice, and keeps its
    /// session. Sessions that own ephemeral nodes are left out, because they may hold a lock or a leadership.
    ///
    /// An application that leads through Curator gives up its leadership when it is disconnected. For this reason, clients
    /// are never balanced automatically.
    ///
    /// The command stops when no member has more than a tenth above the mean. It gives up if clients keep returning to the
    /// same member.
    Balance(balance::Balance),
    /// Restart the members one by one, the leader last. Clients keep their sessions
    ///
    /// On machines or in Docker, this restarts the servers that --data-dir names. It does so only if the other servers in
    /// --hosts form a majority. A server that follows ZooKeeper needs no --hosts.
    Restart(Change),
    /// Stop the operator from changing the ensemble. The members continue to serve
    ///
    /// This sets spec.suspend. If Helm, Argo CD or Flux manages the ZkEnsemble, set the field in that tool instead.
    Suspend(Change),
    /// Stop all members and keep their volumes. No client is served until you resume
    ///
    /// This sets spec.hibernate. If Helm, Argo CD or Flux manages the ZkEnsemble, set the field in that tool instead.
    Hibernate(Change),
    /// Undo suspend and hibernate
    Resume(Change),
    /// Recover from a lost majority, or show which data a recovery would keep and how to start it
    ///
    /// With the operator, this prints the ZkRecovery to apply. With Helm only, it can do the recovery itself. On machines
    /// or in Docker, it shows which data this server has.
    Recover(recover::Recover),
    /// Compare all nodes, ACLs and sessions with a second copy from the followed ZooKeeper
    ///
    /// The exit code is 7 if they differ.
    Compare(take_over::compare::Compare),
    /// Stop the followed ZooKeeper, add the end of its log, and serve its clients
    ///
    /// If a step fails, the take-over is aborted, and ZooKeeper is started again. If this command is interrupted, run it
    /// again: until then, it is possible that neither ensemble serves.
    TakeOver(take_over::TakeOver),
    /// Give the data back to the ZooKeeper that the ensemble has replaced in place
    ///
    /// All members stop serving permanently. Afterwards, roll the release back or start ZooKeeper. You can repeat this
    /// command after an interruption.
    HandBack(hand_back::HandBack),
    /// Print the completion script for a shell, for example: source <(zke completion bash)
    Completion { shell: clap_complete::Shell },
}

#[cfg(test)]
mod advice;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_of_zookeepers_shell_leads_to_its_counterpart() {
        let error = CommandLine::command().try_get_matches_from(["zke", "getAcl", "/"]).unwrap_err();
        assert!(with_counterpart(error).to_string().contains("'zke acl get'"));
    }

    #[test]
    fn the_arguments_are_consistent() {
        CommandLine::command().debug_assert();
    }
}
