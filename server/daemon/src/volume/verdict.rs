//! Decides what a volume is, and whether a server may start on it. Pure.
//!
//! Callers match on [`State`] and [`Data`] without a wildcard, so the compiler asks each of them about a new state.

use zke_consensus::{DataOwner, SwapError};
use zke_storage::{DiskState, Identity, StorageError};

use super::refusal::Refusal;
use super::survey::{Found, Survey, Volume, ZooKeeperFile};
use crate::config::{Config, Ensemble};

/// Who has the newest data of a volume, and what the files of zkd on it contain.
#[derive(Debug)]
pub enum State {
    /// Nothing on the volume is newer than the files of zkd.
    Own(Data),
    /// A swap has found files of ZooKeeper, and no ensemble of zkd has them yet.
    Swapping,
    /// A hand-back to ZooKeeper has begun or finished.
    HandingBack(Data),
    /// ZooKeeper has written after zkd took its data.
    Overtaken(Data),
    /// The data has moved to the operator.
    Sealed(Data),
    /// The record of a swap cannot be read, for this reason.
    Unknown(Data, String),
}

/// What the files of zkd contain.
#[derive(Debug)]
pub enum Data {
    Blank,
    /// The data of an ensemble, as far as this member has received it.
    Member(Identity),
    /// A history that conflicts with that of the ensemble's leader.
    Isolated(Identity),
    /// The data of a member up to its removal.
    Retired(Identity),
    /// A state that differs from the majority's.
    Diverged(Identity),
    /// A restore that the next start finishes.
    Restoring,
    /// A member's data, with which the next start begins a new ensemble after a lost majority.
    Recovering(Identity),
    /// Like `Recovering`, for a standalone server that becomes an ensemble, or the reverse.
    Converting(Identity),
    Unreadable(StorageError),
}

impl Volume {
    pub fn state(&self) -> State {
        let data = match self.identity.clone() {
            Err(error) => return State::Own(Data::Unreadable(error)),
            Ok(None) => Data::Blank,
            Ok(Some(identity)) => match identity.state {
                DiskState::Blank => Data::Blank,
                DiskState::Joining | DiskState::Member if self.has_conflict => Data::Isolated(identity),
                DiskState::Joining | DiskState::Member => Data::Member(identity),
                DiskState::Retired | DiskState::Renewing => Data::Retired(identity),
                DiskState::Diverged => Data::Diverged(identity),
                DiskState::Restoring => Data::Restoring,
                DiskState::Recovering => Data::Recovering(identity),
                DiskState::Converting => Data::Converting(identity),
            },
        };
        match &self.swap {
            _ if self.is_sealed => State::Sealed(data),
            None => State::Own(data),
            Some(Err(why)) => State::Unknown(data, why.clone()),
            Some(Ok(resumed)) => match resumed.owner() {
                DataOwner::Zkd => State::Own(data),
                DataOwner::Swapping => State::Swapping,
                DataOwner::HandingBack => State::HandingBack(data),
                DataOwner::Overtaken => State::Overtaken(data),
            },
        }
    }
}

/// Returns the state in which a server with this configuration starts.
pub(super) fn of_start(survey: &Survey, config: &Config) -> Result<State, Refusal> {
    let found = survey.found.as_ref().map_err(Refusal::clone)?;
    if let Some(dir) = found.missing_dir.clone().filter(|_| !config.creates_directories) {
        return Err(Refusal::MissingDirectory { dir });
    }
    refuse_other_data(found, config)?;
    let swap = |why: String| Err(Refusal::Swap { dir: survey.zookeeper_dir.clone(), why });
    let state = survey.volume.state();
    match &state {
        State::Sealed(_) => return Err(Refusal::Sealed { data_dir: config.data_dir.clone() }),
        State::Own(Data::Blank) if config.has_moved => return Err(Refusal::Moved),
        // A member with data has served without its groups already.
        State::Own(Data::Blank) | State::Swapping if config.drops_weights => {
            return Err(Refusal::Weights);
        }
        State::Own(Data::Blank)
            if found.log.is_none() && gets_no_data(config) && !may_found(found, config) =>
        {
            return Err(Refusal::NotInitialized { data_dir: config.data_dir.clone() });
        }
        State::Own(Data::Blank)
            if found.log.is_none() && survey.lacks_zookeeper && needs_zookeeper(config) =>
        {
            return Err(Refusal::NothingToReplace { dir: survey.zookeeper_dir.clone() });
        }
        State::Own(data) => expect_whole(data, &survey.volume, found, config)?,
        // A followed ZooKeeper is meant to run.
        _ if config.follow.is_some() => {}
        State::Unknown(_, why) => return swap(why.clone()),
        State::Overtaken(_) => return swap(SwapError::Overtaken.to_string()),
        State::Swapping | State::HandingBack(_) if config.replaces_zookeeper => {}
        State::Swapping | State::HandingBack(_) => return swap(SwapError::NeedsSetting.to_string()),
    }
    let obstacle = survey.volume.swap.iter().flatten().find_map(|resumed| resumed.obstacle());
    obstacle.filter(|_| config.replaces_zookeeper).map_or(Ok(state), swap)
}

