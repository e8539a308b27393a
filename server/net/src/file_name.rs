//! Names a file with secrets in a message. A common mistake is to give the content of such a file in place of its path.

use std::path::Path;

/// The length of the shortest private key in base64, one for Ed25519.
const ENCODED_MIN_BYTES: usize = 64;

/// Returns the path, unless it looks like a key, a token, a digest or a configuration.
pub fn shown(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_encoded = text.len() >= ENCODED_MIN_BYTES
        && path.is_relative()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/= ".contains(&byte));
    let is_digest = text.contains(':') && text.ends_with('=');
    // `eyJ` begins each JSON Web Token.
    let has_syntax = ["\n", "\r", "\"", ";", "-BEGIN", "eyJ"].iter().any(|part| text.contains(part));
    if is_encoded || is_digest || has_syntax {
        return "(hidden: this looks like the content of a file, but its path is needed)".to_owned();
    }
    text.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_path_is_shown() {
        for path in ["key.pem", "${HOME}/my keys/a", r"C:\zk\key", &"/folder".repeat(20)] {
            assert_eq!(shown(Path::new(path)), path);
        }
        for content in
            ["-----BEGIN A----- b", "a: b\nc: d", r#"{"a": "b"}"#, "a:Yg==", "eyJa.b.c", &"MC4/".repeat(16)]
        {
            assert!(shown(Path::new(content)).starts_with("(hidden"), "{content}");
        }
    }
}
