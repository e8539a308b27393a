//! The volumes of one member of the chart, as the Jobs of a move to the operator read and seal them.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use zke_admin::insight::{InsightQuery, Summary};
use zke_admin::v1::InspectRequest;
use zke_consensus::volume_bytes_min;
use zke_report::MemberData;
use zke_storage::{Identity, ReadOnlyDisk, StorageError};
use zke_tree::{MemberId, State};

use crate::commands::ReportTo;
use crate::commands::backups::verify::expect_memory;
use crate::commands::member::{STATUS_DEADLINE, open_socket, runtime, status, within};
use crate::commands::report::{Failure, Outcome, Reason, Report, storage};
use zkd::config::ADMIN_SOCKET;
use zkd::volume::prepare::seal;
use zkd::volume::replay::{InspectError, checked_end, replayed};
use zkd::volume::survey::{CHART_FOLDER, Volume};
use zkd::volume::verdict::{self, Data};

/// The log of such a member can seem to be the newest, although it lacks the writes of the ensemble that serves.
const CONFLICT: &str = "the history of this member conflicts with that of the others: save its writes and replace its \
    disk as docs/tasks/lost-writes.md says, and then move";

/// The longest time for which a pod keeps a volume on its node. Without the operator, nothing else would end that pod when
/// the member moves to another node.
const HOLD: Duration = Duration::from_mins(10);

/// The directories of a member, from the argument `VOLUME[,LOGVOLUME]`.
#[derive(Debug, Clone)]
pub struct ChartMember {
    data_dir: PathBuf,
    log_dir: PathBuf,
}

#[derive(Debug, Clone, Args)]
pub struct Seal {
    /// The volume with the data of a stopped member of the Helm chart
    #[arg(long, value_name = "VOLUME")]
    chart: PathBuf,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Seal {
    pub(crate) fn run(&self) -> Outcome<Report> {
        expect_volume(&self.chart)?;
        seal(&self.chart, rand::random::<u64>().max(1)).map_err(|error| storage(&error))?;
        Ok(Report::succeeded(format!("no member of the chart starts on {} any more", self.chart.display())))
    }
}

#[derive(Debug, Clone, Args)]
pub struct Hold {
    /// The volumes of a member of the Helm chart
    #[arg(long, value_name = "VOLUME[,LOGVOLUME]")]
    chart: ChartMember,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Hold {
    pub(crate) fn run(&self) -> Report {
        std::thread::sleep(HOLD);
        Report::succeeded(format!("{} is no longer held", self.chart.data_dir.display()))
    }
}

impl FromStr for ChartMember {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        let (data, log) = text.split_once(',').unwrap_or((text, text));
        Ok(Self { data_dir: Path::new(data).join(CHART_FOLDER), log_dir: Path::new(log).join(CHART_FOLDER) })
    }
}

impl ChartMember {
    /// Reports the end of the log and its voters. A member that runs is asked, if `may_run` allows that. Only then is the
    /// size of the tree known, and compared with `memory_limit`.
    pub(crate) fn verify(&self, may_run: bool, memory_limit: Option<u64>) -> Outcome<Report> {
        let Some(identity) = self.identity()? else {
            return Ok(Report::succeeded("it has no data of a member".to_owned()));
        };
        let (disk, log_disk) = match self.open() {
            Err(StorageError::InUse { .. }) if may_run => return runtime()?.block_on(self.ask(memory_limit)),
            opened => opened.map_err(|error| storage(&error))?,
        };
        let end = checked_end(&disk, &log_disk, &identity).map_err(unusable)?;
        let member_data = end.map(|end| MemberData {
            ensemble_id: identity.ensemble.unwrap_or_default().to_string(),
            term: end.last.term,
            index: end.last.index,
            member_id: identity.member.to_string(),
            voter_sets: end
                .voter_sets
                .iter()
                .map(|set| set.iter().map(MemberId::to_string).collect())
                .collect(),
            ..MemberData::default()
        });
        Ok(Report { member_data, ..Report::succeeded("its data is intact".to_owned()) })
    }

    /// Builds the state of the stopped member, with all entries of its log.
    pub(crate) fn state(&self) -> Outcome<State> {
        let missing =
            || Failure::new(Reason::NotFound, format!("{} has no data of a member", self.data_dir.display()));
        let identity = self.identity()?.ok_or_else(missing)?;
        let (disk, log_disk) = self.open().map_err(|error| storage(&error))?;
        replayed(&disk, &log_disk, &identity).map_err(unusable)
    }