/// Whether a blank server may begin with an empty tree.
pub(super) fn may_found(found: &Found, config: &Config) -> bool {
    config.creates_tree || !found.permits.is_empty()
}

/// Whether only ZooKeeper's files on this volume can fill a blank disk. A new release of the chart begins empty instead.
fn needs_zookeeper(config: &Config) -> bool {
    config.ensemble == Ensemble::Standalone && config.replaces_zookeeper && !config.is_in_chart
}

/// Whether neither another server nor a swap can fill a blank disk.
fn gets_no_data(config: &Config) -> bool {
    config.ensemble == Ensemble::Standalone && !config.replaces_zookeeper
}

/// Refuses to begin empty beside other data, which would look like the loss of all of it.
fn refuse_other_data(found: &Found, config: &Config) -> Result<(), Refusal> {
    Err(match found {
        Found { other_deployment: Some(dir), .. } if config.is_in_chart => {
            Refusal::OfOperator { dir: dir.clone() }
        }
        Found { other_deployment: Some(dir), .. } => Refusal::OfChart { dir: dir.clone() },
        Found { snapshot: Some(_), log: Some(file), .. } => Refusal::NoIdentity { file: file.clone() },
        Found { snapshot: Some(file), .. } => Refusal::Unfinished { file: file.clone() },
        Found { zookeeper: Some(ZooKeeperFile { file, .. }), .. } if config.is_in_chart => {
            Refusal::ZooKeeperInChart { file: file.clone() }
        }
        Found { zookeeper: Some(ZooKeeperFile { file, source_dirs }), .. } => {
            Refusal::ZooKeeper { file: file.clone(), source_dirs: source_dirs.clone() }
        }
        // That log would become outdated, and a start without `dataLogDir` would use it without the later writes.
        Found { second_log: Some(file), .. } => Refusal::SecondLog { file: file.clone() },
        Found { other_deployment: None, snapshot: None, zookeeper: None, second_log: None, .. } => {
            return Ok(());
        }
    })
}

/// Refuses files of zkd that are damaged or incomplete. A member of the operator starts, and reports its damage.
fn expect_whole(data: &Data, volume: &Volume, found: &Found, config: &Config) -> Result<(), Refusal> {
    let missing = |file: &str| Err(StorageError::Missing { file: file.to_owned() });
    let flaw = match data {
        Data::Unreadable(error) => Err(error.clone()),
        Data::Diverged(identity) => identity.expect_agreement(),
        Data::Blank if matches!(volume.identity, Ok(None)) && found.log.is_some() => missing("identity"),
        Data::Member(_) | Data::Isolated(_) if found.log.is_none() => missing("log-*"),
        Data::Blank
        | Data::Member(_)
        | Data::Isolated(_)
        | Data::Retired(_)
        | Data::Restoring
        | Data::Recovering(_)
        | Data::Converting(_) => Ok(()),
    };
    match flaw {
        Err(error) if error.damage().is_some() && matches!(config.ensemble, Ensemble::Managed(_)) => Ok(()),
        flaw => flaw.map_err(|error| of_flaw(error, config)),
    }
}

/// Returns the refusal for a flaw in the files of zkd, also one that only their contents show.
pub(crate) fn of_flaw(source: StorageError, config: &Config) -> Refusal {
    match source {
        StorageError::Missing { .. } | StorageError::Foreign { .. } => {
            Refusal::LostFiles { data_dir: config.data_dir.clone(), log_dir: config.log_dir.clone(), source }
        }
        _ => Refusal::Storage(source),
    }
}
