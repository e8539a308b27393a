//! `zkd import`: a new ensemble with the data and the sessions of Apache ZooKeeper, from the files of its servers.
//!
//! The files of one server may lack writes that were acknowledged to clients. In any majority of the servers, the most
//! advanced server has all of them. The files are read and never changed.

use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::Args;
use zke_consensus::{OldPosition, OldSessions, Restoration, Swap, import_offline};
use zke_report::ZooKeeper;
use zke_storage::disk::replace_file;
use zke_storage::{ArchiveHeader, ArchiveWriter, LogId};
use zke_tree::{EnsembleId, MemberId, State};
use zke_wire::Zxid;
use zke_zookeeper_files::{Directory, Position, Progress, Restored, read_myid};

use super::import_source::{Files, Source};
use super::majority::{OldEnsemble, shortfall};
use crate::commands::ReportTo;
use crate::commands::backups::restore::because;
use crate::commands::blank_member::{ArchiveParams, BlankMember, Chunks};
use crate::commands::disk::chart_member::ChartMember;
use crate::commands::disk::directories::{Directories, member_name};
use crate::commands::disk::target_directory::is_same;
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::config::LOG_SEGMENT_BYTES;
use zkd::membership::random_ensemble_id;
use zkd::zookeeper::import::{Converted, convert, servers};

/// Bytes that are encoded before they are sent.
const STEP_BYTES: usize = 256 << 10;

#[derive(Debug, Clone, Args)]
pub struct Import {
    /// The dataDir of a stopped ZooKeeper server, and its dataLogDir if it has one. Repeat --from for a majority of the
    /// servers: the newest data is used. Or the file that ZooKeeper's /commands/snapshot wrote
    #[arg(long, value_name = "DIR[,LOGDIR]", required_unless_present = "chart")]
    from: Vec<Source>,
    /// Instead of --from: the volumes of a stopped member of the Helm chart, for its move to the operator
    #[arg(
        long,
        value_name = "VOLUME[,LOGVOLUME]",
        conflicts_with = "from",
        requires = "ensemble_id",
        hide = true
    )]
    chart: Option<ChartMember>,
    /// Write the data directory of a new server to this empty directory
    #[arg(
        long,
        value_name = "DIR",
        required_unless_present_any = ["ensemble_id", "config"],
        conflicts_with_all = ["member", "socket", "config", "ensemble_id"]
    )]
    data_dir: Option<PathBuf>,
    /// Write the new server's log to this empty directory, if its configuration has a dataLogDir
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with = "config")]
    log_dir: Option<PathBuf>,
    /// The number of the new server in a zoo.cfg with server.N lines. The other servers start with empty directories and
    /// receive the data from it. With --config, the default is the file myid. Otherwise the server runs alone
    #[arg(long, value_name = "N", conflicts_with = "ensemble_id")]
    myid: Option<u64>,
    /// If files are damaged, use their newest intact state, without later changes. With a ZXID: only if that state ends
    /// with this transaction
    #[arg(long, value_name = "ZXID", require_equals = true, value_parser = parse_zxid)]
    accept_loss: Option<Option<Zxid>>,
    /// The number of ZooKeeper's voters, if its files do not list them, as with ZooKeeper 3.4
    #[arg(long, value_name = "N", conflicts_with = "ensemble_id")]
    voters: Option<NonZeroUsize>,
    /// Import the directories of less than a majority of the voters, although they may lack acknowledged writes
    #[arg(long, conflicts_with = "ensemble_id")]
    accept_missing_writes: bool,
    #[command(flatten)]
    member: BlankMember,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

