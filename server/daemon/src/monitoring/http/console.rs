//! Derives the settings of the console from the configuration.

use std::sync::Arc;

use zke_console::{Console, Mode, Settings};

use crate::config::{ClientAuth, Ensemble};
use crate::daemon::Daemon;

pub fn of(daemon: &Daemon) -> Arc<Console> {
    let config = &daemon.config;
    let tls = config.security.tls.as_ref();
    let host = config.admin_http.as_ref().and_then(|listen| listen.host.as_ref());
    let settings = Settings {
        mode: if config.admin_http.is_some() { config.console } else { Mode::Off },
        ensemble: match &config.ensemble {
            Ensemble::Managed(managed) => Some(format!("{}/{}", managed.namespace, managed.ensemble)),
            Ensemble::Standalone | Ensemble::ZooCfg { .. } => None,
        },
        address: host.and_then(|host| host.to_string().trim_matches(['[', ']']).parse().ok()),
        needs_certificate: (config.clients.is_none() || config.security.requires_tls)
            && tls.is_some_and(|tls| tls.client_auth == ClientAuth::Need),
    };
    Console::new(Arc::clone(&daemon.clients), settings)
}
