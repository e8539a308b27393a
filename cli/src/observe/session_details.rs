//! Everything about one session, from the member that has its client.

use anyhow::Result;
use futures::future::join_all;
use zke_admin::insight::{ConnectionDetails, SessionDetails, Summary};

use crate::output::{BOLD, PLAIN, age, paint, paragraphs, table, time};
use crate::reach::member::Member;
use crate::reach::{Target, answered};

/// Returns the answers of the members that have the session. The first one knows the most.
pub async fn collect<'a>(
    target: &Target<'_>,
    members: &[(&'a Member, Summary)],
    id: u64,
) -> Result<Vec<(&'a Member, SessionDetails)>> {
    let able = members.iter().filter(|(_, summary)| summary.has_session_details);
    let answers =
        join_all(able.map(async |(member, summary)| (*member, target.session(member, summary, id).await)))
            .await;
    if answers.is_empty() {
        return Ok(Vec::new());
    }
    let found = answered(answers)?.into_iter().filter_map(|(member, details)| Some((member, details?)));
    let mut found: Vec<_> = found.collect();
    found.sort_by_key(|(_, details)| details.connection.is_none());
    // All members have the paths, but the caller may have other rights at each.
    let paths = found.iter().find_map(|(_, details)| details.ephemeral_paths.clone());
    if let Some((_, first)) = found.first_mut() {
        first.ephemeral_paths = paths;
    }
    Ok(found)
}

/// Describes the session and its client, and lists up to `limit` ephemeral nodes.
pub fn text(target: &Target<'_>, details: &SessionDetails, limit: usize) -> String {
    let mut facts = vec![("Session", details.session.clone()), ("Timeout", age(details.timeout_ms))];
    match &details.connection {
        Some(ConnectionDetails {
            client,
            tls,
            users,
            connected_ms,
            requests,
            queued,
            max_latency_ms,
            ..
        }) => {
            facts.extend([
                ("Client", format!("{client}{}", if *tls { " with TLS" } else { "" })),
                ("Users", users.as_ref().map_or_else(|| hidden(target), |users| users.join(", "))),
                ("Connected", time(connected_ms.cast_signed())),
                ("Requests", format!("{requests}, {queued} pending, highest latency {max_latency_ms} ms")),
            ]);
        }
        None => facts.push(("Client", "not connected to a member that has answered".to_owned())),
    }
    facts.extend(details.last_member.clone().map(|member| ("Member", member)));
    let facts = facts.iter().map(|(label, text)| paint(PLAIN, &format!("{label:<11}{text}")) + "\n");
    let paths = details.ephemeral_paths.as_ref().map(|paths| paths.iter().map(|path| [path.clone()]));
    paragraphs([facts.collect(), list(target, "Ephemeral nodes", details.ephemerals, ["PATH"], paths, limit)])
}

pub fn watches(target: &Target<'_>, connection: &ConnectionDetails, limit: usize) -> String {
    let rows =
        connection.watched.as_ref().map(|all| all.iter().map(|one| [one.kind.clone(), one.path.clone()]));
    list(target, "Watches", connection.watches, ["KIND", "PATH"], rows, limit)
}

fn list<const N: usize>(
    target: &Target<'_>,
    name: &str,
    count: u64,
    head: [&str; N],
    rows: Option<impl ExactSizeIterator<Item = [String; N]>>,
    limit: usize,
) -> String {
    let remark = match rows.as_ref().map(ExactSizeIterator::len) {
        None if count > 0 => format!(" (paths are {})", hidden(target)),
        Some(listed) if listed > limit => format!(" (showing {limit}; see --limit)"),
        Some(listed) if (listed as u64) < count => format!(" (showing {listed})"),
        _ => String::new(),
    };
    let rows = rows.into_iter().flatten().take(limit).map(|row| (PLAIN, row));
    paint(BOLD, &format!("{name}: {count}{remark}")) + "\n" + &table(head, rows)
}

fn hidden(target: &Target<'_>) -> String {
    format!("hidden: {}", target.how_to_see_all("the member of this session"))
}
