//! One round of `top` as tables.

use zke_admin::insight::Operations;
use zke_admin::usage::{Sum, Usage};

use super::{Round, Row};
use crate::observe::FromMember;
use crate::output::{BOLD, DOUBTFUL, PLAIN, bytes, cell, paint, paragraphs, table};

/// No user, address or path has this name.
const REMAINDER: &str = "(all others)";

impl Round {
    pub(super) fn text(&self) -> String {
        let named = |sum: &Sum| (sum.usage, [sum.name.clone(), String::new(), String::new()]);
        let addresses = self
            .addresses
            .iter()
            .map(|one| (one.sum.usage, [one.sum.name.clone(), cell(one.pod.as_ref()), String::new()]));
        let clients = self.clients.iter().map(|FromMember { member, value: one }| {
            (one.usage, [one.client.clone(), one.session.clone(), member.clone()])
        });
        let paths = self
            .paths
            .iter()
            .map(|one| (PLAIN, [one.reads.to_string(), one.writes.to_string(), one.path.clone()]));
        let requests: u64 = self.members.iter().map(|row| row.load.requests).sum();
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
            let [reads, writes, flushes] =
                [load.reads, load.writes, load.flushes].map(|kind| cell(kind.map(operations)));
            let [clients, requests, queued] =
                [*connections, load.requests, load.queued].map(|count| count.to_string());
            let latency = load.latency_ms.map_or("-".to_owned(), ms);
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
        rows: impl Iterator<Item = (Usage, [String; 3])>,
        remainder: Usage,
    ) -> String {
        let mut rows: Vec<_> = rows.collect();
        if !rows.is_empty() && remainder != Usage::default() {
            rows.push((remainder, [REMAINDER.to_owned(), String::new(), String::new()]));
        }
        // ZooKeeper and earlier releases count only requests.
        let has_all = self.members.iter().any(|row| row.load.total.is_some());
        let rows = rows.into_iter().map(|(usage, [first, second, third])| {
            let [errors, connections, new, watches] =
                [usage.errors, usage.connections, usage.new_connections, usage.watches]
                    .map(|count| cell(has_all.then_some(count)));
            let size = cell(has_all.then(|| bytes(usage.bytes)));
            (
                PLAIN,
                [usage.requests.to_string(), size, errors, connections, new, watches, first, second, third],
            )
        });
        table(
            ["REQUESTS/S", "BYTES/S", "ERRORS/S", "CONNECTIONS", "NEW/S", "WATCHES", first, second, third],
            rows,
        )
    }
}
