//! `zkd list`: prints the backups at a destination. `zke` runs it in a pod to see those on a claim.

use std::io::{self, Write as _};

use clap::Args;
use serde_json::json;
use zke_backups::log::{Period, list_periods};
use zke_backups::{Listed, Location, StoreArgs};

use crate::commands::ReportTo;
use crate::commands::report::{Failure, Outcome, Report};
use zke_backups::volume::Volume;

#[derive(Debug, Clone, Args)]
pub struct List {
    #[command(flatten)]
    destination: Destination,
    /// Print the periods that the log archive can restore, instead of the backups
    #[arg(long)]
    periods: bool,
    #[command(flatten)]
    pub(crate) report: ReportTo,
}

// No doc comment: clap would show it as the description of the command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Destination {
    /// The folder for archives, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(value_name = "DIR|URL")]
    pub location: Location,
    /// Also compare the newest backup of each ensemble with its checksum
    #[arg(long)]
    check_newest: bool,
    #[command(flatten)]
    pub volume: Volume,
    #[command(flatten)]
    pub store: StoreArgs,
}

impl List {
    pub(crate) fn run(&self) -> Outcome<Report> {
        let (listing, report) = self.destination.list()?;
        if self.periods {
            let (location, periods) = (&self.destination.location, self.destination.periods(&listing)?);
            let printed =
                periods.iter().try_for_each(|period| writeln!(io::stdout(), "{}", period.to_json()));
            printed.map_err(|error| Failure::io("print the list", &error))?;
            return Ok(Report {
                message: format!("found {} periods in {location}", periods.len()),
                ..report
            });
        }
        for (number, backup) in (1..).zip(&listing) {
            let mut line = json!(backup);
            // Kubernetes drops the beginning of a long log. The numbers show that.
            line["number"] = json!(number);
            writeln!(io::stdout(), "{line}").map_err(|error| Failure::io("print the list", &error))?;
        }
        Ok(report)
    }
}

impl Destination {
    pub(crate) fn periods(&self, listing: &[Listed]) -> Outcome<Vec<Period>> {
        if !self.volume.may_have_log(&self.location) {
            return Ok(Vec::new());
        }
        Ok(list_periods(&self.location, &self.store.load()?, listing)?)
    }

    pub(crate) fn list(&self) -> Outcome<(Vec<Listed>, Report)> {
        let access = self.store.load()?;
        let list = if self.check_newest { Volume::list_checked } else { Volume::list };
        let listing = list(&self.volume, &self.location, &access)?;
        let report = Report::succeeded(format!("found {} backups in {}", listing.len(), self.location));
        Ok((listing, Report { warning: access.endpoint_warning(&self.location), ..report }))
    }
}
