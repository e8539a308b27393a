//! The tree that a command reads: the live one, or that of a backup. Both answer the same requests, so a command prints
//! the same for both.

use anyhow::Result;
use clap::Args;
use zke_wire::Request;

use super::saved::{Part, SavedTree};
use super::{in_session, wrong_answer};
use crate::reach::ConnectOptions;
use crate::reach::bucket::BucketOptions;
use crate::reach::session::{Answer, Session};

/// A tree that answers read requests.
pub trait Readable {
    /// Answers up to [`BATCH`](crate::reach::session::BATCH) requests, in their order.
    async fn answers(&mut self, requests: impl Iterator<Item = Request>) -> Result<Vec<Answer>>;
}

#[derive(Args)]
pub struct Source {
    /// Read this backup instead of the live tree. No server is needed, and ACLs hide nothing
    #[arg(long, value_name = "FILE|URL|ZKBACKUP")]
    backup: Option<String>,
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
        let Some(backup) = &self.backup else {
            self.bucket.expect_unused("name the backup with --backup")?;
            let target = place.find(None).await?;
            return in_session(&target, async |session| work(&mut OpenTree::Live(session)).await).await;
        };
        work(&mut OpenTree::Saved(SavedTree::load(place, backup, &self.bucket, part).await?)).await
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
