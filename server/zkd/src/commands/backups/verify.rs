//! `zkd verify`: checks whether an archive can be restored, or the files of ZooKeeper can be imported. It writes nothing.

use std::fmt::Display;
use std::io::{self, Read as _, Write as _};
use std::path::PathBuf;
use std::time::Instant;

use clap::Args;
use serde_json::Value;
use zke_backups::{Archive, Location};
use zke_consensus::{load_archive, memory_holds, memory_limit_for, volume_bytes_min};
use zke_report::{Loaded, Protection};
use zke_tree::{RestoredSize, State};
use zke_wire::Zxid;

use super::archive_file::Input;
use super::replay;
use crate::commands::ReportTo;
use crate::commands::disk::chart_member::ChartMember;
use crate::commands::report::{Failure, Outcome, Reason, Report};
use crate::commands::zookeeper::{import, import_source};

#[derive(Debug, Clone, Args)]
pub struct Verify {
    /// The archive: a file, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH
    #[arg(required_unless_present_any = ["zookeeper", "chart"], group = "tree")]
    file: Option<Location>,
    /// Also load the tree as a restore does, and check its digest. This needs as much memory as a server
    #[arg(long, env = "ZKD_VERIFY_LOAD")]
    load: bool,
    /// Fail if a server with this memory limit could not run with the tree. Without --load, its memory is estimated
    #[arg(long, value_name = "BYTES", env = "ZKD_VERIFY_MEMORY_LIMIT", requires = "tree")]
    memory_limit: Option<u64>,
    /// Also replay the archived log from the previous backup to its end, and check its digests. This needs as much
    /// memory as a server
    #[arg(long, env = "ZKD_VERIFY_REPLAY", requires = "file")]
    replay: bool,
    /// Print the spec of the ZkEnsemble, if the archive has recorded it
    #[arg(long, requires = "file")]
    print_spec: bool,
    /// Check whether zkd import accepts these directories: the dataDir of a stopped ZooKeeper server, and its dataLogDir if it has one.
    /// Or the file that ZooKeeper's /commands/snapshot wrote
    #[arg(long, value_name = "DIR[,LOGDIR]", conflicts_with = "file", group = "zookeeper")]
    from: Option<import_source::Source>,
    /// Like --from, for the directories in this configuration of ZooKeeper
    #[arg(long, value_name = "FILE", conflicts_with = "file", group = "zookeeper")]
    config: Option<PathBuf>,
    /// Accept damaged files, if their newest intact state ends with this transaction
    #[arg(long, value_name = "ZXID", require_equals = true, requires = "zookeeper", value_parser = import::parse_zxid)]
    accept_loss: Option<Zxid>,
    /// Check the volumes of a member of the Helm chart, for its move to the operator
    #[arg(
        long,
        value_name = "VOLUME[,LOGVOLUME]",
        conflicts_with = "zookeeper",
        group = "tree",
        hide = true
    )]
    chart: Option<ChartMember>,
    /// With --chart: ask the member if it runs, instead of failing
    #[arg(long, requires = "chart", hide = true)]
    may_run: bool,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Verify {
    pub(crate) fn run(&self) -> Outcome<Report> {
        if let Some(member) = &self.chart {
            return member.verify(self.may_run, self.memory_limit);
        }
        let configured = self.config.as_deref().map(import_source::Source::of_config).transpose()?;
        match (&self.file, self.from.as_ref().or(configured.as_ref())) {
            (Some(file), _) if self.replay => {
                replay::verify(file, &self.input.store.load()?, self.verify(file)?)
            }
            (Some(file), _) => self.verify(file),
            (None, Some(from)) => import::verify(from, self.accept_loss),
            (None, None) => {
                Err(Failure::new(Reason::InvalidRequest, "name an archive, or a directory with --from"))
            }
        }
    }

    fn verify(&self, file: &Location) -> Outcome<Report> {
        let begun = Instant::now();
        let ((tree_bytes, memory_bytes, nodes), verified) = self.input.read(file, |archive| {
            if self.load {
                load(archive)
                    .map(|state| (state.snapshot_bytes(), state.memory_bytes(), Some(state.node_count())))
            } else {
                measure(archive).map(|(tree_bytes, memory_bytes)| (tree_bytes, memory_bytes, None))
            }
        })?;
        expect_memory(file, memory_bytes, self.memory_limit)?;
        let duration = begun.elapsed();
        if let Some(spec) = verified.header.spec.as_ref().filter(|_| self.print_spec) {
            writeln!(io::stdout(), "{}", spec.replace('\n', " ").trim())
                .map_err(|error| Failure::io("print the spec", &error))?;
        }
        let mut message = format!(
            "{file} is complete and correct: {} bytes, last zxid {}",
            verified.size_bytes, verified.header.zxid
        );
        message
            .extend(nodes.map(|nodes| format!("; loaded {nodes} nodes in {:.1} s", duration.as_secs_f64())));
        let record = verified.header.spec.as_deref().and_then(|text| text.parse::<Value>().ok());
        Ok(Report {
            artifact: Some((&verified).into()),
            protection: record.map(|record| Protection::of(&record["spec"])),
            volume_bytes_min: Some(volume_bytes_min(tree_bytes)),
            memory_bytes: Some(memory_bytes),
            loaded: nodes.map(|nodes| Loaded { nodes: nodes as u64, seconds: duration.as_secs_f64() }),
            ..Report::succeeded(message)
        })
    }
}

/// Fails if a member with this memory limit could not run with a tree.
pub(crate) fn expect_memory(source: &dyn Display, memory_bytes: u64, limit: Option<u64>) -> Outcome<()> {
    if let Some(limit_bytes) = limit.filter(|limit| !memory_holds(*limit, memory_bytes)) {
        let message = format!(
            "the tree of {source} takes {} MiB, and does not fit a member with {} MiB: raise the memory limit of the members to {}Mi or more",
            memory_bytes >> 20,
            limit_bytes >> 20,
            memory_limit_for(memory_bytes).div_ceil(1 << 20)
        );
        return Err(Failure::new(Reason::MemoryTooSmall, message));
    }
    Ok(())
}

/// Builds the state with which a restored ensemble begins.
fn load(archive: &mut Archive) -> io::Result<State> {
    let mut state = load_archive(&archive.header().clone(), archive)?;
    state.begin_new_ensemble(0).map_err(io::Error::other)?;
    Ok(state)
}

/// Returns the size and the memory of the restored state, without building it.
fn measure(archive: &mut Archive) -> io::Result<(u64, u64)> {
    let mut size = RestoredSize::default();
    let mut buffer = vec![0; 64 << 10];
    loop {
        match archive.read(&mut buffer)? {
            0 => {
                let memory_bytes = size.memory_bytes();
                return Ok((size.finish().map_err(io::Error::other)?, memory_bytes));
            }
            len => size.feed(&buffer[..len]).map_err(io::Error::other)?,
        }
    }
}
