//! The checks of a server's directories before anything is written to them. A start and `zkd check` share them.

use anyhow::Result;

use super::old_data::{self, OldData};
use super::{chart_volume, swap};
use crate::config::{Config, Ensemble};
use crate::files::writable::expect_writable;

/// Returns the first reason why a server of this thread's user cannot start.
pub fn check(config: &Config) -> Result<()> {
    let earlier = refuse_other_data(config);
    // ZooKeeper's data usually belongs to another user, and needs an import, not a new owner.
    if earlier
        .as_ref()
        .err()
        .is_none_or(|error| matches!(error.downcast_ref(), Some(OldData::Unreadable { .. })))
    {
        match config.replaces_zookeeper {
            true => swap::expect_permissions(config)?,
            false => {
                [&config.data_dir, &config.log_dir].into_iter().try_for_each(|dir| expect_writable(dir))?
            }
        }
    }
    earlier
}

/// The part of [`check`] that is the same for every user: it finds data beside which the server would begin empty.
pub fn refuse_other_data(config: &Config) -> Result<()> {
    let Config { data_dir, log_dir, .. } = config;
    if config.is_in_chart {
        chart_volume::refuse_in_chart(data_dir, config.replaces_zookeeper)?;
    } else if matches!(config.ensemble, Ensemble::Managed(_)) {
        chart_volume::refuse_under_operator(data_dir)?;
    }
    if config.replaces_zookeeper {
        return Ok(old_data::refuse_unfinished(data_dir, log_dir)?);
    }
    old_data::refuse(data_dir, log_dir)?;
    Ok(old_data::refuse_other_images(data_dir, &config.dirs_of_other_images)?)
}
