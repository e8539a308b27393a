//! `watch`. It continues on another member after a lost connection, and reports that events may be missing.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use jiff::Timestamp;
use serde_json::json;
use zke_wire::{ErrorCode, Request, Zxid};

use super::path;
use crate::exit::{Exit, interruptible};
use crate::output::{self, Format, PLAIN, paint};
use crate::reach::Target;
use crate::reach::session::{Session, refused};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args)]
pub struct Watch {
    /// The znode. It does not have to exist yet
    #[arg(value_parser = path)]
    path: String,
    /// Also watch all descendants of the znode
    #[arg(short, short_alias = 'R', long)]
    recursive: bool,
    /// Exit after this many changes
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

impl Watch {
    pub async fn run(&self, target: &Target<'_>, format: Format) -> Result<()> {
        let mut session = self.begin(target).await?;
        output::note(&format!("watching {}; press Ctrl-C to stop", self.path));
        let result = interruptible(self.follow(target, &mut session, format)).await;
        session.close().await;
        result
    }

    async fn begin(&self, target: &Target<'_>) -> Result<Session> {
        let (mut session, what) = (Session::open(target).await?, format!("watch {}", self.path));
        // Check the ACL first: the server accepts a watch on an unreadable node, but never sends an event.
        if session.call(Request::Exists { path: self.path.clone(), watch: false }).await?
            == Err(ErrorCode::NoAuth)
        {
            session.close().await;
            return Err(refused(&what, ErrorCode::NoAuth));
        }
        session
            .expect(&what, Request::AddWatch { path: self.path.clone(), mode: self.recursive.into() })
            .await?;
        Ok(session)
    }

    async fn follow(&self, target: &Target<'_>, session: &mut Session, format: Format) -> Result<()> {
        let mut seen = 0;
        while Some(seen) != self.count {
            if let Ok((zxid, event)) = session.event().await {
                print(format, &format!("{:?}", event.kind), &event.path, Some(zxid))?;
                seen += 1;
                continue;
            }
            print(format, "Disconnected", &self.path, None)?;
            *session = loop {
                match self.begin(target).await {
                    Err(error) if Exit::of(&error) == Exit::Unavailable => {
                        tokio::time::sleep(RETRY_INTERVAL).await
                    }
                    begun => break begun?,
                }
            };
            print(format, "Reconnected", &self.path, None)?;
            output::note("warning: changes during the interruption are not shown");
        }
        Ok(())
    }
}

fn print(format: Format, event: &str, path: &str, zxid: Option<Zxid>) -> Result<()> {
    let time = format!("{:.3}", Timestamp::now());
    // ZooKeeper before 3.9 sends -1 as the zxid of an event.
    let zxid = zxid.filter(|zxid| zxid.0 >= 0).map(|zxid| zxid.to_string());
    let line = || format!("{time}  {event:<19}  {}\n", paint(PLAIN, path));
    format.print_next(&json!({"time": time, "event": event, "path": path, "zxid": zxid}), line)
}
