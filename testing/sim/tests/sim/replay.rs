//! Tests that a backup and the log that members send to an archiver give the tree of any zxid.

use std::io::Read as _;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zke_backups::log::Record;
use zke_backups::replay::Cursor;
use zke_backups::{Error, Moment};
use zke_consensus::{Options, SealedLog};
use zke_sim::commands::{create, delete, write};
use zke_sim::{World, world};
use zke_tree::{
    Command, EnsembleId, Owner, RestoreBatch, RestoreNode, RestoreRequest, SnapshotReader, State, WriteOp,
    newest_apply_level,
};
use zke_wire::{Acl, Zxid};

const DEADLINE: Duration = Duration::from_secs(10);

struct Archiver {
    world: World,
    random: StdRng,
    ensemble: EnsembleId,
    next: u64,
    log: Vec<Record>,
}

impl Archiver {
    async fn seal(&self, member: usize) -> SealedLog {
        self.world.member(member).read_log(self.ensemble).await.expect("the member serves")
    }

    fn copy(&mut self, sealed: &SealedLog) {
        let entries =
            sealed.entries(self.next, usize::MAX).expect("the disk works").expect("nothing was purged");
        self.next = entries.last().map_or(self.next, |entry| entry.id.index + 1);
        self.log.extend(entries.into_iter().map(Record::Entry));
        if self.next == sealed.seal.last.index + 1 {
            self.log.push(Record::Seal(sealed.seal));
        }
    }

    /// Proposes bursts, so that entries have several commands. Some of them fail.
    async fn write(&mut self) {
        self.world.wait_all_serving(DEADLINE).await;
        for _ in 0..4 {
            let (member, mut last) = (self.random.random_range(0..3), 0_u64);
            for _ in 0..6 {
                let [one, other] = [(); 2].map(|()| format!("/{}", self.random.random_range(0..5)));
                let set = |path: String| WriteOp::SetData {
                    data: Some(last.to_string().into()),
                    path,
                    version: -1,
                };
                let command = match self.random.random_range(0..5) {
                    0 | 1 => create(one),
                    2 => delete(&one),
                    3 => write(set(one)),
                    _ => write(WriteOp::Multi { ops: vec![set(one), set(other)] }),
                };
                last = self.world.propose(member, command);
            }
            self.world.wait_own(member, last).await;
        }
        let member = self.random.random_range(0..3);
        let sealed = self.seal(member).await;
        self.copy(&sealed);
    }

    /// Reads from a leader whose last entry will be replaced.
    async fn depose(&mut self) {
        let world = self.world.clone();
        let old = world.leader().expect("all serve");
        world.propose_and_wait(old, create("/committed")).await;
        let sealed = self.seal(old).await;
        world.cut_off(old);
        let lost = world.propose(old, create("/late"));
        world.sleep(Duration::from_millis(50)).await;
        self.copy(&sealed);
        world.propose_and_wait((old + 1) % 3, create("/elected")).await;
        world.heal();
        world.wait_own(old, lost).await;
    }

    /// Returns the tree as a restore reads it from the result.
    fn replay(&self, base: &[u8], zxid: Zxid) -> Result<State, Error> {
        let mut cursor = Cursor::new(load(base), self.log.iter().cloned().map(Ok), self.next - 1);
        cursor.advance(Moment::Zxid(zxid), &mut |_| Ok(()))?;
        let (mut snapshot, mut content) = (cursor.state().snapshot_begin(), Vec::new());
        while !cursor.state().snapshot_next(&mut snapshot, &mut content, 1 << 20) {}
        cursor.check(&mut |_| Ok(())).map(|_| load(&content))
    }
}

/// Computes the digest from the nodes.
fn load(content: &[u8]) -> State {
    let mut reader = SnapshotReader::new();
    reader.feed(content).and_then(|()| reader.finish()).expect("the snapshot is intact")
}

fn restore_subtree() -> Command {
    let node = |path: &str| RestoreNode {
        path: path.to_owned(),
        data: None,
        acl: vec![Acl::open()],
        owner: Owner::Nobody,
        version: 3,
        aversion: 0,
        next_sequence: 7,
    };
    Command::Restore(Box::new(RestoreBatch {
        request: RestoreRequest { token: "once".to_owned(), path: "/back".to_owned(), overwrite: false },
        source: Some([1; 32]),
        position: 0,
        nodes: vec![node("/back"), node("/back/child")],
        is_last: true,
    }))
}

/// Archives the log across elections, a raised apply level and a subtree restore, and replays it to random zxids.
pub fn run(seed: u64) {
    world::run_with(seed, Options { newest_apply_level: 1, ..Options::default() }, move |world| async move {
        world.start_with_session(3).await;
        let (mut capture, mut base) =
            (world.member(0).capture().await.expect("the member serves"), Vec::new());
        capture.read_to_end(&mut base).expect("the disk works");
        let (ensemble, next, first) = (capture.ensemble, capture.index.0 + 1, capture.zxid);
        drop(capture);
        let mut archiver = Archiver {
            world: world.clone(),
            random: StdRng::seed_from_u64(seed),
            ensemble,
            next,
            log: Vec::new(),
        };
        archiver.write().await;
        archiver.depose().await;
        for member in 0..3 {
            archiver.write().await;
            world.install(member, newest_apply_level());
            world.crash(member).await;
        }
        archiver.write().await;
        world.wait_level(newest_apply_level(), DEADLINE).await;
        world.propose_and_wait(0, restore_subtree()).await;
        archiver.write().await;

        let mut recorded = world.chronicle().digests();
        recorded.retain(|zxid, _| *zxid > first && zxid.counter() > 0 && archiver.random.random_bool(0.5));
        let mut last = load(&base);
        for (zxid, digest) in recorded {
            last = archiver
                .replay(&base, zxid)
                .unwrap_or_else(|error| panic!("MODEL: seed {seed}, {zxid}: {error}"));
            assert!(last.digest() == digest, "MODEL: seed {seed}: the replay to {zxid} gives another tree");
        }
        assert!(last.last_zxid().epoch() > first.epoch() + 1 && last.apply_level() == newest_apply_level());
        assert!(last.exists("/back/child", &[]).is_ok());
    });
}

#[test]
fn a_burst_is_kept_for_the_archiver_until_the_log_needs_its_room() {
    let options = Options { snapshot_log_bytes: Some(8 << 10), ..Default::default() };
    world::run_with(1, options, |world| async move {
        world.set_segment_bytes(4 << 10);
        let leader = world.start_with_session(3).await;
        world.set_volume_bytes(leader, 1 << 20);
        let member = world.member(leader);
        let (first, ensemble) = (member.status().applied_index, member.status().identity.ensemble.unwrap());
        member.keep_log_from(first);
        // The log's quarter has room for about 180 of these writes.
        for (writes, is_kept) in [(140, true), (200, false)] {
            for _ in 0..writes {
                let set =
                    WriteOp::SetData { path: "/".to_owned(), data: Some(vec![7; 900].into()), version: -1 };
                world.propose_and_wait(leader, write(set)).await;
                world.sleep(Duration::from_millis(10)).await;
            }
            let log = member.read_log(ensemble).await.expect("the member serves");
            assert_eq!(log.entries(first.0, 0).expect("the disk works").is_some(), is_kept);
        }
    });
}
