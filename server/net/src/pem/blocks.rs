//! Finds the blocks of a PEM file, in time that is linear in its length.
//!
//! As in ZooKeeper's `PemReader`, a boundary may be anywhere in a line, in any case, and with any number of dashes.
//! Text that only mentions a boundary is not a block, and neither is a block that is commented out.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use x509_parser::der_parser::asn1_rs::{FromDer as _, Sequence};

use super::PemError;

/// The length from which a word is base64 data, and not a part of a label or a sentence.
const DATA_MIN_BYTES: usize = 32;

pub struct Block {
    pub kind: Kind,
    pub der: Result<Vec<u8>, PemError>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Certificate,
    Pkcs7,
    Pkcs8Key,
    /// A key whose label names RSA or EC.
    TypedKey,
    EncryptedKey,
    ForeignKey,
    /// Neither a certificate nor a private key: parameters, requests, public keys, revocation lists.
    Other,
    /// The label is cut off.
    Unreadable,
}

/// A BEGIN or END line.
struct Boundary<'a> {
    is_begin: bool,
    kind: Kind,
    line: usize,
    /// The text before it in its line, after any earlier boundary.
    lead: &'a str,
    /// Whether it begins its line, with five dashes and in upper case.
    is_regular: bool,
    /// The text up to the next boundary.
    body: &'a str,
}

pub fn read(pem: &[u8]) -> Vec<Block> {
    let text = plain_text(pem);
    let (mut boundaries, mut blocks) = (boundaries(&text).into_iter().peekable(), Vec::new());
    while let Some(first) = boundaries.next() {
        let Boundary { kind, line, lead, is_regular, body, .. } = first;
        let is_in_comment = lead.starts_with(['#', ';']) || lead.starts_with("//");
        if !first.is_begin {
            if is_regular || has_data(lead) && !is_in_comment {
                blocks.push(Block { kind, der: Err(PemError::NoBegin(line)) });
            }
            continue;
        }
        let end = boundaries.next_if(|end| !end.is_begin && end.kind == kind);
        let der = end.ok_or(PemError::NoEnd(line)).and_then(|_| decode(body, line));
        let is_block = if is_in_comment {
            // `cat` appends a block to a comment that has no final line break.
            lead.contains(char::is_alphanumeric) && body.starts_with('\n') && der.is_ok()
        } else {
            is_regular || der.is_ok() || body.split_whitespace().take(2).any(has_data)
        };
        if is_block {
            blocks.push(Block { kind, der });
        }
    }
    blocks
}

/// Reverts the changes of editors: line endings, invisible marks, and typographic dashes.
pub fn plain_text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes).replace("\r\n", "\n").replace('\r', "\n");
    text.replace(['\u{feff}', '\u{200b}'], "").replace(['\u{2013}', '\u{2014}'], "-")
}

fn boundaries(text: &str) -> Vec<Boundary<'_>> {
    let mut found: Vec<Boundary<'_>> = Vec::new();
    let (mut next_part, mut next_line, mut previous_end) = (0, 1, 0);
    for part in text.split('-') {
        let (start, end, line) = (next_part, next_part + part.len(), next_line);
        (next_part, next_line) = (end + 1, line + part.matches('\n').count());
        let (word, label) = part.split_once(char::is_whitespace).unwrap_or((part, ""));
        let is_begin = word.eq_ignore_ascii_case("BEGIN");
        if start == 0 || !(is_begin || word.eq_ignore_ascii_case("END")) {
            continue;
        }
        let before = text[previous_end..start].trim_matches('-');
        let lead = before.rsplit('\n').next().unwrap_or_default().trim();
        let kind = if end == text.len() || has_data(label) { Kind::Unreadable } else { Kind::of(label) };
        let is_regular =
            lead.is_empty() && text[..start].ends_with("-----") && !word.contains(char::is_lowercase);
        if kind == Kind::Unreadable && !is_regular {
            continue;
        }
        if let Some(previous) = found.last_mut() {
            previous.body = before;
        }
        found.push(Boundary {
            is_begin,
            kind,
            line,
            lead,
            is_regular,
            body: text[end..].trim_start_matches('-'),
        });
        previous_end = end;
    }
    found
}

impl Kind {
    fn of(label: &str) -> Self {
        let label = label.split_whitespace().collect::<String>().to_ascii_uppercase();
        match label.as_str() {
            "PRIVATEKEY" => Self::Pkcs8Key,
            "RSAPRIVATEKEY" | "ECPRIVATEKEY" | "ECDSAPRIVATEKEY" => Self::TypedKey,
            "ENCRYPTEDPRIVATEKEY" => Self::EncryptedKey,
            "PKCS7" => Self::Pkcs7,
            _ if label.contains("PRIVATEKEY") => Self::ForeignKey,
            _ if label.contains("CERTIFICATE") && !label.contains("REQUEST") => Self::Certificate,
            _ => Self::Other,
        }
    }
}

fn has_data(text: &str) -> bool {
    text.split(|one| !is_base64(one)).any(|word| word.len() >= DATA_MIN_BYTES)
}

fn is_base64(one: char) -> bool {
    one.is_ascii_alphanumeric() || matches!(one, '+' | '/' | '=')
}

/// Decodes the body of the block that begins at `line`.
fn decode(body: &str, line: usize) -> Result<Vec<u8>, PemError> {
    if body.contains("DEK-Info:") {
        return Err(PemError::EncryptedKey);
    }
    if body.contains("\\n") {
        return Err(PemError::Escaped(line));
    }
    if let Some(at) = body.find(|one: char| !is_base64(one) && !one.is_whitespace()) {
        return Err(PemError::Character(line + body[..at].matches('\n').count()));
    }
    let mut der = base64(body).ok_or(PemError::Damaged(line))?;
    // Like Java, this ignores the attributes that OpenSSL appends to a TRUSTED CERTIFICATE.
    der.truncate(sequence_len(&der).ok_or(PemError::Damaged(line))?);
    Ok(der)
}

/// Decodes base64 with any white space, and with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const LENIENT: GeneralPurpose = GeneralPurpose::new(&STANDARD, CONFIG);
    LENIENT.decode(text.split_whitespace().collect::<String>()).ok()
}

/// Returns the length of the DER sequence at the start, if it is complete.
fn sequence_len(der: &[u8]) -> Option<usize> {
    Sequence::from_der(der).ok().map(|(rest, _)| der.len() - rest.len())
}
