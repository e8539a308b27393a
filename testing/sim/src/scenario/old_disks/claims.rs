//! A round in which a minority is restored under new claims, as under the operator. No acknowledged write may be lost.
//!
//! The copies first meet only members that lack a write. Together they are a majority.

use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use super::{NOTE_MS, RETURN_MS, SETTLE_DEADLINE, Story, rules};

impl Story {
    pub(super) async fn round_with_claims(&mut self) {
        let mut members = self.members();
        // A member that is still shut out is no voter that answers.
        if self.serving() != members {
            return;
        }
        members.iter().for_each(|member| self.world.set_claim(*member, "original"));
        self.write(NOTE_MS).await;
        let set = self.copies.len();
        self.copy_disks();
        self.live(0..3).await;

        members.shuffle(&mut self.random);
        let (lagging, holders) = members.split_at(members.len() / 2);
        let (copies, originals) = holders.split_at(self.random.random_range(1..=lagging.len()));
        self.end_all(lagging).await;
        let written = self.write_among(holders).await;
        self.end_all(holders).await;
        for member in copies {
            self.restore(*member, set).await;
            self.world.set_claim(*member, "restored");
        }
        self.boot_all(&[copies, lagging].concat()).await;
        self.expect_write(&written).await;
        self.end_all(copies).await;
        self.boot_all(copies).await;
        self.expect_write(&written).await;

        // All voters answer the copies, but the members that lack the write get no news from the others.
        let links = lagging.iter().flat_map(|one| originals.iter().map(move |other| (*one, *other)));
        self.world.network().cut(links.flat_map(|(one, other)| [(one, other), (other, one)]));
        self.boot_all(originals).await;
        self.expect_write(&written).await;
        self.settle().await;
        assert_eq!(
            self.serving(),
            self.members(),
            "DUR: a member is shut out, although the copies were known"
        );

        // The copies have caught up, so they vote like any member, also after a restart.
        self.end_all(holders).await;
        self.boot_all(copies).await;
        self.write_among(&[copies, lagging].concat()).await;
        self.expect_write(&written).await;
    }

    async fn end_all(&mut self, members: &[usize]) {
        for member in members {
            self.end(*member).await;
        }
    }

    async fn boot_all(&self, members: &[usize]) {
        for member in members {
            self.world.boot(*member).await;
        }
    }

    /// Waits until these members serve and have acknowledged a write. Returns its path.
    async fn write_among(&mut self, members: &[usize]) -> String {
        let serve = || members.iter().all(|member| self.world.serves(*member));
        self.world.wait_until("a majority serves", SETTLE_DEADLINE, serve).await;
        let sequence = self.propose(members[0]);
        self.world.wait_own(members[0], sequence).await;
        self.world.wait_equal_among(members, SETTLE_DEADLINE).await;
        rules::path(self.writes)
    }

    /// Leaves time for elections, and checks that no member serves without this write.
    async fn expect_write(&mut self, path: &str) {
        self.idle(RETURN_MS).await;
        for member in self.serving() {
            assert!(
                self.world.exists(member, path),
                "DUR: member {member} serves without the acknowledged {path}"
            );
        }
    }
}
