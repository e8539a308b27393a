//! The shell scripts next to `zoo.cfg` from which ZooKeeper's `zkServer.sh` takes options for the JVM.
//!
//! The scripts are never run, and no value is taken from them: it may depend on variables and conditions. They are only
//! searched for `-D` options, so that a server does not start without a setting such as required authentication.

use std::path::Path;

use zke_keys::{self as keys, Effect};

use super::settings::Settings;
use super::{ConfigError, read_text};

/// The names that `zkEnv.sh` looks for.
const SCRIPTS: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// Refuses options in the scripts next to `zoo_cfg` that would have an effect, unless `settings` has their keys.
/// `place` is where the message says to set them. Call it before settings are taken.
pub(super) fn refuse_lost_options(
    settings: &Settings,
    zoo_cfg: &Path,
    place: &'static str,
) -> Result<(), ConfigError> {
    for script in SCRIPTS.map(|name| zoo_cfg.with_file_name(name)) {
        if !script.is_file() {
            continue;
        }
        let mut lost = option_keys(&read_text(&script)?);
        lost.retain(|key| has_effect(key) && settings.get(key).is_none());
        if !lost.is_empty() {
            return Err(ConfigError::StartScript { script, keys: lost.join(", "), place });
        }
    }
    Ok(())
}

fn has_effect(key: &str) -> bool {
    match key {
        // The table says that this key differs, but its value is never read.
        "forceSync" => false,
        // The table says that this key is not supported, but it prevents the start.
        "admin.forceHttps" => true,
        _ => matches!(keys::effect(key), Some(Effect::Honoured | Effect::Differs(_))),
    }
}

/// Returns the keys of the `-D` options, without the prefix `zookeeper.` and without the options for clients.
fn option_keys(script: &str) -> Vec<String> {
    let mut found = Vec::new();
    for word in words(script).iter().filter(|word| !word.starts_with("CLIENT_JVMFLAGS")) {
        for option in word.split("-D").skip(1) {
            let name = option.split_once('=').map_or(option, |(name, _)| name);
            found.push(name.strip_prefix("zookeeper.").unwrap_or(name).to_owned());
        }
    }
    found
}

/// Splits a script into words as a shell does, and omits comments. A word in quotes can have several lines.
fn words(script: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    let mut chars = script.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (None | Some('"'), '\\') => word.extend(chars.next().filter(|next| *next != '\n')),
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if open == c => quote = None,
            (None, '#') if word.is_empty() => {
                chars.find(|next| *next == '\n');
            }
            (None, ' ' | '\t' | '\n' | ';') => words.push(std::mem::take(&mut word)),
            _ => word.push(c),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found_outside_of_comments_and_flags_for_clients() {
        let script = r#"# Don't use -Dno=1
export CLIENT_JVMFLAGS="-Dno=2
  -Dno=3"; JVMFLAGS=-Da=1 # -Dno=4
SERVER_JVMFLAGS="$CLIENT_JVMFLAGS -Dzookeeper.b=\" #1 \
  -Dc=${C}"
JVMFLAGS+=' -Xmx1g -Dd=1'"#;
        assert_eq!(option_keys(script), ["a", "b", "c", "d"]);
    }
}
