//! The settings and secrets with which backups are read and written.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use clap::Args;

use crate::encryption::Keys;
use crate::error::Error;

/// The keys of a store and of its archives. It has no `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Access {
    /// The settings of the store, named like environment variables. Spaces and line breaks around a value are ignored.
    pub variables: BTreeMap<String, String>,
    /// Certificates that are trusted in addition to the public ones. It may be empty.
    pub ca_pem: Option<Vec<u8>>,
    pub keys: Option<Keys>,
}

// No doc comment: clap would show it as the description of the command.
#[derive(Debug, Clone, Default, Args)]
pub struct StoreArgs {
    /// The private CA of the object store, in PEM format. The keys of the store come from AWS_* or AZURE_* variables
    #[arg(long, value_name = "FILE", env = "ZKE_STORE_CA_FILE")]
    pub store_ca_file: Option<PathBuf>,
    /// The keys of encrypted backups, as age-keygen writes them
    #[arg(long, value_name = "FILE", env = "ZKE_BACKUP_KEY_FILE")]
    pub backup_key_file: Option<PathBuf>,
}

impl StoreArgs {
    /// Reads both files and the environment.
    pub fn load(&self) -> Result<Access, Error> {
        let read = |path: &Path| {
            fs::read(path).map_err(|error| Error::io(format_args!("read {}", path.display()), &error))
        };
        let parse = |path: &Path| Keys::parse(&String::from_utf8_lossy(&read(path)?));
        let variables = env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| {
                ["AWS_", "AZURE_", "ZKE_STORE_"].iter().any(|prefix| name.starts_with(prefix))
            });
        Ok(Access {
            variables: variables.collect(),
            ca_pem: self.store_ca_file.as_deref().map(read).transpose()?,
            keys: self.backup_key_file.as_deref().map(parse).transpose()?,
        })
    }
}
