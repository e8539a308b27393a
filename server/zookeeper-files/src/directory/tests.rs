use std::fs::File;

use adler2::adler32_slice;

use super::replay::fresh;
use super::*;
use crate::snapshot::Snapshot;

/// Returns a record that creates `/n-ZXID`, in the format of ZooKeeper 3.5.
fn record(zxid: i64) -> Vec<u8> {
    record_with(zxid, &[])
}

/// Like [`record`], with the version and the value of a digest.
fn record_with(zxid: i64, digest: &[u8]) -> Vec<u8> {
    let path = format!("/n-{zxid}");
    let payload = [
        &[0; 12][..],
        &zxid.to_be_bytes(),
        &zxid.to_be_bytes(),
        &1_i32.to_be_bytes(),
        &(path.len() as u32).to_be_bytes(),
        path.as_bytes(),
        // No data, no access control list, not ephemeral, the parent's cversion.
        &[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0],
        &(zxid as i32).to_be_bytes(),
        digest,
    ]
    .concat();
    let checksum = u64::from(adler32_slice(&payload)).to_be_bytes();
    [&checksum[..], &(payload.len() as u32).to_be_bytes(), &payload, b"B"].concat()
}

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Files {
        let files = Files(tempfile::tempdir().unwrap());
        files.snapshot(0);
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn log(&self, zxids: impl IntoIterator<Item = i64>) {
        let zxids: Vec<i64> = zxids.into_iter().collect();
        let records: Vec<u8> = zxids.iter().copied().flat_map(record).collect();
        let file = [&crate::log::header()[..], &records, &[0; 100]].concat();
        fs::write(self.path(&format!("log.{:x}", zxids[0])), file).unwrap();
    }

    /// Writes a snapshot that contains all nodes up to this zxid.
    fn snapshot(&self, zxid: i64) {
        let mut tree = fresh();
        for zxid in 1..=zxid {
            let mut log =
                Log::open([&crate::log::header()[..], &record(zxid)].concat().into()).unwrap().unwrap();
            tree.apply(&log.next().unwrap().unwrap().1);
        }
        let file = File::create(self.path(&format!("snapshot.{zxid:x}"))).unwrap();
        Snapshot { tree, digest: None }.write(file).unwrap();
    }

    /// Returns the zxid, the number of nodes without the first three, and the name of the damaged file.
    fn restored(&self) -> (i64, usize, Option<String>) {
        let restored = Directory::open(self.0.path(), None).unwrap().restore(&mut |_| {}).unwrap();
        let name = |loss: Loss| loss.damage.path.file_name().unwrap().to_str().unwrap().to_owned();
        (restored.zxid, restored.tree.nodes().len() - 3, restored.loss.map(name))
    }
}

#[test]
fn the_log_is_replayed_on_the_newest_valid_snapshot() {
    let files = Files::new();
    files.log(1..=10);
    files.log(11..=20);
    files.snapshot(12);
    assert_eq!(files.restored(), (20, 20, None));
    // The server was killed while it wrote this snapshot.
    let whole = fs::read(files.path("snapshot.c")).unwrap();
    fs::write(files.path("snapshot.c"), &whole[..whole.len() / 2]).unwrap();
    assert_eq!(files.restored(), (20, 20, None));
    // The log begins with the first transaction.
    fs::remove_file(files.path("snapshot.0")).unwrap();
    assert_eq!(files.restored(), (20, 20, None));
    // This snapshot cannot be read, and the log ends before it.
    fs::copy(files.path("snapshot.c"), files.path("snapshot.1e")).unwrap();
    assert_eq!(files.restored(), (20, 20, Some("snapshot.1e".to_owned())));
}

#[test]
fn a_tail_must_continue_exactly_at_the_given_zxid() {
    let (files, next_epoch) = (Files::new(), (1 << 32) + 1);
    files.log(1..=4);
    files.log(6..=10);
    files.log([next_epoch]);
    let directory = Directory::open(files.0.path(), None).unwrap();
    let length =
        |zxid| directory.tail(zxid, Position { epoch: 1, zxid: next_epoch }).unwrap().map(|tail| tail.len());
    assert_eq!([5, 9, next_epoch].map(length), [Some(6), Some(2), Some(0)]);
    // A gap, another history, and a log that lags.
    assert_eq!([3, 11, next_epoch + 1].map(length), [None; 3]);
}

