//! Decides whether the directories of an import must contain every acknowledged write. Pure.

use std::collections::BTreeSet;

use zkd::zookeeper::neighbours::lists_weights;

/// The option with which a user accepts that writes may be missing.
pub(super) const CONSENT: &str = "--accept-missing-writes";

/// What the newest files say about their ensemble.
pub(super) struct OldEnsemble {
    /// The text of `/zookeeper/config`. It is empty in ZooKeeper 3.4, and in a snapshot from before the first election.
    pub servers: String,
    /// Whether the server has taken part in an election.
    pub has_voted: bool,
}

/// Returns why writes may be missing. `ids` has the `myid` of each directory, if it has one. `stated` is the number of
/// voters according to the user.
pub(super) fn shortfall(old: &OldEnsemble, ids: &[Option<u64>], stated: Option<usize>) -> Option<String> {
    let lines = old.servers.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('='));
    let (observers, voters): (Vec<_>, Vec<_>) = lines.partition(|(_, line)| line.contains(":observer"));
    let total = match stated.unwrap_or_default().max(voters.len()) {
        0 if old.has_voted => {
            return Some(format!(
                "these files are from an ensemble, but do not list its servers. Name the number of its voters with \
                 --voters, and the directories of a majority of them with --from. For a trial, or if the other \
                 directories are lost, add {CONSENT}"
            ));
        }
        0 => return None,
        total => total,
    };
    let votes = |id: &u64| voters.is_empty() || voters.iter().any(|(voter, _)| voter.parse() == Ok(*id));
    let known: BTreeSet<_> = ids.iter().flatten().filter(|id| votes(id)).collect();
    // A directory without a number may be that of an observer.
    let unknown = ids.iter().filter(|id| id.is_none()).count().saturating_sub(observers.len());
    // With groups or weights, a minority can acknowledge a write.
    let needed = if lists_weights(&old.servers) { total } else { total / 2 + 1 };
    let found = known.len() + unknown;
    (found < needed).then(|| {
        format!(
            "the ensemble has {total} voters, so an import needs the directories of {needed} to get every acknowledged \
             write, but --from names {found}. Repeat --from for more voters, each with a different myid. For a trial, or \
             if the other directories are lost, add {CONSENT}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_different_voters_has_every_write() {
        const THREE: &str =
            "server.1=a:1:2:participant;2181\nserver.2=b:1:2:participant\nserver.3=c:1:2:participant\n";
        let (observed, weighted) = (format!("{THREE}server.4=d:1:2:observer"), format!("{THREE}weight.1=3"));
        for (servers, has_voted, ids, stated, expected) in [
            ("", false, &[None][..], None, ""),
            ("server.1=a:1:2:participant", true, &[Some(1)], None, ""),
            (THREE, true, &[Some(2)], None, "has 3 voters, so an import needs the directories of 2"),
            (THREE, false, &[None], None, "--from names 1"),
            (THREE, true, &[Some(2)], Some(1), "--from names 1"),
            (THREE, true, &[Some(2), Some(2)], None, "--from names 1"),
            (THREE, true, &[Some(2), Some(3)], None, ""),
            (THREE, true, &[None, None], None, ""),
            (THREE, true, &[Some(2), Some(3)], Some(5), "the directories of 3"),
            (&observed, true, &[Some(1), Some(4)], None, "--from names 1"),
            (&observed, true, &[Some(1), None], None, "--from names 1"),
            (&weighted, true, &[Some(2), Some(3)], None, "the directories of 3"),
            ("", true, &[Some(1), Some(2)], None, "--voters"),
            ("", true, &[Some(1), Some(2)], Some(3), ""),
        ] {
            let old = OldEnsemble { servers: servers.to_owned(), has_voted };
            let why = shortfall(&old, ids, stated).unwrap_or_default();
            assert!(
                why.contains(expected) && why.is_empty() == expected.is_empty(),
                "{servers} {ids:?}: {why}"
            );
        }
    }
}