/// Reads everything as an import does, and writes nothing. Changes after `accept_loss` may be missing.
pub(crate) fn verify(from: &Source, accept_loss: Option<Zxid>) -> Outcome<Report> {
    let directory = from.open()?;
    let accepted_epoch = directory.accepted_epoch();
    let (mut state, summary) = read(&directory, OnLoss::of(accept_loss.map(Some)))?;
    let begun = state.begin_with_sessions(u64::try_from(accepted_epoch).unwrap_or_default());
    begun.map_err(|error| Failure::new(Reason::InvalidRequest, error.to_string()))?;
    let message = format!("{summary} of {} can be imported", directory.path().display());
    let zookeeper = ZooKeeper {
        epoch: summary.position.epoch,
        zxid: Zxid(summary.position.zxid).to_string(),
        accepted_epoch,
        is_replaced: from.is_replaced(&directory),
    };
    Ok(Report { zookeeper: Some(zookeeper), ..Report::succeeded(message) })
}

/// Reads a zxid as messages show it, for example 0x500000010.
pub(crate) fn parse_zxid(text: &str) -> Result<Zxid, String> {
    let digits = text.strip_prefix("0x").filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let zxid = digits.and_then(|digits| i64::from_str_radix(digits, 16).ok());
    zxid.map(Zxid).ok_or_else(|| "a zxid looks like 0x500000010".to_owned())
}

impl Import {
    pub(crate) fn run(&self) -> Outcome<Report> {
        if let Some(member) = &self.chart {
            let state = member.state()?;
            let (nodes, sessions, zxid) = (state.node_count(), state.session_count(), state.last_zxid());
            let place = self.fill_member(state, self.member.epoch_above)?;
            return Ok(Report::succeeded(format!(
                "{nodes} nodes and {sessions} sessions up to zxid {zxid} {place}"
            )));
        }
        let sources: Vec<&Path> = self.from.iter().flat_map(Source::paths).collect();
        let named = || {
            Directories::named(
                self.member.door.config.as_deref(),
                self.data_dir.as_deref(),
                self.log_dir.as_deref(),
            )
        };
        let target = self.member.ensemble_id.is_none().then(named).transpose()?;
        target.iter().try_for_each(|target| target.expect_empty(&sources, &[]))?;
        let directories: Vec<Files> = self.from.iter().map(Source::open).collect::<Outcome<_>>()?;
        let newest = newest(&directories)?;
        let (state, summary) = read(newest, OnLoss::of(self.accept_loss))?;
        // The operator has counted the servers itself.
        if target.is_some() && !self.accept_missing_writes {
            self.expect_majority(&directories, &summary)?;
        }
        // Another server may have accepted a later epoch than the one with the newest data.
        let accepted = directories.iter().map(Files::accepted_epoch).max().unwrap_or_default();
        let epoch_above = u64::try_from(accepted).unwrap_or_default().max(self.member.epoch_above);
        let place = match &target {
            Some(target) => {
                // With an accepted loss, the log continues after the imported state.
                let end = self.accept_loss.and_then(|_| newest.position().ok()).unwrap_or(summary.position);
                self.fill_directory(target, state, epoch_above, end)?
            }
            None => self.fill_member(state, epoch_above)?,
        };
        Ok(Report::succeeded(format!("{summary} of {} {place}", newest.path().display())))
    }

    /// A single snapshot needs no consent: it is a backup, and does not stand for a server.
    fn expect_majority(&self, sources: &[Files], newest: &Summary) -> Outcome<()> {
        let mut directories: Vec<&Directory> = Vec::new();
        for source in sources {
            if let Files::Directory(directory) = source
                && directories.iter().all(|other| !is_same(other.folder(), directory.folder()))
            {
                directories.push(directory);
            }
        }
        // An export of zkd on which no ensemble has run is complete.
        if directories.iter().all(|directory| directory.has_voted().is_none()) {
            return Ok(());
        }
        let myid = |directory: &&Directory| read_myid(directory.folder().parent()?).ok()?;
        let ids: Vec<_> = directories.iter().map(myid).collect();
        let has_voted = directories.iter().any(|directory| directory.has_voted() == Some(true));
        let old = OldEnsemble { servers: newest.servers.clone(), has_voted };
        let Some(why) = shortfall(&old, &ids, self.voters.map(NonZeroUsize::get)) else { return Ok(()) };
        let zxid = Zxid(newest.position.zxid);
        Err(Failure::new(Reason::InvalidRequest, format!("cannot import the data up to zxid {zxid}: {why}")))
    }