#[test]
fn missing_transactions_are_noticed() {
    let files = Files::new();
    files.log(1..=10);
    files.log(12..=20);
    assert_eq!(files.restored(), (10, 10, Some("log.c".to_owned())));
    fs::remove_file(files.path("log.1")).unwrap();
    assert_eq!(files.restored(), (0, 0, Some("log.c".to_owned())));
    files.snapshot(11);
    assert_eq!(files.restored(), (20, 20, None));
    fs::remove_file(files.path("log.c")).unwrap();
    assert_eq!(files.restored(), (11, 11, Some("snapshot.b".to_owned())), "dataLogDir is elsewhere");
    fs::write(files.path("snapshot.b"), "nothing").unwrap();
    let nothing = Directory::open(files.0.path(), None).unwrap().restore(&mut |_| {});
    assert!(matches!(nothing, Err(DirectoryError::NoState { .. })));
}

#[test]
fn a_cut_record_is_no_loss_if_the_next_log_continues_without_a_gap() {
    let restored = |next: i64| {
        let files = Files::new();
        let cut = [&crate::log::header()[..], &record(1), &record(2), &record(3)[..30]].concat();
        fs::write(files.path("log.1"), cut).unwrap();
        files.log(next..next + 5);
        files.restored()
    };
    assert_eq!(restored(3), (7, 7, None));
    for next in [4, 1 << 32 | 1] {
        assert_eq!(restored(next), (2, 2, Some("log.1".to_owned())), "{next:#x}");
    }
}

#[test]
fn the_name_of_an_empty_log_shows_a_gap() {
    let files = Files::new();
    files.log(1..=10);
    fs::write(files.path("log.b"), "").unwrap();
    assert_eq!(files.restored(), (10, 10, None));
    fs::write(files.path("log.15"), "").unwrap();
    assert_eq!(files.restored(), (10, 10, Some("log.15".to_owned())));
    assert_eq!(Directory::open(files.0.path(), None).unwrap().position().unwrap().zxid, 20);
    fs::remove_file(files.path("log.15")).unwrap();
    fs::write(files.path("log.200000001"), "").unwrap();
    assert_eq!(Directory::open(files.0.path(), None).unwrap().position().unwrap().zxid, 10);
}

#[test]
fn an_omitted_log_or_snapshot_directory_is_detected() {
    let files = Files::new();
    assert_eq!(files.restored(), (0, 0, Some("snapshot.0".to_owned())), "the log is elsewhere");
    let logs = Files::new();
    fs::remove_file(logs.path("snapshot.0")).unwrap();
    logs.log(1..=10);
    let open = |data: &Files, log: &Files| Directory::open(data.0.path(), Some(log.0.path()));
    let restored = open(&files, &logs).unwrap().restore(&mut |_| {}).unwrap();
    assert_eq!((restored.zxid, restored.loss), (10, None));
    assert!(matches!(open(&logs, &files), Err(DirectoryError::NoLog { .. })), "the wrong way round");
    // ZooKeeper 3.4 without a snapshot.
    fs::remove_file(files.path("snapshot.0")).unwrap();
    assert_eq!(open(&files, &logs).unwrap().restore(&mut |_| {}).unwrap().zxid, 10);
    // The oldest logs were purged.
    fs::remove_file(logs.path("log.1")).unwrap();
    logs.log(11..=20);
    let alone = Directory::open(logs.0.path(), None).unwrap().restore(&mut |_| {});
    assert!(matches!(alone, Err(DirectoryError::NoSnapshot { .. })));
    fs::remove_file(logs.path("log.b")).unwrap();
    logs.log((2 << 32 | 1)..=(2 << 32 | 3));
    assert_eq!(logs.restored(), (2 << 32 | 3, 3, Some("log.200000001".to_owned())));
}

#[test]
fn a_log_of_a_later_epoch_does_not_replace_damaged_snapshots() {
    let files = Files::new();
    fs::remove_file(files.path("snapshot.0")).unwrap();
    fs::write(files.path("snapshot.500000002"), "cut").unwrap();
    files.log((5 << 32 | 1)..=(5 << 32 | 3));
    assert_eq!(files.restored(), (5 << 32 | 3, 3, Some("log.500000001".to_owned())));
}

