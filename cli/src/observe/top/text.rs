//! One round of `top` as tables.

use zke_admin::insight::Operations;
use zke_admin::usage::{Sum, Usage};

use super::figures::Figures;
use super::{Round, Row};
use crate::observe::FromMember;
use crate::output::{BOLD, DOUBTFUL, PLAIN, bytes, cell, paint, paragraphs, table};

/// No user, address or path has this name.
const REMAINDER: &str = "(all others)";
/// Stands for a figure that a member does not report.
const UNKNOWN: &str = "-";

fn known(figure: Option<impl ToString>) -> String {
    figure.map_or_else(|| UNKNOWN.to_owned(), |figure| figure.to_string())
}

impl Round {
    pub(super) fn text(&self) -> String {
        let named = |sum: &Sum| (sum.usage.into(), [sum.name.clone(), String::new(), String::new()]);
        let addresses = self
            .addresses
            .iter()
            .map(|one| (one.sum.usage.into(), [one.sum.name.clone(), cell(one.pod.as_ref()), String::new()]));
        let clients = self.clients.iter().map(|FromMember { member, value: one }| {
            (one.figures, [one.client.clone(), one.session.clone(), member.clone()])
        });
        let paths = self
            .paths
            .iter()
            .map(|one| (PLAIN, [one.reads.to_string(), one.writes.to_string(), one.path.clone()]));
        let requests = self.members.iter().filter_map(|row| Some(row.load.as_ref()?.requests));
        let requests = match requests.reduce(u64::saturating_add) {
            Some(sum) if self.lacks_members => format!("at least {sum}"),
            sum => known(sum),
        };
        paragraphs([
            paint(BOLD, &format!("{}  {requests} requests/s", self.time)) + "\n",
            self.member_table(),
            self.list(["USER", "", ""], self.users.iter().map(named), self.remainder.users),
            self.list(["ADDRESS", "POD", ""], addresses, self.remainder.addresses),
            self.list(["SUBTREE", "", ""], self.subtrees.iter().map(named), self.remainder.subtrees),
            self.list(["CLIENT", "SESSION", "MEMBER"], clients, self.remainder.clients),
            table(["READS/S", "WRITES/S", "PATH"], paths),
            self.notes.iter().map(|note| paint(DOUBTFUL, note) + "\n").collect(),
        ])
    }

    fn member_table(&self) -> String {
        let ms = |ms: f64| format!("{ms:.2} ms");
        let operations = |all: Operations| match all.latency_ms {
            Some(latency) => format!("{} ({})", all.count, ms(latency)),
            None => all.count.to_string(),
        };
        let members = self.members.iter().map(|Row { name, role, connections, load }| {
            let load = load.as_ref();
            let kinds = load.map_or([None; 3], |load| [load.reads, load.writes, load.flushes]);
            let [reads, writes, flushes] = kinds.map(|kind| cell(kind.map(operations)));
            let [clients, requests, queued] =
                [*connections, load.map(|load| load.requests), load.map(|load| load.queued)].map(known);
            let latency = known(load.and_then(|load| load.latency_ms).map(ms));
            (PLAIN, [name.clone(), role.clone(), clients, queued, requests, latency, reads, writes, flushes])
        });
        table(
            [
                "MEMBER",
                "ROLE",
                "CLIENTS",
                "QUEUED",
                "REQUESTS/S",
                "LATENCY",
                "READS/S",
                "WRITES/S",
                "FLUSHES/S",
            ],
            members,
        )
    }

    fn list(
        &self,
        [first, second, third]: [&str; 3],
        rows: impl Iterator<Item = (Figures, [String; 3])>,
        remainder: Figures,
    ) -> String {
        let mut rows: Vec<_> = rows.collect();
        if !rows.is_empty() && remainder != Usage::default().into() {
            rows.push((remainder, [REMAINDER.to_owned(), String::new(), String::new()]));
        }
        let rows = rows.into_iter().map(|(all, [first, second, third])| {
            let [requests, errors, connections, new, watches] =
                [all.requests, all.errors, all.connections, all.new_connections, all.watches].map(known);
            (
                PLAIN,
                [
                    requests,
                    known(all.bytes.map(bytes)),
                    errors,
                    connections,
                    new,
                    watches,
                    first,
                    second,
                    third,
                ],
            )
        });
        table(
            ["REQUESTS/S", "BYTES/S", "ERRORS/S", "CONNECTIONS", "NEW/S", "WATCHES", first, second, third],
            rows,
        )
    }
}
