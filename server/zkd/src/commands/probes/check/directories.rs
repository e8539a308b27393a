//! Finds what would end a start in an existing `dataDir` and its `dataLogDir`. Changes and locks nothing.
//!
//! All findings are warnings, because a configuration is often checked before its directories are prepared.

use std::io;

use anyhow::Error;
use zke_storage::disk::links;

use super::{as_server, is_own};
use crate::commands::disk::target_directory::is_same;
use zkd::config::{Config, Ensemble, Report, read_myid};
use zkd::existing_data::{old_data, swap};
use zkd::files::writable::expect_writable;

pub(super) fn check(config: &Config, report: &mut Report) {
    if !config.data_dir.exists() {
        return;
    }
    let found = as_server(config, || as_owner(config))
        .unwrap_or_else(|| if is_own(&config.data_dir) { as_owner(config) } else { as_other_user(config) });
    found.iter().for_each(|problem| report.warn(problem));
}

fn as_owner(config: &Config) -> Vec<String> {
    let writable = expect_writable(&config.data_dir).and_then(|()| expect_writable(&config.log_dir));
    let errors = writable.map_or_else(|error| vec![error], |()| refusals(config));
    errors.iter().map(|error| format!("{error:#}")).collect()
}

fn as_other_user(config: &Config) -> Vec<String> {
    let describe = |error: &Error| match error.root_cause().downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::PermissionDenied) => {
            "you may not read the server's directories. Repeat the check with sudo".to_owned()
        }
        _ => format!("{error:#}"),
    };
    let mut found: Vec<_> = refusals(config).iter().map(describe).collect();
    found.dedup();
    found
}

/// Runs the checks that a start makes before it reads its data.
fn refusals(config: &Config) -> Vec<Error> {
    let (data, log) = (&config.data_dir, &config.log_dir);
    if let Err(error) = [data, log].iter().try_for_each(|dir| links::check(&dir.join(old_data::FOLDER))) {
        return vec![Error::from(error).context("cannot check the server's directories")];
    }
    let mut errors = Vec::new();
    if matches!(config.ensemble, Ensemble::ZooCfg { .. }) {
        errors.extend(read_myid(data).err().map(Error::from));
    }
    errors.extend(match config.replaces_zookeeper {
        true => swap::expect_permissions(config).err(),
        false => old_data::refuse(data, log).err().map(Error::from),
    });
    if !is_same(data, log) {
        errors.extend(old_data::refuse_second_log(data).err().map(Error::from));
    }
    errors
}
