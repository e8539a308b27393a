//! The settings and secrets with which backups are read and written.

use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::encryption::Keys;
use crate::error::Error;
use crate::location::{Location, Service};

/// The keys of a store and of its archives. It has no `Debug`, because it contains secrets.
#[derive(Clone, Default)]
pub struct Access {
    /// The settings of the store, named like environment variables. Spaces and line breaks around a value are ignored.
    pub variables: BTreeMap<String, String>,
    /// Certificates that are trusted in addition to the public ones. It may be empty.
    pub ca_pem: Option<Vec<u8>>,
    pub keys: Option<Keys>,
}

impl Access {
    /// Returns a warning if the endpoint seems to name the bucket. Requests would name it twice, so the store would put
    /// the backups into another folder, and could not list them.
    pub fn endpoint_warning(&self, location: &Location) -> Option<String> {
        let Location::Url(url) = location else { return None };
        let (host, path) = self.endpoint(url.service)?;
        let bucket = url.bucket.as_str();
        let in_path = path.split('/').filter(|name| *name == bucket).count();
        let is_named = match url.service {
            Service::S3 if self.variable("AWS_VIRTUAL_HOSTED_STYLE_REQUEST") == Some("true") => in_path > 0,
            Service::S3 | Service::Gcs => in_path > 0 || host.starts_with(&format!("{bucket}.")),
            // The path of an emulator begins with the account.
            Service::Azure => {
                in_path > usize::from(self.variable("AZURE_STORAGE_ACCOUNT_NAME") == Some(bucket))
            }
        };
        is_named.then(|| format!(
            "the endpoint contains the name of the bucket {bucket}, so backups may be stored under another path, and be missing \
             from lists. If it is the address of the bucket, use that of the store instead, as docs/tasks/buckets.md describes"
        ))
    }

    /// Returns the host, with its port, and the path of the endpoint.
    pub(crate) fn endpoint(&self, service: Service) -> Option<(&str, &str)> {
        let names: &[&str] = match service {
            Service::S3 => &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"],
            Service::Azure => &["AZURE_STORAGE_ENDPOINT"],
            Service::Gcs => &["GOOGLE_BASE_URL"],
        };
        let (_, rest) = names.iter().find_map(|name| self.variable(name))?.split_once("://")?;
        Some(rest.split_once('/').unwrap_or((rest, "")))
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        Some(self.variables.get(name)?.trim()).filter(|value| !value.is_empty())
    }
}

// No doc comment: clap would show it as the description of the command.
#[derive(Debug, Clone, Default, Args)]
pub struct StoreArgs {
    /// The private CA of the object store, in PEM format. The keys of the store come from AWS_*, AZURE_* or GOOGLE_* variables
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
            zke_net::bounded::read_settings(path)
                .map_err(|error| Error::io(format_args!("read {}", path.display()), &error))
        };
        let parse = |path: &Path| Keys::parse(&read(path)?);
        let variables = env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| {
                ["AWS_", "AZURE_", "GOOGLE_", "GCE_", "ZKE_STORE_"]
                    .iter()
                    .any(|prefix| name.starts_with(prefix))
            });
        Ok(Access {
            variables: variables.collect(),
            ca_pem: self.store_ca_file.as_deref().map(read).transpose()?,
            keys: self.backup_key_file.as_deref().map(parse).transpose()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_with_the_name_of_the_bucket_gets_a_warning() {
        for (url, endpoint, is_virtual, warns) in [
            ("s3://safe", "https://safe.s3.example", "", true),
            ("s3://safe", "https://s3.example/safe/", "", true),
            ("s3://safe", "https://safe.s3.example", "true", false),
            ("s3://safe", "https://safety.example/unsafe", "", false),
            ("az://safe", "https://safe.blob.example", "", false),
            ("az://safe", "https://acme.blob.example/safe", "", true),
        ] {
            let variables = [
                ("AWS_ENDPOINT_URL", endpoint),
                ("AZURE_STORAGE_ENDPOINT", endpoint),
                ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", is_virtual),
            ];
            let access = Access {
                variables: variables.map(|(name, value)| (name.into(), value.into())).into(),
                ..Access::default()
            };
            assert_eq!(access.endpoint_warning(&url.parse().unwrap()).is_some(), warns, "{endpoint}");
        }
    }
}
