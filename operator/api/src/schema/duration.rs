//! A duration as it is written in a spec.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value, json};

use crate::Quantity;

/// A whole number of milliseconds, written `500ms`, `1.5s`, `7d` or `1d12h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Duration {
    ms: u64,
}

/// The pattern allows less than 125 years, because the API server computes in nanoseconds, and 64 bits of them are 292
/// years. Three decimals always give whole milliseconds.
const PATTERN: &str = "^([0-9]{1,4}d)?([0-9]{1,5}([.][0-9]{1,3})?h)?([0-9]{1,7}([.][0-9]{1,3})?m)?([0-9]{1,9}([.][0-9]{1,3})?s)?([0-9]{1,12}ms)?$";
const SPELLING: &str = "must be a duration such as 500ms, 1.5s, 5m, 7d or 1d12h, with whole days";
const DAY_MS: u64 = 86_400_000;

impl Duration {
    pub const fn from_ms(ms: u64) -> Self {
        Self { ms }
    }

    pub const fn as_ms(self) -> u64 {
        self.ms
    }

    fn parse(mut text: &str) -> Option<Self> {
        let mut ms = 0_u64;
        loop {
            let (number, rest) = text.split_at(text.find(char::is_alphabetic)?);
            let (unit, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
            let unit_ms = match unit {
                "ms" => 1,
                "s" => 1_000,
                "m" => 60_000,
                "h" => 3_600_000,
                "d" => DAY_MS,
                _ => return None,
            };
            let billionths = Quantity(number.to_owned()).as_billionths()?.checked_mul(unit_ms.into())?;
            ms = ms.checked_add((billionths / 1_000_000_000).try_into().ok()?)?;
            if rest.is_empty() {
                return Some(Self { ms });
            }
            text = rest;
        }
    }
}

/// Returns the schema of a field for durations from `least` to `most`.
pub(crate) fn schema_between(least: &str, most: &str, message: &str) -> Schema {
    let ms = |bound| Duration::parse(bound).expect("a bound is a duration").ms;
    let (is_one, own) = (validation_rule("self"), ms_expression("self"));
    let (least_ms, most_ms) = (ms(least), ms(most));
    let rule = format!(
        "!({is_one}) || (self.contains('d') ? {own} >= {least_ms} && {own} <= {most_ms} \
         : duration(self) >= duration('{least}') && duration(self) <= duration('{most}'))"
    );
    schema(Some(json!({"rule": rule, "message": message})))
}

/// Returns a rule that holds if `field` is a valid duration.
pub(crate) fn validation_rule(field: &str) -> String {
    format!("{field} != '' && {field}.matches('{PATTERN}')")
}

/// Returns an expression for the milliseconds of a valid duration. CEL has no unit for days, so each is read as one
/// hour, and the other 23 are added.
pub(crate) fn ms_expression(field: &str) -> String {
    let days = format!("({field}.contains('d') ? int({field}.split('d')[0]) : 0)");
    format!("(duration({field}.replace('d', 'h')).getMilliseconds() + {days} * {})", DAY_MS / 24 * 23)
}

fn schema(range: Option<Value>) -> Schema {
    let spelling = json!({"rule": validation_rule("self"), "message": SPELLING});
    let rules: Vec<_> = [spelling].into_iter().chain(range).collect();
    json_schema!({"type": "string", "maxLength": 20, "x-kubernetes-validations": rules})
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
        Self::parse(&text).ok_or_else(|| de::Error::custom(format!("{text:?} {SPELLING}")))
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
        schema(None)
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
    fn days_fractions_and_several_units_are_read() {
        for (text, same) in
            [("7d", "168h"), ("1d12h", "36h"), ("1.5s", "1500ms"), ("1h30m0s", "90m"), ("0.25h", "15m")]
        {
            assert_eq!(Duration::parse(text).unwrap().to_string(), same);
        }
    }

    #[test]
    fn invalid_durations_are_refused() {
        for text in ["", "2", "s", "-1s", "1h30", "2 s", "99999999999999999999h", "18446744073709551615h"] {
            assert!(serde_json::from_value::<Duration>(text.into()).is_err(), "{text:?}");
        }
    }
}
