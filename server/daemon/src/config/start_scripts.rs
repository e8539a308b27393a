//! The places from which ZooKeeper's JVM gets options: shell scripts next to `zoo.cfg`, and environment variables.
//!
//! The scripts are never run, and no value is taken from them: it may depend on variables and conditions. No value is
//! taken from the variables either: it may be meant for another program. Both are only searched for `-D` options, so
//! that a server does not start without a setting such as required authentication.

use std::collections::BTreeMap;
use std::path::Path;

use zke_config::java_options::{begins_with, key_of_property};
use zke_keys::{self as keys, Effect};

use super::settings::{Origin, Settings};
use super::{ConfigError, read_text};

/// The names that `zkEnv.sh` looks for. The last one is Debian's.
const SCRIPTS: [&str; 3] = ["zookeeper-env.sh", "java.env", "environment"];
/// This file belongs to the system, even if `zoo.cfg` is next to it.
const SYSTEM_ENVIRONMENT: &str = "/etc/environment";
/// The only variable that no client reads.
const SERVER_VARIABLE: &str = "SERVER_JVMFLAGS";
/// The variables of the start scripts of ZooKeeper, Debian and Kafka, and those of Java itself.
const VARIABLES: [&str; 8] = [
    SERVER_VARIABLE,
    "JVMFLAGS",
    "JAVA_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
];
/// The beginnings of the keys that only the build with Kerberos uses.
const KERBEROS: [&str; 3] = ["kerberos.", "security.auth_to_local", "java.security.krb5.conf"];
/// The options that ask for what zkd does by default.
const DEFAULTS: [&str; 3] =
    ["zookeeper.extendedTypesEnabled=true", "zookeeper.ssl.crl=false", "zookeeper.ssl.ocsp=false"];
/// The beginnings of the keys that are also common options of clients, and the key for four-letter words, whose default
/// allows the fewest.
const ONLY_WARNING: [&str; 10] = [
    "4lw.commands.whitelist",
    "fips-mode",
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "jute.maxbuffer",
    "ssl.ciphersuites",
    "ssl.enabledProtocols",
    "ssl.keyStore.",
    "ssl.protocol",
    "ssl.trustStore.",
];

/// Refuses options in the scripts next to `zoo_cfg` that would have an effect, unless `settings` has their keys.
/// `place` is where the message says to set them. Call it before settings are taken.
pub(super) fn refuse_lost_options(
    settings: &Settings,
    zoo_cfg: &Path,
    place: &'static str,
) -> Result<(), ConfigError> {
    for script in SCRIPTS.map(|name| zoo_cfg.with_file_name(name)) {
        if !script.is_file() || script == Path::new(SYSTEM_ENVIRONMENT) {
            continue;
        }
        let lost = lost_keys(settings, &read_text(&script)?);
        if !lost.is_empty() {
            return Err(ConfigError::StartScript { script, keys: lost.join(", "), place });
        }
    }
    Ok(())
}

/// Like [`refuse_lost_options`], for variables. An option that may be meant for a client causes only a warning. So
/// does every option if `place` is `None`, which is for a server that does not use the configuration of a ZooKeeper.
pub(super) fn check_variables(
    settings: &mut Settings,
    variables: &BTreeMap<String, String>,
    place: Option<&str>,
) -> Result<(), ConfigError> {
    for name in VARIABLES {
        let Some(options) = variables.get(name) else { continue };
        let origin = Origin::Variable { name: name.to_owned() };
        let mut lost = lost_keys(settings, options);
        for file in words(options).iter().filter_map(|word| file_of_options(word)) {
            match read_text(file) {
                Ok(text) => lost.extend(lost_keys(settings, &text)),
                Err(_) => {
                    let text = format!("cannot read {}, so its options are not checked", file.display());
                    settings.add_warning(&origin, &text);
                }
            }
        }
        if lost.is_empty() {
            continue;
        }
        let is_for_server =
            name == SERVER_VARIABLE || lost.iter().any(|key| !begins_with(key, &ONLY_WARNING));
        let problem = format!("it sets {}, which zkd does not take from there", lost.join(", "));
        if let Some(place) = place.filter(|_| is_for_server) {
            let problem = format!("{problem}: set the same in {place}, or start zkd without this variable");
            return Err(ConfigError::Refused { origin, problem });
        }
        settings.add_warning(&origin, &problem);
    }
    Ok(())
}

/// Returns the file from which Java reads more options, if `word` names one.
pub(super) fn file_of_options(word: &str) -> Option<&Path> {
    word.strip_prefix('@').or_else(|| word.strip_prefix("-XX:VMOptionsFile=")).map(Path::new)
}

/// Returns the keys of the options in `text` that have an effect in ZooKeeper and in zkd, and that `settings` lacks.
fn lost_keys(settings: &Settings, text: &str) -> Vec<String> {
    let names = option_names(text);
    let keys = names.iter().filter_map(|name| key_of_property(name));
    keys.filter(|key| has_effect(key) && settings.get(key).is_none()).map(str::to_owned).collect()
}

fn has_effect(key: &str) -> bool {
    match key {
        // The table says that this key differs, but its value is never read.
        "forceSync" => false,
        // This key only changes what is reported, so its loss must not stop the start.
        "fsync.warningthresholdms" => false,
        // The table says that this key is not supported, but it prevents the start.
        "admin.forceHttps" => true,
        _ if begins_with(key, &KERBEROS) && !cfg!(feature = "kerberos") => false,
        _ => matches!(keys::effect(key), Some(Effect::Honoured | Effect::Differs(_))),
    }
}

/// Returns the names of the `-D` options, without those in `CLIENT_JVMFLAGS` and in [`DEFAULTS`].
fn option_names(script: &str) -> Vec<String> {
    let mut found = Vec::new();
    for word in words(script).iter().filter(|word| !word.starts_with("CLIENT_JVMFLAGS")) {
        for option in word.split("-D").skip(1) {
            if option.split_whitespace().next().is_some_and(|option| DEFAULTS.contains(&option)) {
                continue;
            }
            let name = option.split_once('=').map_or(option, |(name, _)| name);
            found.push(name.to_owned());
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
        assert_eq!(option_names(script), ["a", "zookeeper.b", "c", "d"]);
    }
}
