//! `create`, with all of ZooKeeper's create modes. It never changes an existing znode.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::Args;
use serde_json::json;
use zke_wire::{Acl, CreateMode, ErrorCode, Request, Response};

use super::acl::{Entries, expect_hashes};
use super::write::{create_parents, data_argument, not_created};
use super::{in_session, path_to_change, wrong_answer};
use crate::common_args::duration;
use crate::exit::Exit;
use crate::output::{self, Format};
use crate::reach::Target;
use crate::reach::session::Session;

/// The longest TTL: servers keep it in 40 bits.
const TTL_MS_MAX: i64 = (1 << 40) - 1;

#[derive(Args)]
pub struct Create {
    /// The znode. With --sequential, the text before the number
    path: String,
    /// The data of the znode [default: none]
    #[arg(allow_negative_numbers = true)]
    data: Option<String>,
    /// Read the data from this file, or from standard input with -
    ///
    /// The limit is 64 MiB. The servers accept only as much as their jute.maxbuffer, about 1 MiB by default.
    #[arg(short, long, conflicts_with = "data")]
    file: Option<PathBuf>,
    /// Also create missing parents, which are open to everybody
    #[arg(short, long)]
    parents: bool,
    /// The ACL, for example sasl:alice:cdrwa,world:anyone:r. Can be repeated [default: world:anyone:cdrwa]
    #[arg(long, value_name = "SCHEME:ID:RIGHTS", value_parser = Entries::parse)]
    acl: Vec<Entries>,
    /// Append the next number of the parent's counter to the name
    #[arg(short, long)]
    sequential: bool,
    /// Keep running until Ctrl-C, and delete the znode then. This is not -e, which names the ensemble
    #[arg(long, conflicts_with_all = ["container", "ttl_ms"])]
    ephemeral: bool,
    /// With --ephemeral: delete the znode and exit after this time
    #[arg(long, value_name = "TIME", requires = "ephemeral", conflicts_with_all = ["container", "ttl_ms"], value_parser = duration)]
    hold: Option<Duration>,
    /// Let the servers delete the znode after its last child is deleted
    #[arg(short, long, conflicts_with_all = ["sequential", "ttl_ms"])]
    container: bool,
    /// Let the servers delete the znode if it has no children, and is unchanged for this time. A bare number is in ms
    #[arg(short = 't', long = "ttl", value_name = "TIME", value_parser = ttl_ms)]
    ttl_ms: Option<i64>,
}

impl Create {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        expect_hashes(&Entries::joined(&self.acl))?;
        let number = if self.sequential { "0" } else { "" };
        path_to_change(&format!("{}{number}", self.path))
            .map_err(|why| Exit::Usage.because(format!("cannot create {}: {why}", self.path)))?;
        let request = self.request(data_argument(self.data.as_deref(), self.file.as_deref())?);
        let work = async |session: &mut Session| {
            let path = self.create(session, request).await?;
            format.print(&json!({"path": path}), || format!("created {path}\n"))?;
            if self.ephemeral { self.keep(session, &path).await } else { Ok(()) }
        };
        in_session(target, work).await
    }

    fn request(&self, data: Option<Bytes>) -> Request {
        let path = self.path.clone();
        let acl = if self.acl.is_empty() { vec![Acl::open()] } else { Entries::joined(&self.acl) };
        let flags = |plain: CreateMode, sequential| if self.sequential { sequential } else { plain }.flags();
        if self.container {
            return Request::CreateContainer { path, data, acl, flags: CreateMode::Container.flags() };
        }
        if let Some(ttl_ms) = self.ttl_ms {
            let flags = flags(CreateMode::PersistentTtl, CreateMode::PersistentSequentialTtl);
            return Request::CreateTtl { path, data, acl, flags, ttl_ms };
        }
        let flags = match self.ephemeral {
            true => flags(CreateMode::Ephemeral, CreateMode::EphemeralSequential),
            false => flags(CreateMode::Persistent, CreateMode::PersistentSequential),
        };
        Request::Create { path, data, acl, flags, with_stat: false }
    }

    /// Returns the path of the new znode.
    async fn create(&self, session: &mut Session, request: Request) -> Result<String> {
        let what = format!("create {}", self.path);
        session.expect_fits(&what, &request).await?;
        if self.parents {
            create_parents(session, &self.path).await?;
        }
        match session.call(request).await? {
            Ok(Response::Create { path } | Response::Create2 { path, .. }) => Ok(path),
            Ok(_) => wrong_answer(),
            Err(ErrorCode::Unimplemented) if self.ttl_ms.is_some() => Err(Exit::Failed
                .because(format!("cannot {what}: a TTL needs extendedTypesEnabled=true on the servers"))),
            Err(code) => Err(not_created(&what, code)),
        }
    }

    /// Keeps the session alive. It has no watch, so only an error ends the wait for an event.
    async fn keep(&self, session: &mut Session, path: &str) -> Result<()> {
        if self.hold.is_none() {
            output::note(&format!("keeping {path}; press Ctrl-C to delete it"));
        }
        match tokio::time::timeout(self.hold.unwrap_or(Duration::MAX), session.event()).await {
            Ok(ended) => {
                ended.map(drop).with_context(|| format!("{path} is deleted when its session expires"))
            }
            Err(_) => Ok(()),
        }
    }
}

fn ttl_ms(text: &str) -> Result<i64, &'static str> {
    let ms = text.parse::<u128>().or_else(|_| duration(text).map(|time| time.as_millis()))?;
    i64::try_from(ms)
        .ok()
        .filter(|ms| (1..=TTL_MS_MAX).contains(ms))
        .ok_or("a TTL is between 1 ms and 34 years")
}
