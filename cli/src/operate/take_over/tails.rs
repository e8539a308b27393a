//! Chooses the log that has every write which ZooKeeper has acknowledged. Pure.
//!
//! As in an election, that is the most advanced log of any majority of the voters.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use zke_admin::follow::Tail;
use zke_wire::Zxid;

use crate::exit::sentence;

/// The old ensemble, according to its own configuration.
pub struct Voters {
    ids: BTreeSet<i64>,
    /// The number of servers, including observers.
    servers: usize,
    /// The number of voters that overlaps with every quorum.
    needed: usize,
}

#[derive(Debug)]
pub struct Newest {
    pub server: i64,
    pub transactions: Vec<String>,
    /// The zxid after these transactions.
    pub zxid: i64,
    /// The highest epoch that a server has accepted.
    pub epoch: u32,
}

impl Voters {
    pub fn of(configuration: &str) -> Self {
        let servers: Vec<_> =
            configuration.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('=')).collect();
        let voters = servers.iter().filter(|(_, addresses)| !addresses.contains(":observer"));
        let ids: BTreeSet<_> = voters.filter_map(|(id, _)| id.parse().ok()).collect();
        // With groups and weights, a quorum need not be a majority.
        let has_groups = configuration.lines().any(|line| line.starts_with("group."));
        Self { servers: servers.len(), needed: if has_groups { ids.len() } else { ids.len() / 2 + 1 }, ids }
    }

    /// Checks that no server is missing from the `listed` ones, because it would not be stopped.
    pub fn expect_listed(&self, listed: usize) -> Result<()> {
        let all = self.servers;
        ensure!(
            listed >= all,
            "ZooKeeper has {all} servers, but zkd follows only {listed}: list each in spec.bootstrap.follow.servers or with zkd --follow"
        );
        Ok(())
    }

    /// Checks that no server is missing because the commands for two `listed` ones reach the same.
    pub fn expect_distinct(&self, outputs: &[Result<String>], after: i64, listed: usize) -> Result<()> {
        let (mut seen, read) =
            (BTreeSet::new(), outputs.iter().flatten().filter_map(|output| parse(output, after).ok()));
        let twice: Vec<_> = read.map(|tail| tail.server).filter(|server| !seen.insert(*server)).collect();
        match twice.first().filter(|_| listed < self.servers + twice.len()) {
            Some(server) => bail!(
                "server {server} was read twice, so another one may not be stopped: check the list of servers, and the commands"
            ),
            None => Ok(()),
        }
    }

    /// Chooses among the outputs of `zkd tail` for the zxid `after`.
    pub fn newest(&self, outputs: Vec<Result<String>>, after: i64) -> Result<Newest> {
        let (mut tails, mut failures) = (BTreeMap::new(), String::new());
        for tail in outputs.into_iter().map(|output| parse(&output?, after)) {
            match tail {
                Ok(tail) if !self.ids.contains(&tail.server) => {
                    failures += &format!("; server {} is no voter", tail.server)
                }
                Ok(tail) if tails.contains_key(&tail.server) => {
                    failures += &format!("; server {} was read twice", tail.server)
                }
                Ok(tail) => drop(tails.insert(tail.server, tail)),
                Err(error) => failures += &format!("; {}", sentence(&error)),
            }
        }
        let (read, needed) = (tails.len(), self.needed);
        ensure!(read >= needed, "the logs of {needed} voters are needed, but {read} could be read{failures}");
        let epoch = tails.values().map(|tail| tail.accepted_epoch).max().unwrap_or(0).try_into()?;
        let newest =
            tails.into_values().max_by_key(|tail| (tail.epoch, tail.zxid, tail.transactions.is_some()));
        let Tail { server, zxid, transactions, .. } = newest.context("ZooKeeper has no voters")?;
        let transactions = transactions.with_context(|| {
            format!(
                "the newest log, of server {server}, ends at {} and does not continue the copy at {}: check that these are the \
                 current directories of the followed ensemble",
                Zxid(zxid),
                Zxid(after)
            )
        })?;
        Ok(Newest { server, transactions, zxid: zxid.max(after), epoch })
    }
}

fn parse(output: &str, after: i64) -> Result<Tail> {
    // A login may print a greeting first.
    let tail = serde_json::from_str::<Tail>(output.trim_end().lines().last().unwrap_or_default()).ok();
    tail.filter(|tail| tail.after == after).context("the output is not that of zkd tail --after $AFTER")
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    const SERVERS: &str = "server.1=a:1:2:participant\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant;0.0.0.0:3\nserver.4=d:1:2:observer\n";

    fn tail(server: i64, epoch: i64, zxid: i64) -> Result<String> {
        let transactions = (zxid >= 5).then(Vec::new);
        Ok(serde_json::to_string(&Tail {
            server,
            accepted_epoch: 10 - server,
            epoch,
            zxid,
            after: 5,
            transactions,
        })?)
    }

    #[test]
    fn the_log_that_would_win_an_election_is_chosen() {
        let chosen = |tails| {
            Voters::of(SERVERS)
                .newest(tails, 5)
                .map(|newest| (newest.server, newest.zxid, newest.epoch))
                .unwrap()
        };
        assert_eq!(chosen(vec![tail(1, 1, 4), tail(2, 1, 8), Err(anyhow!("lost"))]), (2, 8, 9));
        assert_eq!(chosen(vec![tail(2, 1, 8), tail(3, 2, 6)]), (3, 6, 8));
    }

    #[test]
    fn fewer_than_a_quorum_of_distinct_voters_are_refused() {
        for (more, tails, words) in [
            ("", vec![tail(1, 1, 8), tail(1, 1, 8)], "read twice"),
            ("", vec![tail(1, 1, 8), tail(4, 1, 8)], "no voter"),
            ("", vec![tail(1, 1, 8), Ok("Welcome".to_owned())], "zkd tail"),
            ("", vec![tail(1, 1, 8), tail(2, 2, 4)], "does not continue"),
            ("group.1=1:2:3", vec![tail(1, 1, 8), tail(2, 1, 8)], "3 voters"),
        ] {
            let error = Voters::of(&format!("{SERVERS}{more}")).newest(tails, 5).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
        assert_eq!([3, 4].map(|listed| Voters::of(SERVERS).expect_listed(listed).is_ok()), [false, true]);
        let twice = [tail(1, 1, 8), tail(2, 1, 8), tail(2, 1, 8)];
        assert_eq!(
            [4, 5].map(|listed| Voters::of(SERVERS).expect_distinct(&twice, 5, listed).is_ok()),
            [false, true]
        );
    }
}
