//! Renders `zoo.cfg` for `zkd`: ZooKeeper's keys first, then the `zke.` keys of a managed member.

use std::fmt::Write;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zke_api::Console;

use crate::model::ensemble::Ensemble;
use crate::model::names::{ADMIN_PORT, CLIENT_PORT, HTTP_PORT, PEER_PORT};
use crate::pod::pod_template::{DATA_PATH, TLS_PATH};
use crate::pod::{access_settings, follow};

/// A configuration and its digest. A running member reports the digest to show which configuration it uses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ZooCfg {
    pub text: String,
    /// The digest of the configuration, as 16 hex digits.
    pub hash: String,
}

impl ZooCfg {
    pub fn of(mut text: String) -> Self {
        let hash = hex::encode(&Sha256::digest(text.as_bytes())[..8]);
        text.push_str(&format!("zke.configHash={hash}\n"));
        Self { text, hash }
    }
}

/// Renders all settings as one file.
#[cfg(test)]
pub fn render(ensemble: &Ensemble) -> ZooCfg {
    ZooCfg::of(settings(ensemble))
}

/// Returns one line for each setting.
pub fn settings(ensemble: &Ensemble) -> String {
    let mut text = String::new();
    let mut set = |key: &str, value: &dyn std::fmt::Display| {
        writeln!(text, "{key}={value}").expect("a string takes everything");
    };
    let server = &ensemble.spec.server;
    set("dataDir", &DATA_PATH);
    set("clientPort", &CLIENT_PORT.1);
    set("tickTime", &server.tick_time.as_ms());
    if let Some(timeout) = server.session.min_timeout {
        set("minSessionTimeout", &timeout.as_ms());
    }
    if let Some(timeout) = server.session.max_timeout {
        set("maxSessionTimeout", &timeout.as_ms());
    }
    set("maxClientCnxns", &server.limits.max_client_connections);
    if let Some(bytes) = server.limits.max_request_bytes.as_ref().and_then(|quantity| quantity.as_u64()) {
        set("jute.maxbuffer", &bytes);
    }
    set("4lw.commands.whitelist", &words(ensemble));
    set("admin.serverPort", &HTTP_PORT.1);
    match server.console {
        Console::Off => set("zke.console", &"off"),
        // `Read` is the default of zkd. A line for it would change the configuration of existing ensembles.
        Console::Read => {}
        Console::Write => set("zke.console", &"write"),
    }
    access_settings::settings(ensemble).for_each(|(key, value)| set(key, &value));
    ensemble.follow().into_iter().flat_map(follow::settings).for_each(|(key, value)| set(key, &value));
    set("zke.mode", &"managed");
    set("zke.ensemble", &format_args!("{}/{}", ensemble.names.namespace, ensemble.names.name));
    set("zke.peerPort", &PEER_PORT.1);
    set("zke.adminPort", &ADMIN_PORT.1);
    set("zke.tlsDir", &TLS_PATH);
    set("zke.peerAddress", &ensemble.names.peer_address("{pod}"));
    // The extra keys come last, because they override the defaults of fields.
    for (key, value) in &server.extra_config {
        set(key, &value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r"));
    }
    text
}

fn words(ensemble: &Ensemble) -> String {
    if ensemble.spec.server.four_letter_words.contains(&zke_api::FourLetterWord::All) {
        return "*".to_owned();
    }
    let words = ensemble.spec.server.four_letter_words.iter();
    words.map(|word| format!("{word:?}").to_lowercase()).collect::<Vec<_>>().join(",")
}
