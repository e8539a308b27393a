//! The directories in a `zoo.cfg`, for commands. Other lines are not checked, so that they cannot prevent a repair.

use std::path::{Path, PathBuf};

use crate::ConfigError;
use crate::settings::Settings;
use crate::zoo_cfg::{Directories, is_standalone, take_socket_file};

/// The places of a server's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    pub data_dir: PathBuf,
    /// `None` if the log is in `data_dir`.
    pub log_dir: Option<PathBuf>,
    pub admin_socket: PathBuf,
    /// Whether the server belongs to an ensemble with `server.N` lines.
    pub has_servers: bool,
}

impl Layout {
    /// Reads the `text` of `file`. As for a server, the variables `ZKD_…` have priority.
    ///
    /// # Errors
    /// If there is no `dataDir`.
    pub fn of(
        file: &Path,
        text: &str,
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        let mut settings = Settings::new(&[]);
        settings.add_file(file, text);
        settings.add_environment(variables);
        let Directories { data, log } = Directories::take(&mut settings, file)?;
        let servers = settings.take_prefixed("server.");
        let has_servers = settings.take("dynamicConfigFile").is_some()
            || !is_standalone(&settings, &servers).unwrap_or(false);
        let admin_socket = data.join(take_socket_file(&mut settings)?);
        Ok(Self { admin_socket, log_dir: (log != data).then_some(log), data_dir: data, has_servers })
    }
}
