//! The address of an archive or of a folder, as the user writes it.

use std::fmt;
use std::str::FromStr;

use anyhow::{Error, Result};
use zke_api::StoredArchive;
use zke_backups::{Location, Url, is_ensemble_folder};

use super::claim::OnClaim;
use crate::exit::Exit;

/// An archive, or a folder of archives.
#[derive(Clone, Debug, PartialEq)]
pub enum Address {
    /// `pvc://CLAIM/PATH`, which only a pod can open.
    Claim(OnClaim),
    Direct(Location),
}

impl Address {
    pub fn of(archive: &StoredArchive) -> Result<Self> {
        Ok(archive.destination.address().parse::<Self>()?.join(&archive.path))
    }

    pub fn join(&self, path: &str) -> Self {
        match self {
            Self::Direct(location) => Self::Direct(location.join(path)),
            Self::Claim(folder) => {
                let path = format!("{}/{path}", folder.path).trim_matches('/').to_owned();
                Self::Claim(OnClaim { path, ..folder.clone() })
            }
        }
    }

    pub fn url(&self) -> Option<&Url> {
        if let Self::Direct(Location::Url(url)) = self { Some(url) } else { None }
    }

    /// Returns the destination of an archive: its address without the file and the folder of the ensemble's id.
    pub fn destination(&self) -> Self {
        let above = |path: &str| {
            let mut names: Vec<_> = path.split('/').collect();
            names.pop();
            names.pop_if(|name| is_ensemble_folder(name));
            names.join("/")
        };
        match self {
            Self::Claim(file) => Self::Claim(OnClaim { path: above(&file.path), ..file.clone() }),
            Self::Direct(Location::Url(url)) => {
                Self::Direct(Location::Url(Url { key: above(&url.key), ..url.clone() }))
            }
            Self::Direct(file) => Self::Direct(Location::File(above(&file.to_string()).into())),
        }
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let Some(rest) = text.strip_prefix("pvc://") else { return Ok(Self::Direct(text.parse()?)) };
        let rest = rest.trim_end_matches('/');
        if rest.split('/').any(|name| ["", ".", ".."].contains(&name)) {
            return Err(Exit::Usage
                .because("the URL is invalid: use pvc://CLAIM/PATH, without the names '.' and '..'"));
        }
        let (claim, path) = rest.split_once('/').unwrap_or((rest, ""));
        Ok(Self::Claim(OnClaim { claim: claim.to_owned(), path: path.to_owned() }))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(OnClaim { claim, path }) => {
                out.write_str(format!("pvc://{claim}/{path}").trim_end_matches('/'))
            }
            Self::Direct(location) => location.fmt(out),
        }
    }
}
