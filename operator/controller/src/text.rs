//! Digests, addresses, and parts of messages. Pure.

use serde::Serialize;
use sha2::{Digest, Sha256};

/// The maximum length of a cause, in characters. That is about two lines, which a user can read. The API server accepts
/// 32,768 bytes in a condition.
pub const LENGTH_MAX: usize = 400;

/// Returns a digest of 16 hex digits.
pub fn digest(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("a template is plain data");
    hex::encode(&Sha256::digest(json)[..8])
}

/// Returns a number with its noun, for example "1 member" or "3 members".
pub fn pluralize(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

/// Returns `host:port`, with brackets around an IPv6 address.
pub fn host_and_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Shortens a text from another program, which may have any length.
pub fn shortened(text: &str) -> String {
    let text = text.trim().trim_end_matches('.');
    match text.char_indices().nth(LENGTH_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
