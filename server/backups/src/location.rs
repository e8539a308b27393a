//! The locations and names of archives. A URL with an unknown scheme is never taken for a path.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::builder::{PathBufValueParser, TypedValueParser as _, ValueParser, ValueParserFactory};
use zke_storage::archive::EXTENSION;

use crate::encryption::Keys;
use crate::error::{Error, ErrorKind};

const ENCRYPTED_SUFFIX: &str = ".age";
/// The folder of the log archive at a destination, and the end of the names of its chunks.
pub(crate) const LOG_FOLDER: &str = "zke-log";
pub(crate) const CHUNK_SUFFIX: &str = ".zkl.age";

/// An archive, or a folder of archives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    File(PathBuf),
    Url(Url),
}

/// An object or a prefix in a bucket: `s3://BUCKET/KEY`, `gs://BUCKET/KEY` or `az://CONTAINER/KEY`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    pub service: Service,
    pub bucket: String,
    /// The literal key, without `/` at either end. It is empty for the whole bucket.
    pub key: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    S3,
    Azure,
    Gcs,
}

impl Url {
    /// Returns the URL of `path` below this prefix.
    pub fn join(&self, path: &str) -> Url {
        self.with_key(format!("{}/{path}", self.key).trim_matches('/'))
    }

    pub(crate) fn with_key(&self, key: &str) -> Url {
        Url { key: key.to_owned(), ..self.clone() }
    }

    /// The key without its last name.
    pub(crate) fn folder(&self) -> &str {
        self.key.rsplit_once('/').map_or("", |(folder, _)| folder)
    }
}

impl FromStr for Url {
    type Err = Error;

    fn from_str(text: &str) -> Result<Url, Error> {
        let invalid = |advice| Error::new(ErrorKind::InvalidRequest, format!("the URL is invalid: {advice}"));
        let (service, rest) = match text.split_once("://") {
            Some(("s3", rest)) => (Service::S3, rest),
            Some(("az", rest)) => (Service::Azure, rest),
            Some(("gs", rest)) => (Service::Gcs, rest),
            _ => return Err(invalid("use s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH")),
        };
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if !bucket.starts_with(char::is_alphanumeric)
            || !bucket.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        {
            return Err(invalid("the name of the bucket must follow ://, without an endpoint or keys"));
        }
        let key = object_store::path::Path::parse(key).map_err(|_| {
            invalid("its path must not contain '//', control characters, or the names '.' and '..'")
        })?;
        Ok(Url { service, bucket: bucket.to_owned(), key: key.into() })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.service {
            Service::S3 => "s3",
            Service::Azure => "az",
            Service::Gcs => "gs",
        };
        let slash = if self.key.is_empty() { "" } else { "/" };
        write!(out, "{scheme}://{}{slash}{}", self.bucket, self.key)
    }
}

impl Location {
    /// Returns the location of `path` in this folder. An empty path stands for this location itself.
    pub fn join(&self, path: &str) -> Location {
        match self {
            _ if path.is_empty() => self.clone(),
            Location::File(folder) => Location::File(folder.join(path)),
            Location::Url(url) => Location::Url(url.join(path)),
        }
    }
}

impl Location {
    /// Checks a place to which archives are written. Archives that are in such a place can still be read.
    ///
    /// # Errors
    /// If the text was probably not meant as a path or a prefix, so that backups would go where nobody looks for them.
    pub fn expect_destination(&self) -> Result<(), Error> {
        let text = self.to_string();
        let first = text.split('/').next().unwrap_or_default();
        let is_remote =
            first.ends_with(':') || first.split_once('@').is_some_and(|(_, host)| host.contains(':'));
        let problem = if text.contains(" #") || text.contains("\t#") {
            "a comment has become a part of it: write the comment on a line of its own"
        } else if is_remote && matches!(self, Location::File(_)) {
            "it would be a folder on this machine: mount the remote folder, or use a bucket. For a local folder with \
             this name, begin with ./"
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::InvalidRequest, format!("cannot write to {text:?}, because {problem}")))
    }
}

impl FromStr for Location {
    type Err = Error;

    fn from_str(text: &str) -> Result<Location, Error> {
        match text.split_once("://") {
            Some((scheme, _)) if !scheme.contains('/') => text.parse().map(Location::Url),
            // A mistyped URL must not become a local folder.
            _ if ["s3:", "az:", "gs:/"].iter().any(|scheme| text.starts_with(scheme)) => {
                text.parse().map(Location::Url)
            }
            _ => Ok(Location::File(text.into())),
        }
    }
}

/// Accepts also paths that are not UTF-8.
impl ValueParserFactory for Location {
    type Parser = ValueParser;

    fn value_parser() -> ValueParser {
        ValueParser::new(PathBufValueParser::new().try_map(|path| match path.to_str() {
            Some(text) => Location::from_str(text),
            None => Ok(Location::File(path)),
        }))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::File(path) => path.display().fmt(out),
            Location::Url(url) => url.fmt(out),
        }
    }
}

/// Returns the file name of a backup that is written with these keys.
pub fn archive_name(name: &str, keys: Option<&Keys>) -> String {
    format!("{name}.{EXTENSION}{}", if keys.is_some() { ENCRYPTED_SUFFIX } else { "" })
}

/// Whether a path ends like an [`archive_name`].
pub fn is_archive(path: &str) -> bool {
    let plain = path.strip_suffix(ENCRYPTED_SUFFIX).unwrap_or(path);
    plain.rsplit_once('.').is_some_and(|(_, extension)| extension == EXTENSION)
}

/// Whether a name is the id of an ensemble, and thus that of its folder at a destination.
pub fn is_ensemble_folder(name: &str) -> bool {
    name.len() == 32 && name.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Whether a path ends with the folder of a log archive.
pub(crate) fn is_log_folder(path: &str) -> bool {
    path.rsplit('/').next() == Some(LOG_FOLDER)
}

/// Whether an [`archive_name`] is that of an encrypted backup.
pub fn is_encrypted(path: &str) -> bool {
    path.ends_with(ENCRYPTED_SUFFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_a_path_or_a_url_of_a_known_service() {
        for (prefix, joined) in
            [("s3://b", "s3://b/x"), ("s3://b/", "s3://b/x"), ("az://c/a b/", "az://c/a b/x")]
        {
            assert_eq!(prefix.parse::<Url>().unwrap().join("x").to_string(), joined);
        }
        for path in ["a.zks", "/b/s3:", "./s3://b"] {
            assert_eq!(path.parse(), Ok(Location::File(path.into())));
        }
        for bad in [
            "gcs://b/x",
            "s3:/b",
            "https://host/b",
            "s3://",
            "s3://host:9000/b",
            "s3://b/a/../c",
            "s3://b/a//c",
        ] {
            assert_eq!(bad.parse::<Location>().unwrap_err().kind, ErrorKind::InvalidRequest, "{bad}");
        }
    }
}
