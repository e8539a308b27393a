//! The subject of a certificate as a text: the id under scheme `x509`.
//!
//! It is compared with entries of access control lists, so it must be the same text as in ZooKeeper: Java's
//! `X500Principal.getName()`, which is RFC 2253 with a few deviations.

use std::fmt::Write as _;

use x509_parser::prelude::{AttributeTypeAndValue, FromDer as _, X509Certificate, X509Name};

use crate::der::Der;

/// Returns the subject of a certificate in DER; `None` if the bytes are not a certificate, or if a part of the subject
/// cannot be read.
pub fn of(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    text(certificate.subject())
}

/// Returns the name if all its bytes were parsed. x509-parser stops without an error at the first element that it
/// cannot read, and the elements before it may be the name of somebody else.
pub fn complete<'n, 'a>(name: &'n X509Name<'a>) -> Option<&'n X509Name<'a>> {
    // The raw bytes end where the parser stopped, so the sequence is cut short if a part is missing.
    let mut parts = Der(Der(name.as_raw()).take(0x30)?);
    for part in name.iter_rdn() {
        let mut attributes = Der(parts.take(0x31)?);
        for _ in part.iter() {
            let mut fields = Der(attributes.take(0x30)?);
            fields.take(0x06)?;
            let tag = *fields.0.first()?;
            fields.take(tag)?;
            if !fields.0.is_empty() {
                return None;
            }
        }
        if !attributes.0.is_empty() {
            return None;
        }
    }
    parts.0.is_empty().then_some(name)
}

fn text(name: &X509Name<'_>) -> Option<String> {
    let mut parts = Vec::new();
    for part in complete(name)?.iter_rdn() {
        let attributes: Option<Vec<String>> = part.iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    parts.reverse();
    Some(parts.join(","))
}

/// Returns the text of an attribute; `None` if its value is longer than any in a real certificate.
fn attribute(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let tag = u8::try_from(value.tag().0).ok()?;
    let keyword = keyword(&oid);
    let name = keyword.unwrap_or(&oid);
    if keyword.is_some() && is_text(tag) {
        return Some(format!("{name}={}", escaped(&String::from_utf8_lossy(value.data))));
    }
    let mut text = format!("{name}=#{tag:02x}{}", length(value.data.len())?);
    value.data.iter().try_for_each(|byte| write!(text, "{byte:02x}")).ok()?;
    Some(text)
}

/// Returns the RFC 2253 keyword of an attribute type. Java writes every other type as its OID, with the value in hex.
fn keyword(oid: &str) -> Option<&'static str> {
    Some(match oid {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.25" => "DC",
        "0.9.2342.19200300.100.1.1" => "UID",
        _ => return None,
    })
}

/// Recognizes UTF8String, PrintableString, T61String, IA5String, GeneralString, UniversalString and BMPString. Java
/// reads the bytes of all of them as UTF-8.
fn is_text(tag: u8) -> bool {
    matches!(tag, 12 | 19 | 20 | 22 | 27 | 28 | 30)
}

fn escaped(value: &str) -> String {
    let is_space = |c: char| c == ' ' || c == '\r';
    let (lead, trail) =
        (value.len() - value.trim_start_matches(is_space).len(), value.trim_end_matches(is_space).len());
    let mut text = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        if c == '\0' {
            text.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(c) || at < lead || at >= trail {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

/// Returns a length as in DER, in hex.
fn length(len: usize) -> Option<String> {
    Some(match len {
        0..0x80 => format!("{len:02x}"),
        0x80..0x100 => format!("81{len:02x}"),
        0x100..0x1_0000 => format!("82{len:04x}"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Output of `new X500Principal(bytes).getName()` in Java 17.
    const JAVA: &str = include_str!("testdata/subjects.txt");

    #[test]
    fn subjects_are_written_as_java_does() {
        for line in JAVA.lines().filter(|line| !line.starts_with('#')) {
            let (hex, expected) = line.split_once('\t').expect("bytes and text");
            let bytes: Vec<u8> = (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
                .collect();
            let (_, name) = X509Name::from_der(&bytes).unwrap();
            let expected = expected.replace("<LF>", "\n");
            assert_eq!(text(&name).as_deref(), Some(expected.as_str()), "{hex}");
        }
    }

    #[test]
    fn a_subject_that_is_not_parsed_completely_is_no_identity() {
        let element =
            |tag: u8, content: &[u8]| [&[tag, u8::try_from(content.len()).unwrap()][..], content].concat();
        // `CN=a`, with more bytes at the end of the attribute, of its set, and of the name.
        let subject = |[in_attribute, in_set, in_name]: [&[u8]; 3]| {
            let attribute = element(0x30, &[&[6, 3, 0x55, 4, 3, 12, 1, b'a'][..], in_attribute].concat());
            let set = element(0x31, &[attribute.as_slice(), in_set].concat());
            let bytes = element(0x30, &[set.as_slice(), in_name].concat());
            let (_, name) = X509Name::from_der(&bytes).ok()?;
            text(&name)
        };
        let (nothing, empty_set): (&[u8], &[u8]) = (&[], &[0x31, 0]);
        assert_eq!(subject([nothing; 3]).as_deref(), Some("CN=a"));
        assert_eq!(subject([empty_set, nothing, nothing]), None);
        assert_eq!(subject([nothing, empty_set, nothing]), None);
        assert_eq!(subject([nothing, nothing, empty_set]), None);
    }

    #[test]
    fn an_invalid_certificate_has_no_subject() {
        assert_eq!(of(b""), None);
        assert_eq!(of(&[0x30, 0x03, 2, 1, 1]), None);
    }
}
