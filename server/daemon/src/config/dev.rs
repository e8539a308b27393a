//! The configuration of a member of `zkd dev`. It ignores the environment, whose variables are meant for a real server.

use std::path::Path;

use super::zoo_cfg::{self, Trusted};
use super::{Config, ConfigError, Loaded, new_settings};

/// The smallest size that a member chooses by itself. It allocates several segments at its start.
const SEGMENT_BYTES: u64 = 2 << 20;

/// The settings that suit tests better than ZooKeeper's defaults. `-D` overrides them.
const DEFAULTS: [(&str, &str); 6] = [
    ("tickTime", "2000"),
    ("maxClientCnxns", "0"),
    ("4lw.commands.whitelist", "*"),
    ("zke.console", "write"),
    ("admin.serverAddress", "127.0.0.1"),
    ("metricsProvider.httpHost", "127.0.0.1"),
];

/// The keys that `-D` may not set, with the advice. A final dot stands for all keys that begin so.
const OWNED: [(&[&str], &str); 5] = [
    (
        &["dataDir", "dataLogDir"],
        "zkd dev deletes its data: use --temp-dir, or keep data with zkd --data-dir",
    ),
    (&["clientPort", "clientPortAddress"], "zkd dev chooses its addresses: use --port and --listen"),
    (
        &["admin.serverPort", "admin.enableServer"],
        "zkd dev chooses and prints its HTTP ports: remove this option",
    ),
    (&["server.", "dynamicConfigFile"], "zkd dev chooses its members: use --members"),
    (&["zke.mode", super::FOLLOW_KEY], "zkd dev is an ensemble of its own: use zkd --config for this"),
];

/// Returns the configuration of the member `number`. `addresses` has lines of a `zoo.cfg`, and `properties` are the
/// user's.
pub fn load(
    number: usize,
    data_dir: &Path,
    addresses: &str,
    properties: &[(String, String)],
) -> Result<Loaded, ConfigError> {
    let mut settings = new_settings(properties);
    for (keys, advice) in OWNED {
        let find = |key: &&str| {
            if key.ends_with('.') { settings.prefixed(key).next() } else { settings.get(key) }
        };
        if let Some(setting) = keys.iter().find_map(find) {
            return Err(setting.refused(advice));
        }
    }
    let secure = settings.peek("secureClientPort").map(|_| ("secureClientPortAddress", "127.0.0.1"));
    let defaults = DEFAULTS.into_iter().chain(secure).filter(|(key, _)| settings.get(key).is_none());
    let defaults: String = defaults.map(|(key, value)| format!("{key}={value}\n")).collect();
    let file = Path::new("zkd dev");
    // The directory is set below, because a line cannot hold every path.
    settings.add_file(file, &format!("dataDir=.\n{defaults}{addresses}"));
    let config = Config {
        data_dir: data_dir.to_owned(),
        log_dir: data_dir.to_owned(),
        log_segment_bytes: SEGMENT_BYTES,
        ..zoo_cfg::config(&mut settings, file, None, Trusted::Loopback, |_| Ok(number.to_string()))?
    };
    Ok(Loaded { config, warnings: settings.into_warnings() })
}