#[test]
fn a_new_epoch_does_not_hide_a_gap() {
    let files = Files::new();
    files.log(1..=10);
    files.log((1 << 32 | 1)..=(1 << 32 | 3));
    assert_eq!(files.restored(), (1 << 32 | 3, 13, None));
    let digest = Directory::open(files.0.path(), None).unwrap().restore(&mut |_| {}).unwrap().tree.digest();
    // A follower may have received this snapshot in place of transactions. Only a digest shows that it has not.
    fs::write(files.path("snapshot.100000000"), "cut").unwrap();
    let stopped = (10, 10, Some("log.100000001".to_owned()));
    assert_eq!(files.restored(), stopped);
    for (digest, expected) in [(digest + 1, stopped), (digest, (1 << 32 | 3, 13, None))] {
        let digest =
            [&zke_wire::transaction::DIGEST_VERSION.to_be_bytes()[..], &digest.to_be_bytes()].concat();
        let records = [record(1 << 32 | 1), record(1 << 32 | 2), record_with(1 << 32 | 3, &digest)].concat();
        fs::write(files.path("log.100000001"), [&crate::log::header()[..], &records].concat()).unwrap();
        assert_eq!(files.restored(), expected);
    }
    // The name of this snapshot shows that two transactions are missing in the log.
    fs::write(files.path("snapshot.c"), "cut").unwrap();
    assert_eq!(files.restored(), (10, 10, Some("log.100000001".to_owned())));
}

#[test]
fn a_new_epoch_begins_with_its_first_transaction() {
    let files = Files::new();
    let epoch = |epoch: i64, counters: std::ops::RangeInclusive<i64>| counters.map(move |n| epoch << 32 | n);
    files.log((1..=3).chain(epoch(1, 1..=2)).chain(epoch(4, 1..=1)));
    assert_eq!(files.restored(), (4 << 32 | 1, 6, None));
    files.log(epoch(5, 2..=2));
    assert_eq!(files.restored(), (4 << 32 | 1, 6, Some("log.500000002".to_owned())));
    let position = || Directory::open(files.0.path(), None).unwrap().position();
    assert_eq!(position().unwrap(), Position { epoch: 5, zxid: 5 << 32 | 2 });
    fs::write(files.path("log.500000003"), [1; 100]).unwrap();
    assert!(matches!(position(), Err(DirectoryError::NoPosition { .. })));
}

#[test]
fn a_log_directory_with_older_logs_is_refused() {
    let (files, logs) = (Files::new(), Files::new());
    let open = || Directory::open(files.0.path(), Some(logs.0.path()));
    files.log(1..=20);
    logs.log(1..=10);
    assert!(matches!(open(), Err(DirectoryError::StaleLogDir { .. })));
    assert!(Directory::open(files.0.path(), Some(files.0.path())).is_ok(), "one folder for both");
    // The logs in the dataDir are from the time before the server had a dataLogDir.
    logs.log(11..=30);
    assert_eq!(open().unwrap().restore(&mut |_| {}).unwrap().zxid, 30);
}

#[test]
fn a_log_that_ends_before_the_snapshot_is_noticed() {
    let files = Files::new();
    let has_warning = || {
        let restored = Directory::open(files.0.path(), None).unwrap().restore(&mut |_| {}).unwrap();
        assert_eq!(restored.loss, None);
        restored.short_log.is_some()
    };
    files.log(1..=10);
    files.snapshot(12);
    assert_eq!(files.restored(), (12, 12, Some("log.1".to_owned())), "a standalone server");
    fs::write(files.path("currentEpoch"), "1").unwrap();
    assert!(has_warning(), "a follower may have received the snapshot");
    fs::write(files.path("log.c"), crate::log::header()).unwrap();
    assert!(!has_warning(), "an export");
    fs::remove_file(files.path("log.c")).unwrap();
    files.log(11..=12);
    assert!(!has_warning(), "the log ends with the snapshot");
    fs::copy(files.path("snapshot.c"), files.path("snapshot.100000000")).unwrap();
    assert!(!has_warning(), "a snapshot before the first transaction of an epoch");
    fs::remove_file(files.path("log.b")).unwrap();
    assert!(has_warning(), "that snapshot has changes that the log lacks");
}

#[test]
fn only_regular_files_are_read() {
    for name in ["log.b", "snapshot.a", "currentEpoch"] {
        let files = Files::new();
        files.log(1..=10);
        std::os::unix::fs::symlink("/dev/null", files.path(name)).unwrap();
        let restored =
            Directory::open(files.0.path(), None).and_then(|directory| directory.restore(&mut |_| {}));
        assert!(matches!(restored, Err(DirectoryError::Io { path, .. }) if path.ends_with(name)), "{name}");
    }
}
