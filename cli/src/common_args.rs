//! The arguments and value parsers that several commands share.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Span, SpanRelativeTo};

#[derive(Args)]
pub struct EnsembleName {
    /// The ZkEnsemble [default: the only one in the namespace]
    #[arg(id = "named", value_name = "ENSEMBLE")]
    pub name: Option<String>,
}

pub fn duration(text: &str) -> Result<Duration, &'static str> {
    let with_days = || text.parse::<Span>()?.to_duration(SpanRelativeTo::days_are_24_hours());
    let parsed = text.parse::<SignedDuration>().or_else(|_| with_days());
    let parsed = parsed.ok().and_then(|duration| duration.try_into().ok());
    parsed.ok_or("write a number and a unit, for example 500ms, 30s, 10m, 2h or 1d12h")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_has_24_hours() {
        let hours = ["1d12h", "7d", "200000h", "-1d", "1mo", "1d12"]
            .map(|text| Some(duration(text).ok()?.as_secs() / 3600));
        assert_eq!(hours, [Some(36), Some(168), Some(200_000), None, None, None]);
    }
}
