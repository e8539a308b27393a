//! A duration as it is written in a spec.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A whole number of milliseconds, seconds, minutes or hours, written `500ms`, `2s`, `5m`, `1h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration {
    ms: u64,
}

/// The pattern allows at most 31 years, because the API server computes in nanoseconds, and 64 bits of them are 292
/// years.
const PATTERN: &str = "^([0-9]{1,9}m?s|[0-9]{1,7}m|[0-9]{1,5}h)$";

impl Duration {
    pub const fn from_ms(ms: u64) -> Self {
        Self { ms }
    }

    pub const fn as_ms(self) -> u64 {
        self.ms
    }

    fn parse(text: &str) -> Option<Self> {
        let digits = text.find(|c: char| !c.is_ascii_digit())?;
        let (number, unit) = text.split_at(digits);
        let unit_ms: u64 = match unit {
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" => 3_600_000,
            _ => return None,
        };
        Some(Self { ms: number.parse::<u64>().ok()?.checked_mul(unit_ms)? })
    }
}

/// Returns the schema of a field for durations from `least` to `most`.
pub(crate) fn schema_between(least: &str, most: &str, message: &str) -> Schema {
    let is_one = validation_rule("self");
    let rule =
        format!("{is_one} && duration(self) >= duration('{least}') && duration(self) <= duration('{most}')");
    schema(&rule, message)
}

/// Returns a rule that holds if `field` is a valid duration.
pub(crate) fn validation_rule(field: &str) -> String {
    format!("{field}.matches('{PATTERN}')")
}

fn schema(rule: &str, message: &str) -> Schema {
    json_schema!({
        "type": "string",
        "maxLength": 11,
        "x-kubernetes-validations": [{"rule": rule, "message": message}],
    })
}

impl From<Duration> for std::time::Duration {
    fn from(duration: Duration) -> Self {
        Self::from_millis(duration.ms)
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.ms {
            ms if ms % 3_600_000 == 0 && ms > 0 => write!(formatter, "{}h", ms / 3_600_000),
            ms if ms % 60_000 == 0 && ms > 0 => write!(formatter, "{}m", ms / 60_000),
            ms if ms % 1_000 == 0 => write!(formatter, "{}s", ms / 1_000),
            ms => write!(formatter, "{ms}ms"),
        }
    }
}

impl Serialize for Duration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Duration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Cow::<'de, str>::deserialize(deserializer)?;
        Self::parse(&text)
            .ok_or_else(|| de::Error::custom(format!("{text:?} is no duration: write 500ms, 2s, 5m or 1h")))
    }
}

impl JsonSchema for Duration {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let message = "must be a whole number and a unit, at most 31 years: for example 500ms, 2s, 5m or 1h";
        schema(&validation_rule("self"), message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        for (text, ms) in [("0s", 0), ("500ms", 500), ("2s", 2_000), ("5m", 300_000), ("1h", 3_600_000)] {
            let duration: Duration = serde_json::from_value(text.into()).unwrap();
            assert_eq!(duration.as_ms(), ms);
            assert_eq!(duration.to_string(), text);
        }
    }

    #[test]
    fn invalid_durations_are_refused() {
        for text in ["", "2", "s", "-1s", "1.5s", "2 s", "99999999999999999999h", "18446744073709551615h"] {
            assert!(serde_json::from_value::<Duration>(text.into()).is_err(), "{text:?}");
        }
    }
}
