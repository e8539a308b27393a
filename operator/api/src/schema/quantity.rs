//! A Kubernetes quantity that the API server itself checks.

use std::borrow::Cow;
use std::fmt;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, de};

/// An amount in Kubernetes' notation, for example `20Gi` or `500m`; a plain number is accepted too.
///
/// Kept as written: only the API server compares quantities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct Quantity(pub String);

impl Quantity {
    /// Returns the number. A fraction is rounded up, as in Kubernetes. `None` if it is not a valid quantity, is
    /// negative, or does not fit into 64 bits.
    pub fn as_u64(&self) -> Option<u64> {
        u64::try_from(self.times_ten_to(0)?).ok()
    }

    /// Returns the number in billionths, the smallest unit that Kubernetes keeps. It shows whether two spellings mean
    /// the same amount.
    pub fn as_billionths(&self) -> Option<u128> {
        self.times_ten_to(9)
    }

    fn times_ten_to(&self, power: i32) -> Option<u128> {
        let text = self.0.strip_prefix('+').unwrap_or(&self.0);
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, unit) = text.split_at(end);
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = fraction.trim_end_matches('0');
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        let (power_of_two, power_of_ten) = factor(unit)?;
        let power_of_ten =
            power_of_ten.checked_sub(i32::try_from(fraction.len()).ok()?)?.checked_add(power)?;
        let value = digits.checked_mul(1 << power_of_two)?;
        let scale = 10_u128.checked_pow(power_of_ten.unsigned_abs())?;
        if power_of_ten < 0 { Some(value.div_ceil(scale)) } else { value.checked_mul(scale) }
    }
}

/// Returns the factor of a unit: the exponents of a power of two and of a power of ten.
fn factor(unit: &str) -> Option<(u32, i32)> {
    Some(match unit {
        "" => (0, 0),
        "n" => (0, -9),
        "u" => (0, -6),
        "m" => (0, -3),
        "k" => (0, 3),
        "M" => (0, 6),
        "G" => (0, 9),
        "T" => (0, 12),
        "P" => (0, 15),
        "E" => (0, 18),
        "Ki" => (10, 0),
        "Mi" => (20, 0),
        "Gi" => (30, 0),
        "Ti" => (40, 0),
        "Pi" => (50, 0),
        "Ei" => (60, 0),
        exponent => (0, exponent.strip_prefix(['e', 'E'])?.parse().ok()?),
    })
}

/// Returns the schema of a quantity for which `rule` holds. In the rule, `amount` stands for the quantity.
pub(crate) fn schema(rule: &str, message: &str) -> Schema {
    let rule = rule.replace("amount", "quantity(string(self))");
    json_schema!({
        "x-kubernetes-int-or-string": true,
        // This limits the cost of the rule. The longest sensible quantity has about 20 characters.
        "maxLength": 32,
        "x-kubernetes-validations": [
            {
                "rule": "isQuantity(string(self))",
                "message": "must be a number with a unit such as Mi, Gi or G, without a space and without B",
            },
            {"rule": format!("!isQuantity(string(self)) || {rule}"), "message": message},
        ],
    })
}

impl From<&Quantity> for k8s_openapi::apimachinery::pkg::api::resource::Quantity {
    fn from(quantity: &Quantity) -> Self {
        Self(quantity.0.clone())
    }
}

impl<'de> Deserialize<'de> for Quantity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NumberOrString;
        impl de::Visitor<'_> for NumberOrString {
            type Value = Quantity;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a quantity such as 20Gi")
            }

            fn visit_u64<E>(self, value: u64) -> Result<Quantity, E> {
                Ok(Quantity(value.to_string()))
            }

            fn visit_i64<E>(self, value: i64) -> Result<Quantity, E> {
                Ok(Quantity(value.to_string()))
            }

            fn visit_f64<E>(self, value: f64) -> Result<Quantity, E> {
                Ok(Quantity(value.to_string()))
            }

            fn visit_str<E>(self, value: &str) -> Result<Quantity, E> {
                Ok(Quantity(value.to_owned()))
            }
        }
        deserializer.deserialize_any(NumberOrString)
    }
}

impl JsonSchema for Quantity {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schema(
            "amount.isGreaterThan(quantity('0'))",
            "must be a quantity above zero: a number and a unit, for example 20Gi, 512Mi or 500m",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_that_kubernetes_reads_is_understood() {
        for (text, expected) in [
            ("4096", Some(4096)),
            ("+4096", Some(4096)),
            ("1Ki", Some(1024)),
            ("2M", Some(2_000_000)),
            ("1.5Mi", Some(1_572_864)),
            ("2e6", Some(2_000_000)),
            ("1.25E3", Some(1_250)),
            ("15e-1", Some(2)),
            (".5Ki", Some(512)),
            ("5.Ki", Some(5_120)),
            ("0.10k", Some(100)),
            // Fractions are rounded up.
            ("500m", Some(1)),
            ("1500m", Some(2)),
            ("1n", Some(1)),
            ("3Gi", Some(3 << 30)),
            ("99999999999Ti", None),
            ("Gi", None),
            ("", None),
            (".", None),
            ("-1", None),
            ("1 Gi", None),
            ("1.5.5", None),
            ("1e", None),
            ("1e99999999999", None),
            ("1e-2147483648", None),
        ] {
            assert_eq!(Quantity(text.to_owned()).as_u64(), expected, "{text}");
        }
    }
}
