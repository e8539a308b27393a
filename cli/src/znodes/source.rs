//! The tree that a command reads: the live one, or that of a backup or a past moment. All answer the same requests, so a
//! command prints the same for each.

use anyhow::Result;
use clap::Args;
use zke_backups::Moment;
use zke_wire::Request;

use super::saved::{self, Collector, Part, SavedTree};
use super::{in_session, wrong_answer};
use crate::backups::archive::Located;
use crate::backups::bucket::BucketOptions;
use crate::backups::log::ArchivedLog;
use crate::common_args::moment;
use crate::reach::ConnectOptions;
use crate::reach::session::{Answer, Session};

/// A tree that answers read requests.
pub trait Readable {
    /// Answers up to [`BATCH`](crate::reach::session::BATCH) requests, in their order.
    async fn answers(&mut self, requests: impl Iterator<Item = Request>) -> Result<Vec<Answer>>;
}

#[derive(Args)]
pub struct Source {
    /// Read this backup. No server is needed for it, and ACLs hide nothing. With --at, it can be a destination
    #[arg(long, value_name = "FILE|URL|ZKBACKUP")]
    backup: Option<String>,
    /// Replay the archived log to this moment: a time with its zone, '10m ago', a zxid, 'before ZXID' or latest
    #[arg(long, value_name = "MOMENT", value_parser = moment)]
    at: Option<Moment>,
    /// With --at: the ensemble that was backed up [default: the ZkEnsemble, or the only one]
    #[arg(long, value_name = "NAMESPACE/NAME|ID", requires = "at")]
    of: Option<String>,
    #[command(flatten)]
    bucket: BucketOptions,
}

pub enum OpenTree<'a> {
    Live(&'a mut Session),
    Saved(SavedTree),
}

impl Source {
    /// Runs `work`, which may read only `part` of the tree.
    pub async fn read<T>(
        &self,
        place: &ConnectOptions,
        part: Part<'_>,
        work: impl AsyncFnOnce(&mut OpenTree<'_>) -> Result<T>,
    ) -> Result<T> {
        match self.saved(place, part.root, SavedTree::of(part)).await? {
            Some(saved) => work(&mut OpenTree::Saved(saved)).await,
            None => {
                in_session(&place.find(None).await?, async |session| work(&mut OpenTree::Live(session)).await)
                    .await
            }
        }
    }

    /// Adds the subtree `root` of the backup or the moment to `empty`. Returns `None` if neither is named.
    pub async fn saved<C: Collector>(
        &self,
        place: &ConnectOptions,
        root: &str,
        empty: C,
    ) -> Result<Option<C>> {
        match (self.at, self.backup.as_deref()) {
            (Some(at), backup) => {
                let log = ArchivedLog::find(place, backup, self.of.as_deref(), &self.bucket).await?;
                saved::replay(log, at, root, empty).await.map(Some)
            }
            (None, Some(backup)) => {
                saved::load(Located::find(place, backup, &self.bucket).await?, root, empty).await.map(Some)
            }
            (None, None) => {
                self.bucket.expect_unused("name the backup with --backup, or a moment with --at")?;
                Ok(None)
            }
        }
    }

    pub async fn call(&self, place: &ConnectOptions, part: Part<'_>, request: Request) -> Result<Answer> {
        let mut answers =
            self.read(place, part, async |tree| tree.answers([request].into_iter()).await).await?;
        answers.pop().map_or_else(wrong_answer, Ok)
    }
}

impl Readable for Session {
    async fn answers(&mut self, requests: impl Iterator<Item = Request>) -> Result<Vec<Answer>> {
        self.batch(requests).await
    }
}

impl Readable for OpenTree<'_> {
    async fn answers(&mut self, requests: impl Iterator<Item = Request>) -> Result<Vec<Answer>> {
        match self {
            Self::Live(session) => session.batch(requests).await,
            Self::Saved(tree) => Ok(requests.map(|request| tree.answer(&request)).collect()),
        }
    }
}
