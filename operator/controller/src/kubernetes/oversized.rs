//! Replaces oversized or unreadable values in the answers of the API server before they are parsed. Pure.
//!
//! A user can store almost any JSON in `spec.podTemplate`, in the `data` of a ControllerRevision, and in the
//! `managedFields` of any object. In `spec.scheduling` and `spec.networkPolicy`, the limits of nested lists multiply.
//! The parser refuses a whole list if one object has more than 128 levels, and a parsed value can need a hundred times
//! the memory of its text. It also refuses times after 9999-12-30 in `managedFields`. One object would then stop the
//! operator for all namespaces.
//!
//! Nothing else is changed. A replacement is never stored: the API server keeps its own `managedFields` if a request
//! has none, and ignores the spec in a write of the status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ManagedFieldsEntry;

/// The limit for the text of a value, which then needs at most about 6 MiB when it is parsed.
pub const VALUE_MAX_BYTES: usize = 64 * 1024;
/// The limit for the levels of a value: half of the parser's limit. A pod template needs fewer than 20.
pub const LEVELS_MAX: usize = 64;
/// The limit for the objects and lists in a value: twice the number in the largest pod template.
const OBJECTS_MAX: usize = 8 * 1024;
/// The limit for the commas between the items and fields of a value: as many as fit into [`VALUE_MAX_BYTES`].
const COMMAS_MAX: usize = VALUE_MAX_BYTES / 2;
/// The only field of a `podTemplate` that was replaced.
pub const MARK: &str = "zkensemble.dev/oversized";

/// A field whose value the schema does not limit enough.
struct Field {
    /// The text before the value. The API server writes JSON without spaces.
    name: &'static [u8],
    max_bytes: usize,
    is_readable: fn(&[u8]) -> bool,
    replacement: &'static [u8],
}

