//! The configuration of a server: the command line, and a ZooKeeper `zoo.cfg` or the file that our operator writes.
//!
//! [`zke_config`] has the rules for the values.
//!
//! Reads the named files, ZooKeeper's start scripts and `myid` once. Opens no port, resolves no name and creates no
//! file.

mod arguments;
mod check;
pub mod dev;
mod image_volumes;
mod official_image;
mod old_files;
mod other_images;
mod server_lists;
mod start_scripts;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::{env, fs};

pub use arguments::Arguments;
pub use arguments::property;
pub use check::{Report, check, check_image};
pub use zke_config::*;
pub use zke_wire::{Address, Host, Listen, Role, Server, ServerId};

use crate::files::text_file::{self, NotUtf8};
use settings::Settings;
use zoo_cfg::Trusted;

/// Returns the settings that this server writes into log entries while it leads. Under the operator, clients
/// cannot change the ensemble.
pub fn replicated(config: &Config) -> zke_tree::Settings {
    zke_tree::Settings {
        enforce_quota: config.enforce_quota,
        reconfig_enabled: config.reconfig_enabled && !matches!(config.ensemble, Ensemble::Managed(_)),
        single_voter_allowed: !config.standalone_enabled,
    }
}

/// A configuration, and warnings about settings that have no effect.
#[derive(Debug, Clone, PartialEq)]
pub struct Loaded {
    pub config: Config,
    /// The warnings, each one sentence with file and line. They are logged after logging is set up.
    pub warnings: Vec<String>,
}

/// Reads the configuration that the command line names.
///
/// # Errors
/// [`ConfigError`] if a file cannot be read, or if a setting is invalid or unsupported.
pub fn load(arguments: &Arguments) -> Result<Loaded, ConfigError> {
    load_with(arguments, &variables().collect())
}

/// Reads only the directories of a configuration.
pub fn layout(file: &Path) -> Result<Layout, ConfigError> {
    Layout::of(file, &read_text(file)?, variables())
}

/// Like [`layout`], for the file of an Apache ZooKeeper, to which the variables of zkd do not apply.
pub fn zookeeper_layout(file: &Path) -> Result<Layout, ConfigError> {
    Layout::of(file, &read_text(file)?, std::iter::empty())
}

pub fn variables() -> impl Iterator<Item = (String, String)> {
    env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

fn load_with(arguments: &Arguments, variables: &BTreeMap<String, String>) -> Result<Loaded, ConfigError> {
    let mut settings = new_settings(&arguments.properties);
    let environment = variables.clone().into_iter();
    let config = match (&arguments.config, &arguments.data_dir) {
        (Some(file), _) => {
            settings.add_file(file, &read_text(file)?);
            let second_file = settings.peek("dynamicConfigFile").map(PathBuf::from);
            read_dynamic_file(&mut settings)?;
            add_variables(&mut settings, file, variables)?;
            let pod = arguments.pod_name.as_deref();
            let config = zoo_cfg::config(&mut settings, file, pod, Trusted::Loopback, read_myid)?;
            let live_file = second_file.filter(|_| matches!(config.ensemble, Ensemble::Managed(_)));
            Config { live_file, ..config }
        }
        (None, Some(data_dir)) => {
            settings.add_environment(environment);
            start_scripts::check_variables(&mut settings, variables, None)?;
            zoo_cfg::standalone(&mut settings, data_dir)?
        }
        (None, None) => {
            official_image::Variables::of(environment).ok_or(ConfigError::NotGiven)?.config(&mut settings)?
        }
    };
    Ok(Loaded { config, warnings: settings.into_warnings() })
}

/// Adds the environment to the settings of `file`, and checks that no option for ZooKeeper's JVM is lost.
fn add_variables(
    settings: &mut Settings,
    file: &Path,
    variables: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    settings.add_environment(variables.clone().into_iter());
    let place = "the configuration file";
    start_scripts::refuse_lost_options(settings, file, place)?;
    let unless_managed = settings.peek("zke.mode").is_none().then_some(place);
    start_scripts::check_variables(settings, variables, unless_managed)
}

/// Reads the file with the settings that change while a managed member runs. A missing key gets its default.
pub(crate) fn read_live(file: &Path, config: &Config) -> Result<Live, ConfigError> {
    let mut settings = new_settings(&[]);
    settings.add_file(file, &read_text(file)?);
    Live::take(&mut settings, &config.client_options)
}

/// Begins the settings of this build with the properties of the command line.
fn new_settings(properties: &[(String, String)]) -> Settings {
    let settings = Settings::new(properties);
    #[cfg(feature = "kerberos")]
    let settings = settings.with_kerberos();
    settings
}

/// Parses `text` as the configuration file `file`, without reading any file.
#[cfg(any(test, fuzzing))]
pub(crate) fn of_text(file: &Path, text: &str) -> Result<Loaded, ConfigError> {
    let mut settings = new_settings(&[]);
    settings.add_file(file, text);
    let config =
        zoo_cfg::config(&mut settings, file, Some("pod-0"), Trusted::Loopback, |_| Ok("1".to_owned()))?;
    Ok(Loaded { config, warnings: settings.into_warnings() })
}

/// Reads the dynamic configuration file, if the main file names one. As in ZooKeeper, the servers are then listed only
/// in the dynamic file.
fn read_dynamic_file(settings: &mut Settings) -> Result<(), ConfigError> {
    let Some(setting) = settings.take("dynamicConfigFile") else { return Ok(()) };
    if let Some(server) = settings.prefixed("server.").next() {
        return Err(server
            .refused("dynamicConfigFile names the file for the servers: write all server.N lines there"));
    }
    let path = setting.path()?;
    settings.add_file(&path, &read_text(&path)?);
    Ok(())
}

fn read_text(path: &Path) -> Result<String, ConfigError> {
    text_file::read(path, NotUtf8::Latin1)
        .map_err(|source| ConfigError::Read { path: path.to_owned(), source })
}

pub fn read_myid(data_dir: &Path) -> Result<String, ConfigError> {
    let path = data_dir.join(myid::FILE);
    let line = fs::read(&path).and_then(|content| myid::first_line(&content));
    let advice = match data_dir.try_exists() {
        Ok(false) => {
            "its directory does not exist. Check dataDir and its volume. On a new server, create the directory, and \
             write the N of its server.N line into this file"
        }
        _ => "write the N of this server's own server.N line into it",
    };
    line.map_err(|source| ConfigError::ReadMyId { path, advice, source })
}

/// Like [`read_myid`]. Only a file that does not exist is replaced by `default`.
pub fn read_myid_or(data_dir: &Path, default: Option<&str>) -> Result<String, ConfigError> {
    match (read_myid(data_dir), default) {
        (Err(ConfigError::ReadMyId { source, .. }), Some(id)) if source.kind() == ErrorKind::NotFound => {
            Ok(id.to_owned())
        }
        (read, _) => read,
    }
}
