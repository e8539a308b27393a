//! Attempts of one backup that overlap, fail or are killed.

use std::mem;

use zke_backups::{BucketBackup, Details, ErrorKind, FlawKind, SWEEP_AGE, Upload};
use zke_kit::stores::Store;
use zke_storage::{ArchiveHeader, LogId};
use zke_tree::{EnsembleId, MemberId};
use zke_wire::Zxid;

use super::access;
use crate::archive::program::turn;

fn begin(backup: &BucketBackup, created_ms: i64) -> Upload<'_> {
    let header = ArchiveHeader {
        ensemble: EnsembleId([1; 16]),
        member: MemberId(2),
        last: LogId { term: 3, index: 4 },
        zxid: Zxid(5),
        created_ms,
        server_version: "0.2.0".to_owned(),
        spec: None,
    };
    backup.begin(&header, 0, None).unwrap()
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn unfinished_attempts_are_deleted_and_never_replace_a_finished_one() {
    let _turn = turn();
    let store = Store::s3().unwrap();
    let open = |name| BucketBackup::open(store.url(name).parse().unwrap(), &access(&store)).unwrap();
    let [good, failed, old, recent] = ["e/good.zks", "e/failed.zks", "e/old.zks", "e/recent.zks"].map(open);

    let (slow, retry) = (begin(&good, 1), begin(&good, 2));
    assert!(slow.publish(Details::default()).is_err());
    let artifact = retry.publish(Details::default()).unwrap();
    assert_eq!(begin(&good, 3).publish(Details::default()).unwrap_err().kind, ErrorKind::InUse);

    let now_ms = SWEEP_AGE.as_millis() as i64 + 10;
    drop(begin(&failed, now_ms));
    // A killed process runs no destructors.
    mem::forget([begin(&good, 4), begin(&old, 5), begin(&old, 6), begin(&recent, now_ms)]);
    store.s3_request("PUT", "/e/old.zks").args(["--json", "1"]).run().unwrap();
    let listed = zke_backups::list(&store.url("e").parse().unwrap(), &access(&store)).unwrap();
    let flaws: Vec<_> = listed.iter().map(|listed| (&*listed.path, listed.flaw_kind())).collect();
    assert_eq!(flaws, [("good.zks", None), ("old.zks", Some(FlawKind::Unfinished))]);
    good.sweep_folder(now_ms).unwrap();
    assert_eq!(
        store.s3_keys().unwrap(),
        ["e/good.zks", "e/good.zks.json", "e/recent.zks.tmp", "e/recent.zks"]
    );
    assert!(!recent.delete().unwrap());
    assert_eq!(store.s3_keys().unwrap(), ["e/good.zks", "e/good.zks.json"]);
    assert_eq!(good.reuse().unwrap(), Some(artifact));
}