    fn open(&self) -> Result<(ReadOnlyDisk, ReadOnlyDisk), StorageError> {
        Ok((ReadOnlyDisk::open(&self.data_dir)?, ReadOnlyDisk::open(&self.log_dir)?))
    }

    /// Returns `None` for a volume that belongs to no ensemble. Fails if other data may be newer.
    fn identity(&self) -> Outcome<Option<Identity>> {
        self.data_dir.parent().into_iter().try_for_each(expect_volume)?;
        if matches!(self.data_dir.try_exists(), Ok(false)) {
            return Ok(None);
        }
        let disk = ReadOnlyDisk::beside_server(&self.data_dir).map_err(|error| storage(&error))?;
        let refuse = |why: &str| Err(Failure::new(Reason::InvalidRequest, why));
        let data = match Volume::of(&self.data_dir, &disk).state() {
            verdict::State::Own(data) | verdict::State::Sealed(data) => data,
            verdict::State::Swapping => {
                return refuse(
                    "the swap has not finished on this volume: wait until zke status shows that all members serve",
                );
            }
            verdict::State::HandingBack(_) | verdict::State::Overtaken(_) => {
                return refuse(
                    "this volume was handed back to ZooKeeper, or ZooKeeper has run on it again: start \
                     ZooKeeper, swap again to zkd, and then move to the operator",
                );
            }
            verdict::State::Unknown(_, why) => return Err(Failure::new(Reason::IoFailed, why)),
        };
        match data {
            Data::Member(identity) => Ok(Some(identity)),
            Data::Blank | Data::Retired(_) | Data::Diverged(_) => Ok(None),
            Data::Isolated(_) => refuse(CONFLICT),
            Data::Restoring | Data::Recovering(_) | Data::Converting(_) => refuse(
                "a restore or a recovery has not finished on this volume: start the members of the chart, and then move",
            ),
            Data::Unreadable(error) => Err(storage(&error)),
        }
    }

    async fn ask(&self, memory_limit: Option<u64>) -> Outcome<Report> {
        let mut member = open_socket(&self.data_dir.join(ADMIN_SOCKET)).await?;
        let status = status(&mut member).await?;
        if status.history_conflict {
            return Err(Failure::new(Reason::InvalidRequest, CONFLICT));
        }
        let question = InspectRequest { question: InsightQuery::Summary.word().to_owned() };
        let answer =
            within(STATUS_DEADLINE, "its summary", member.inspect(question)).await?.into_inner().answer;
        let summary: Summary = serde_json::from_str(&answer).unwrap_or_default();
        let Some((tree_bytes, memory_bytes)) = summary.tree_bytes.zip(summary.tree_memory_bytes) else {
            let message = format!(
                "the member runs zkd {}, which does not report the size of its tree: update it to 0.6.0 or later",
                status.version
            );
            return Err(Failure::new(Reason::MemberRefused, message));
        };
        expect_memory(&"the running member", memory_bytes, memory_limit)?;
        let ids = |ids: &[u64]| ids.iter().map(|id| MemberId(*id).to_string()).collect();
        let member_data = MemberData {
            term: status.last_log_term,
            index: status.last_log_index,
            member_id: MemberId(status.member_id).to_string(),
            voter_sets: status.voter_sets.iter().map(|set| ids(&set.member_ids)).collect(),
            ensemble_id: status.ensemble_id,
            ..MemberData::default()
        };
        Ok(Report {
            member_data: Some(member_data),
            memory_bytes: Some(memory_bytes),
            shortest_session_ms: summary.shortest_session_ms,
            volume_bytes_min: Some(volume_bytes_min(tree_bytes)),
            ..Report::succeeded("its member runs".to_owned())
        })
    }
}

/// A misspelt path must not count as a volume without data.
fn expect_volume(volume: &Path) -> Outcome<()> {
    volume
        .read_dir()
        .map(drop)
        .map_err(|error| Failure::io(format_args!("read {}", volume.display()), &error))
}

fn unusable(flaw: InspectError) -> Box<Failure> {
    match flaw {
        InspectError::Storage(error) => storage(&error),
        flaw => Failure::new(Reason::Corrupt, flaw.to_string()),
    }
}
