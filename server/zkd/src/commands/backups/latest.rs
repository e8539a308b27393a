//! `zkd latest`: finds the latest backup of an ensemble. It writes nothing to the destination.

use clap::Args;
use zke_backups::replay::log_after;
use zke_backups::{Location, StoreArgs};

use crate::commands::report::{Artifact, Outcome, Report};
use crate::commands::{ReportTo, now_ms};
use zke_backups::volume::Volume;

#[derive(Debug, Clone, Args)]
pub struct Latest {
    /// The destination of the backups: a folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(value_name = "DIR|URL")]
    destination: Location,
    /// The ZkEnsemble that was backed up
    #[arg(long, value_name = "NAMESPACE/NAME")]
    ensemble: String,
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    volume: Volume,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

impl Latest {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let Latest { destination, ensemble, .. } = self;
        let access = self.store.load()?;
        let listing = self.volume.list(destination, &access)?;
        let ends = self.volume.list_ends(destination, &access, &listing)?;
        let Some(chosen) = zke_backups::latest(&listing, &ends, ensemble, now_ms())? else {
            let message = format!("{destination} has no backup of {ensemble}");
            return Ok(Report { latest: Some(zke_report::Latest::default()), ..Report::succeeded(message) });
        };
        let may_have_log = self.volume.may_have_log(destination);
        let log_until_ms = may_have_log.then(|| log_after(destination, &access, &listing, chosen)).flatten();
        Ok(Report {
            artifact: chosen
                .artifact
                .clone()
                .map(|artifact| Artifact { path: chosen.path.clone(), ..artifact }),
            latest: Some(zke_report::Latest {
                found: true,
                created_ms: Some(chosen.created_ms),
                log_until_ms,
            }),
            ..Report::succeeded(format!(
                "the latest backup of {ensemble} is {}",
                destination.join(&chosen.path)
            ))
        })
    }
}
