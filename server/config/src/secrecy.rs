//! Decides which parts of a configuration a message may quote. Pure.
//!
//! A secret is not always the value of its own key. If a line break is lost, it is in the previous value. If a line is
//! wrapped, it looks like the next key. If the equals sign is lost, it is a part of its key.

/// The text that is shown in place of a secret.
pub const HIDDEN: &str = "(hidden)";
/// The ends of the keys whose values zkd uses as secrets, in lower case.
const SECRET_KEYS: [&str; 3] = ["store.password", "superpassword", "superdigest"];

/// Returns whether a value must not be shown: a password, or something from which a password can be found. This
/// includes misspelt keys, keys of other programs, and the users of a JAAS file.
pub fn is_secret(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    key.starts_with("user_")
        || ["pass", "pasw", "pwd", "digest", "secret", "token"].iter().any(|word| key.contains(word))
            && !["digestalg", "enabled", "path", "file", "_tokens"].iter().any(|end| key.ends_with(end))
}

/// Returns `key=value`, without any secret.
pub fn shown(key: &str, value: &str) -> String {
    if is_secret(key) || contains_secret(value) {
        format!("{key}={HIDDEN}")
    } else {
        format!("{key}={value}")
    }
}

/// Whether a value may contain a secret that belongs elsewhere.
pub fn contains_secret(value: &str) -> bool {
    let mut names = value.rsplit('=').skip(1).filter_map(|before| before.split_whitespace().next_back());
    contains_known_secret(value) || names.any(is_secret)
}

/// Whether a value contains a private key, or the line of a secret that zkd uses.
pub fn contains_known_secret(value: &str) -> bool {
    let lower = value.to_ascii_lowercase();
    let has_line = |key: &&str| lower.split(*key).skip(1).any(|rest| rest.starts_with(['=', ':', ' ', '\t']));
    value.contains("PRIVATE KEY-") || SECRET_KEYS.iter().any(has_line)
}

/// Hides the keys that may be parts of secrets, in a series of settings. None of these keys has an effect.
#[derive(Debug, Default)]
pub struct KeyFilter {
    is_after_secret: bool,
}

impl KeyFilter {
    /// Returns the key and the value to use for the next setting.
    pub fn pass(&mut self, name: &str, value: &str) -> (String, String) {
        let key = name.strip_prefix("zookeeper.").unwrap_or(name);
        if self.is_after_secret && zke_keys::effect(key).is_none() || lacks_separator(key) {
            self.is_after_secret = true;
            return (HIDDEN.to_owned(), HIDDEN.to_owned());
        }
        self.is_after_secret = is_secret(key) || contains_secret(value);
        (name.to_owned(), value.to_owned())
    }
}

/// Whether `key` is the key of a secret, directly followed by other text.
fn lacks_separator(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let mut rests = SECRET_KEYS.iter().filter_map(|secret| key.split_once(secret));
    rests.any(|(_, rest)| !["", "path", "file"].contains(&rest))
}
