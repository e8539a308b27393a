//! The metrics of a move from ZooKeeper. Other ensembles do not have them.

use zke_tree::Follow;

use super::Families;

impl Families {
    pub(super) fn follow(&mut self, follow: &Follow) {
        let (proof, notes) = (&follow.proof, &follow.notes);
        for (name, help, holds) in [
            (
                "zkd_follow_active",
                "Whether the ensemble follows ZooKeeper, and has not taken over",
                follow.is_active(),
            ),
            (
                "zkd_follow_difference",
                "Whether the copy was found to differ from ZooKeeper",
                proof.difference.is_some(),
            ),
            (
                "zkd_follow_problem",
                "Whether ZooKeeper cannot be followed, or runs again after the take-over",
                follow.problem().is_some(),
            ),
        ] {
            self.gauge(name, help, u8::from(holds).into());
        }
        if let Some(lag_ms) = follow.lag_ms() {
            self.gauge(
                "zkd_follow_lag_seconds",
                "Age of ZooKeeper's last transactions at their arrival",
                lag_ms as f64 / 1_000.0,
            );
        }
        if let Some((zxid, _)) = proof.difference {
            self.gauge("zkd_follow_difference_zxid", "The zxid of the first difference", zxid.0 as f64);
        }
        self.gauge(
            "zkd_follow_warnings",
            "Kinds of requests that would be refused after the move",
            notes.warnings.len() as f64,
        );
        self.counter(
            "zkd_follow_equal_transactions",
            "Transactions after which both digests were equal",
            proof.equal,
        );
        self.counter(
            "zkd_follow_unproven_transactions",
            "Changes that ZooKeeper sent without a digest",
            proof.unproven,
        );
    }
}