    /// Writes the data directory. Returns a message that says where the data is, and what to do next.
    fn fill_directory(
        &self,
        target: &Directories,
        state: State,
        epoch_above: u64,
        end: Position,
    ) -> Outcome<String> {
        let asked = Restoration {
            ensemble: random_ensemble_id(),
            address: String::new(),
            epoch_above,
            sessions: OldSessions::Keep,
        };
        let myid = if self.myid.is_some() { self.myid } else { target.myid()? };
        let (disk, log_disk) = target.create()?;
        let fresh = rand::random::<u64>().max(1);
        import_offline(&disk, &log_disk, LOG_SEGMENT_BYTES, &member_name(myid), fresh, asked, state)
            .map_err(|error| because(&error))?;
        Swap::record_import(&disk, OldPosition { epoch: end.epoch, zxid: end.zxid })
            .map_err(|error| storage(&error))?;
        if let Some(myid) = self.myid {
            replace_file(&disk, "myid", myid.to_string().as_bytes()).map_err(|error| storage(&error))?;
        }
        Ok(format!("are in {}; {}", target.data.display(), target.start_advice(myid)))
    }

    fn fill_member(&self, state: State, epoch_above: u64) -> Outcome<String> {
        // The archive is generated while it is sent, so its SHA-256 is not known yet. It has internal checksums.
        let sent = ArchiveParams { sessions: OldSessions::Keep, epoch_above };
        let filled = self.member.fill(sent, move |out| write_archive(state, out))?;
        Ok(format!("are in the new ensemble: {filled}"))
    }
}

/// The policy for files that do not contain all data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OnLoss {
    Refuse,
    Accept,
    /// Accept the loss only if the newest intact state ends with this transaction.
    AcceptAfter(Zxid),
}

impl OnLoss {
    fn of(accepted: Option<Option<Zxid>>) -> Self {
        match accepted {
            None => Self::Refuse,
            Some(None) => Self::Accept,
            Some(Some(zxid)) => Self::AcceptAfter(zxid),
        }
    }
}

fn read(directory: &Files, on_loss: OnLoss) -> Outcome<(State, Summary)> {
    let mut line = Line::on_terminal();
    let restored = directory.restore(&mut |progress| line.show(&progress));
    line.end();
    let restored = restored?;
    expect_all(&restored, on_loss)?;
    if matches!(directory, Files::Snapshot(_)) {
        eprintln!("a snapshot lacks all later writes, and may lack some that were made while it was written");
    }
    if matches!(directory, Files::Directory(directory) if directory.is_fenced()) {
        eprintln!(
            "warning: zkd has replaced this ZooKeeper in place. If zkd has served, these files lack its writes"
        );
    }
    let Restored { tree, zxid, epoch, .. } = restored;
    let servers = servers(&tree);
    let converted = convert(tree, zxid, &mut |note| eprintln!("{note}"));
    let Converted { state, ended } = converted.map_err(|why| Failure::new(Reason::InvalidRequest, why))?;
    let sessions = state.session_count();
    // Count nodes as `srvr` does, so that users can compare.
    let position = Position { epoch, zxid };
    let summary = Summary { nodes: state.node_count(), sessions, ended, position, servers };
    Ok((state, summary))
}

