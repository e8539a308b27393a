//! Applies the operator's [`Briefing`]: it fences a disk with outdated or foreign data, notices a restored copy, and finds
//! other members without DNS.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use zke_admin::briefing::{Briefing, FILE};
use zke_consensus::MemberHandle;
use zke_net::resolver::Resolver;

use super::LIVE_INTERVAL;
use crate::config::Config;
use crate::files::followed_files::FollowedFiles;

/// Applies the file once, and then starts a task that applies each change until the process ends. Call this before
/// clients can connect.
pub(crate) async fn follow(config: &Config, member: MemberHandle, resolver: Arc<Resolver>) {
    let Some(file) = config.live_file.as_ref().map(|settings| settings.with_file_name(FILE)) else {
        return member.set_claim(None);
    };
    // The first contents must be applied, even if they are empty.
    let followed = FollowedFiles::new("facts from the operator", None);
    let pod = member.status().name;
    let apply = move |briefing: &Option<Briefing>| {
        let Some(briefing) = briefing else { return Ok(()) };
        let parse = |id: &String| id.parse().ok();
        member.set_claim(briefing.claim_uids.get(&pod).cloned());
        member.fence(
            briefing.former_ids.iter().filter_map(parse).collect(),
            briefing.ensemble_id.as_ref().and_then(parse),
        );
        resolver.announce(briefing.addresses.clone());
        Ok(())
    };
    let first = read(file.clone()).await;
    followed.reload(|| first.map(Some), &apply);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(LIVE_INTERVAL).await;
            let next = read(file.clone()).await;
            followed.reload(|| next.map(Some), &apply);
        }
    });
}

async fn read(file: PathBuf) -> io::Result<Briefing> {
    match tokio::task::spawn_blocking(|| fs::read(file)).await? {
        // An operator of an earlier release writes no such file.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Briefing::default()),
        json => Ok(serde_json::from_slice(&json?)?),
    }
}