const FIELDS: [Field; 5] = [
    Field {
        name: br#""managedFields":"#,
        max_bytes: VALUE_MAX_BYTES,
        is_readable: |text| serde_json::from_slice::<Vec<ManagedFieldsEntry>>(text).is_ok(),
        replacement: b"null",
    },
    Field {
        name: br#""podTemplate":"#,
        max_bytes: VALUE_MAX_BYTES,
        is_readable: |_| true,
        replacement: br#"{"zkensemble.dev/oversized":true}"#,
    },
    // A string in place of these two makes the ensemble unreadable, and appears in its conditions. Default values would
    // move the members, or open their ports.
    Field {
        name: br#""scheduling":"#,
        max_bytes: VALUE_MAX_BYTES,
        is_readable: |_| true,
        replacement: br#""spec.scheduling has more than 64 KiB or too many items: shorten its lists""#,
    },
    Field {
        name: br#""networkPolicy":"#,
        max_bytes: VALUE_MAX_BYTES,
        is_readable: |_| true,
        replacement: br#""spec.networkPolicy has more than 64 KiB or too many items: shorten its lists""#,
    },
    // The data of a Secret or a ConfigMap may be long. The API server limits its size.
    Field { name: br#""data":"#, max_bytes: usize::MAX, is_readable: |_| true, replacement: b"null" },
];
/// The length of the longest name in [`FIELDS`].
const RECENT_BYTES: usize = FIELDS[0].name.len();

/// The filter for one answer: an object, a list, or the events of a watch.
#[derive(Default)]
pub struct Filter {
    /// The last bytes of the answer.
    recent: [u8; RECENT_BYTES],
    is_in_string: bool,
    is_escaped: bool,
    held: Option<Held>,
}

/// The value of one of [`FIELDS`] that has not ended yet.
struct Held {
    /// `None` if the value is oversized.
    text: Option<Vec<u8>>,
    levels: usize,
    objects: usize,
    commas: usize,
    field: Field,
}

impl Filter {
    /// Takes the next part of the answer, which may end anywhere. Returns the bytes that can be parsed.
    pub fn pass(&mut self, part: &[u8]) -> Vec<u8> {
        let mut passed = Vec::with_capacity(part.len());
        for &byte in part {
            let is_syntax = self.is_outside_strings(byte);
            let opens = is_syntax && matches!(byte, b'{' | b'[');
            let closes = is_syntax && matches!(byte, b'}' | b']');
            if opens && self.held.is_none() {
                let field = FIELDS.into_iter().find(|field| self.recent.ends_with(field.name));
                self.held = field.map(|field| Held {
                    text: Some(Vec::new()),
                    levels: 0,
                    objects: 0,
                    commas: 0,
                    field,
                });
            }
            self.recent.copy_within(1.., 0);
            self.recent[RECENT_BYTES - 1] = byte;
            let Some(held) = &mut self.held else {
                passed.push(byte);
                continue;
            };
            held.levels = held.levels + usize::from(opens) - usize::from(closes);
            held.objects += usize::from(opens);
            held.commas += usize::from(is_syntax && byte == b',');
            let is_simple =
                held.levels <= LEVELS_MAX && held.objects <= OBJECTS_MAX && held.commas <= COMMAS_MAX;
            match &mut held.text {
                Some(text) if text.len() < held.field.max_bytes && is_simple => text.push(byte),
                _ => held.text = None,
            }
            if held.levels == 0 {
                let text = held.text.as_deref().filter(|text| (held.field.is_readable)(text));
                passed.extend_from_slice(text.unwrap_or(held.field.replacement));
                self.held = None;
            }
        }
        passed
    }

    /// Notes the next byte, and returns whether it is outside of all strings.
    fn is_outside_strings(&mut self, byte: u8) -> bool {
        if byte == b'"' && !self.is_escaped {
            self.is_in_string = !self.is_in_string;
        }
        self.is_escaped = byte == b'\\' && !self.is_escaped;
        !self.is_in_string
    }
}

#[cfg(test)]
mod tests {
    use kube::core::DeserializeGuard;
    use serde_json::json;
    use zke_api::ZkEnsemble;

    use super::*;

    fn assert_passes(answer: &str, expected: &str) {
        for part_bytes in [1, 7, answer.len()] {
            let mut filter = Filter::default();
            let passed: Vec<u8> =
                answer.as_bytes().chunks(part_bytes).flat_map(|part| filter.pass(part)).collect();
            assert_eq!(String::from_utf8(passed).unwrap(), expected);
        }
    }

    #[test]
    fn only_oversized_values_are_replaced_wherever_a_part_ends() {
        let nested = |levels: usize| format!("{}{}", "[".repeat(levels), "]".repeat(levels));
        let long = |bytes: usize| format!(r#"["{}"]"#, "a".repeat(bytes - 4));
        let event = |value: &str| format!("{{\"podTemplate\":{value},\"other\":{}}}\n", nested(100));
        let in_string = serde_json::to_string(&event(&nested(200))).unwrap();
        let brackets = r#"["\\","\"[","{"]"#.to_owned();
        for kept in [nested(LEVELS_MAX), long(VALUE_MAX_BYTES), in_string, brackets] {
            for replaced in [nested(LEVELS_MAX + 1), long(VALUE_MAX_BYTES + 1)] {
                let answer = [event(&kept), event(&replaced), event(&kept)].concat();
                assert_passes(
                    &answer,
                    &[event(&kept), event(&format!("{{\"{MARK}\":true}}")), event(&kept)].concat(),
                );
            }
        }
    }

    #[test]
    fn data_is_replaced_for_its_number_of_objects_and_not_for_its_size() {
        let secret = format!(r#"{{"data":{{"key":"{}"}}}}"#, "a".repeat(2 * VALUE_MAX_BYTES));
        assert_passes(&secret, &secret);
        assert_passes(&format!(r#"{{"data":[{}0]}}"#, "{},".repeat(OBJECTS_MAX)), r#"{"data":null}"#);
    }

    #[test]
    fn data_is_replaced_for_its_number_of_items() {
        let numbers = |count| format!(r#"{{"data":{{"a":[{}0]}}}}"#, "0,".repeat(count));
        assert_passes(&numbers(30_000), &numbers(30_000));
        assert_passes(&numbers(40_000), r#"{"data":null}"#);
        let commas = format!(r#"{{"data":{{"key":"{}"}}}}"#, ",".repeat(40_000));
        assert_passes(&commas, &commas);
    }

    /// Default values in their place would open the client port to all sources, or move the members.
    #[test]
    fn an_ensemble_with_oversized_selectors_is_refused() {
        let read = |field: &str, values: usize| {
            let expression = json!({"key": "a", "operator": "In", "values": vec![""; values]});
            let selector = json!({"matchExpressions": vec![expression; 30]});
            let constraint = json!({"maxSkew": 1, "topologyKey": "a", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector});
            let mut spec = json!({"replicas": 3, "storage": {"size": "5Gi"}});
            spec[field] = match field {
                "scheduling" => json!({"topologySpreadConstraints": [constraint]}),
                _ => json!({"clientFrom": [{"podSelector": selector}]}),
            };
            let answer = json!({"metadata": {"name": "shop"}, "spec": spec}).to_string();
            let passed = Filter::default().pass(answer.as_bytes());
            let ensemble: DeserializeGuard<ZkEnsemble> = serde_json::from_slice(&passed).unwrap();
            ensemble.0.map(drop).map_err(|invalid| invalid.error)
        };
        for field in ["scheduling", "networkPolicy"] {
            read(field, 100).unwrap();
            let said = read(field, 1_000).unwrap_err();
            let kib = VALUE_MAX_BYTES / 1024;
            assert!(said.contains(&format!("spec.{field} has more than {kib} KiB")), "{said}");
        }
    }

    #[test]
    fn managed_fields_with_a_time_out_of_range_are_replaced() {
        let answer = |day: u8| format!(r#"{{"managedFields":[{{"time":"9999-12-{day}T23:59:59Z"}}]}}"#);
        assert_passes(&answer(29), &answer(29));
        assert_passes(&answer(31), r#"{"managedFields":null}"#);
    }
}
