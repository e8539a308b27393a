//! Finds what would end a start in the `dataDir`, the `dataLogDir` and beside them. Changes and locks nothing.
//!
//! All findings are warnings, because a configuration is often checked before its directories are prepared.

use std::io;
use std::sync::Arc;

use anyhow::{Error, Result};
use zke_consensus::NotServing;
use zke_storage::disk::links;
use zke_zookeeper_files::FOLDER;

use super::{as_server, is_own};
use zkd::config::{Config, Ensemble, Report, read_myid_or};
use zkd::volume::prepare::{judge, judge_for_any_user};
use zkd::volume::verdict::{Data, State};

pub(super) fn check(config: &Config, report: &mut Report) {
    let default_id = report.default_id.as_deref();
    let as_owner = || findings(config, default_id, judge).iter().map(|error| format!("{error:#}")).collect();
    // Without a `dataDir`, the server's user is unknown.
    let found =
        config.data_dir.exists().then(|| as_server(config, as_owner)).flatten().unwrap_or_else(|| {
            if is_own(&config.data_dir) { as_owner() } else { as_other_user(config, default_id) }
        });
    found.iter().for_each(|problem| report.warn(problem));
}

fn as_other_user(config: &Config, default_id: Option<&str>) -> Vec<String> {
    let describe = |error: &Error| {
        let cause = error.root_cause();
        let cause = cause.downcast_ref::<Arc<io::Error>>().map(Arc::as_ref).or_else(|| cause.downcast_ref());
        match cause.map(io::Error::kind) {
            Some(io::ErrorKind::PermissionDenied) => {
                "you may not read the server's directories. Repeat the check with sudo".to_owned()
            }
            _ => format!("{error:#}"),
        }
    };
    // A swap depends on the permissions of ZooKeeper's files, so the report says if they could not be checked.
    let is_swap = config.replaces_zookeeper && config.data_dir.exists();
    let verdict = |config: &Config| if is_swap { judge(config) } else { Ok(judge_for_any_user(config)?) };
    let mut found: Vec<_> = findings(config, default_id, verdict).iter().map(describe).collect();
    found.dedup();
    found
}

/// Returns why a server would not start, or would serve no clients.
fn findings(
    config: &Config,
    default_id: Option<&str>,
    verdict: impl Fn(&Config) -> Result<State>,
) -> Vec<Error> {
    let (data, log) = (&config.data_dir, &config.log_dir);
    if let Err(error) = [data, log].iter().try_for_each(|dir| links::check(&dir.join(FOLDER))) {
        return vec![Error::from(error).context("cannot check the server's directories")];
    }
    let mut errors = Vec::from_iter(match verdict(config) {
        Ok(State::Own(Data::Isolated(_))) => Some(Error::msg(NotServing::HistoryConflict.to_string())),
        verdict => verdict.err(),
    });
    if matches!(config.ensemble, Ensemble::ZooCfg { .. }) && data.exists() {
        errors.extend(read_myid_or(data, default_id).err().map(Error::from));
    }
    errors
}
