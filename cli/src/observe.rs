//! The commands that inspect an ensemble and change nothing.

pub mod backups;
pub mod console;
pub mod report;
pub mod session_details;
pub mod sessions;
pub mod status;
pub mod top;

use std::collections::BTreeSet;

use serde::Serialize;
use zke_admin::insight::Summary;

use crate::reach::Target;

/// A value, and the member that reported it.
#[derive(Serialize)]
struct FromMember<T> {
    member: String,
    #[serde(flatten)]
    value: T,
}

fn of<T>(member: &str, values: impl IntoIterator<Item = T>) -> impl Iterator<Item = FromMember<T>> {
    values.into_iter().map(|value| FromMember { member: member.to_owned(), value })
}

/// Returns a note if some members have not answered at all. Not needed in Kubernetes, where all members are queried.
fn left_out(target: &Target<'_>, answered: &[Summary]) -> Option<String> {
    let peers = answered.iter().flat_map(|one| &one.peers).map(|peer| peer.name.as_str());
    let missing: BTreeSet<_> = peers.filter(|name| answered.iter().all(|one| one.name != *name)).collect();
    (!target.place.is_kubernetes() && !missing.is_empty()).then(|| {
        let names = Vec::from_iter(missing).join(", ");
        format!("The clients of {names} are not shown. Start all servers and list them in --hosts.")
    })
}

/// Returns the names of the members, or `None` without any.
fn names<'a>(members: impl Iterator<Item = &'a Summary>) -> Option<String> {
    let names: BTreeSet<_> = members.map(|member| member.name.as_str()).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}
