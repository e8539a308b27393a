//! The arguments and value parsers that several commands share.

use std::time::Duration;

use clap::Args;

#[derive(Args)]
pub struct EnsembleName {
    /// The ZkEnsemble [default: the only one in the namespace]
    #[arg(id = "named", value_name = "ENSEMBLE")]
    pub name: Option<String>,
}

pub fn duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = text.parse::<jiff::SignedDuration>().ok().and_then(|duration| duration.try_into().ok());
    parsed.ok_or("write a number and a unit, for example 500ms, 30s, 10m or 2h")
}
