//! Measures the decisions about a large destination.

use std::time::Instant;

use zke_storage::{ArchiveHeader, LogId};
use zke_tree::{EnsembleId, MemberId};
use zke_wire::Zxid;

use super::world::listed;
use crate::archive::Verified;
use crate::encryption::KeysId;
use crate::history::{Resumption, Stock, Timeline, periods, unneeded};
use crate::log::{Chain, ChainId, Chunk, ChunkName, Position};
use crate::moment::Moment;
use crate::retention::Retention;

const CHUNKS: u64 = 100_000;
const BACKUPS: u64 = 1_000;

#[test]
#[ignore = "a benchmark: cargo test -p zke-backups --lib decisions_about -- --ignored --nocapture"]
fn decisions_about_a_large_destination() {
    let (ensemble, time_ms) = (EnsembleId([1; 16]), |index: u64| index as i64 * 3_000);
    let chunk = |number: u64| {
        let (first, last) = (10 * number + 1, 10 * number + 10);
        let end = Position { next: last + 1, anchor: last, fingerprint: number };
        let name = ChunkName {
            first,
            end,
            time_ms: time_ms(last),
            seal: Some((last, Zxid(last as i64))),
            random: 0,
        };
        Chunk { name, size_bytes: 1, stored_ms: name.time_ms }
    };
    let backup = |number: u64| {
        let index = number * 10 * CHUNKS / BACKUPS + 5;
        let (last, zxid, created_ms) = (LogId { term: 1, index }, Zxid(index as i64), time_ms(index));
        let (member, server_version) = (MemberId(1), String::new());
        let header = ArchiveHeader { ensemble, member, last, zxid, created_ms, server_version, spec: None };
        listed(Verified {
            path: format!("{ensemble}/{number}.zks"),
            size_bytes: 1,
            sha256: String::new(),
            header,
        })
    };
    let id = ChainId { began_ms: 0, random: 0 };
    let chains = vec![Chain { ensemble, id, note: None, chunks: (0..CHUNKS).map(chunk).collect() }];
    let stock = Stock { ensemble, chains, backups: (0..BACKUPS).map(backup).collect() };
    let (Stock { chains, backups, .. }, now_ms) = (&stock, time_ms(10 * CHUNKS));
    let measure = |name: &str, decide: &dyn Fn() -> bool| {
        let begun = Instant::now();
        assert!(decide(), "{name}");
        println!("{name}: {} ms", begun.elapsed().as_millis());
    };
    measure("periods", &|| periods(chains, backups, now_ms).len() == 1);
    for moment in [Moment::Latest, Moment::Time(now_ms / 2), Moment::Zxid(Zxid(777_777))] {
        let plan = || Timeline::new(backups, chains, None, None, now_ms).unwrap().plan(moment).is_ok();
        measure(&format!("plan until {moment}"), &plan);
    }
    measure("prune", &|| {
        let fates = Retention { keep_last: Some(500), ..Retention::default() }
            .apply(backups, chains, now_ms)
            .unwrap();
        let kept = Vec::from_iter(fates[500..].iter().map(|(backup, _)| *backup));
        unneeded(chains, &kept, now_ms).len() as u64 == CHUNKS / 2
    });
    measure("start of the archiver", &|| {
        let resumption = stock.resume(KeysId(1), now_ms, |_| false, |_| Ok::<_, ()>(None));
        matches!(resumption, Ok(Resumption::Continue { needs_backup: false, .. }))
    });
}