fn expect_all(restored: &Restored, on_loss: OnLoss) -> Outcome<()> {
    for damage in &restored.passed_over {
        eprintln!(
            "used an older snapshot and the log after it, because a newer snapshot is damaged: {damage}"
        );
    }
    if let Some(damage) = &restored.short_log {
        eprintln!(
            "warning: later writes may be missing, unless this server had just received a snapshot from its leader: \
             {damage}"
        );
    }
    let Some(loss) = &restored.loss else { return Ok(()) };
    let intact = Zxid(restored.zxid);
    let finding = if loss.is_only_digest {
        format!(
            "No gap was found up to zxid {intact}, and ZooKeeper sometimes writes a wrong digest, so the data may be \
             complete"
        )
    } else if loss.known_zxid > restored.zxid {
        let known = Zxid(loss.known_zxid);
        format!(
            "The newest intact state ends with zxid {intact}, but there were transactions up to at least {known}"
        )
    } else {
        format!(
            "The newest intact state ends with zxid {intact}, but an unknown number of later transactions may be missing"
        )
    };
    let what = format!("{}. {finding}", loss.damage);
    if matches!(on_loss, OnLoss::Accept) || on_loss == OnLoss::AcceptAfter(intact) {
        eprintln!("{what}. This state is used, as --accept-loss allows");
        return Ok(());
    }
    let advice = format!(
        "If the ensemble had several servers, use a majority of them without this one. Otherwise, accept this state \
         with zkd import --accept-loss={intact}, or with acceptLossAfter in the spec of a ZkEnsemble"
    );
    Err(Failure::new(Reason::Corrupt, format!("{what}. {advice}")))
}

fn write_archive(mut state: State, out: &mut Chunks) -> io::Result<()> {
    let (index, term) = state.applied();
    let header = ArchiveHeader {
        // The data does not come from an ensemble of zkd.
        ensemble: EnsembleId::default(),
        member: MemberId::default(),
        last: LogId { term: term.0, index: index.0 },
        zxid: state.last_zxid(),
        created_ms: 0,
        server_version: env!("CARGO_PKG_VERSION").to_owned(),
        spec: None,
    };
    let mut archive = ArchiveWriter::create(out, &header)?;
    let mut snapshot = state.snapshot_begin();
    let mut content = Vec::new();
    loop {
        let is_complete = state.snapshot_next(&mut snapshot, &mut content, STEP_BYTES);
        archive.write_all(&content)?;
        content.clear();
        if is_complete {
            archive.finish()?;
            return Ok(());
        }
    }
}

/// Returns the directory whose server ZooKeeper's election would choose.
fn newest(directories: &[Files]) -> Outcome<&Files> {
    if let [only] = directories {
        return Ok(only);
    }
    let mut found = Vec::with_capacity(directories.len());
    for directory in directories {
        let position = directory.position()?;
        let (folder, zxid) = (directory.path().display(), Zxid(position.zxid));
        eprintln!("{folder} is at epoch {} and zxid {zxid}", position.epoch);
        found.push((position, directory));
    }
    let newest = found.into_iter().max_by_key(|(position, _)| *position);
    newest
        .map(|(_, directory)| directory)
        .ok_or_else(|| Failure::new(Reason::InvalidRequest, "name a directory"))
}

struct Summary {
    nodes: usize,
    sessions: usize,
    ended: usize,
    position: Position,
    /// The text of `/zookeeper/config`.
    servers: String,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { nodes, sessions, ended, position, .. } = *self;
        write!(f, "{nodes} nodes and {sessions} sessions up to zxid {}", Zxid(position.zxid))?;
        if ended > 0 {
            write!(f, " (without {ended} sessions whose ids are not valid in zkd)")?;
        }
        Ok(())
    }
}

/// A progress line for reading the files. It is shown only on a terminal.
struct Line {
    is_shown: bool,
}

impl Line {
    fn on_terminal() -> Line {
        Line { is_shown: io::stderr().is_terminal() }
    }

    fn show(&mut self, progress: &Progress<'_>) {
        if self.is_shown {
            let name = progress.file.file_name().unwrap_or_default().display();
            let [read, all] = [progress.read_bytes, progress.file_bytes].map(|bytes| bytes.div_ceil(1 << 20));
            // A failure to print the progress does not matter.
            let _ = write!(io::stderr(), "\r\x1b[Kreading {name}: {read} of {all} MiB");
        }
    }

    fn end(&self) {
        if self.is_shown {
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}
