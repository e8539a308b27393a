//! Finds the member and the chain with which the archiver continues. A gap is accepted only if no member that answers can
//! continue the archive, and no other archiver does.

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use zke_admin::v1::LogArchive;
use zke_backups::KeysId;
use zke_backups::history::{Cause, Gap, Resumption, Stock};
use zke_backups::log::{Chain, ChainId, LogStore, Note, Pending, Position};

use super::progress::note_stored;
use crate::commands::backups::log_source::Source;
use crate::commands::member::MemberTarget;
use crate::commands::now_ms;
use crate::commands::report::{Failure, Outcome, Reason};

pub(super) struct Start {
    pub source: Source,
    pub pending: Pending,
    pub needs_backup: bool,
    /// The report on the chain. That of a new chain is valid when its first chunk is stored.
    pub report: LogArchive,
}

/// Returns the first member that can send its log, and an iterator that connects to the others.
pub(super) fn sources<'a>(
    members: &'a [MemberTarget],
    archived_index: Option<u64>,
    runtime: &'a Handle,
    stop: &CancellationToken,
) -> Outcome<(Source, impl Iterator<Item = Source> + use<'a>)> {
    let mut attempts = members.iter().map(move |member| Source::open(member, archived_index, runtime));
    let mut failure = Failure::new(Reason::MemberSilent, "no member has answered");
    while !stop.is_cancelled()
        && let Some(attempt) = attempts.next()
    {
        match attempt {
            Ok(source) => return Ok((source, attempts.flatten())),
            // A refusal says more than the silence of another member.
            Err(next) if failure.reason == Reason::MemberSilent => failure = next,
            Err(_) => {}
        }
    }
    Err(failure)
}

pub(super) fn find(
    store: &LogStore,
    stock: &Stock,
    keys: KeysId,
    mut source: Source,
    others: impl Iterator<Item = Source>,
    waits: impl FnOnce(Resumption) -> bool,
) -> Outcome<Start> {
    let decide = |source: &mut Source| {
        stock.resume(keys, now_ms(), |chain| store.is_locked(chain), |position| source.gap_after(position))
    };
    let is_gap =
        |resumption: &Resumption| matches!(resumption, Resumption::Begin { cause: Cause::Gap(_), .. });
    let mut resumption = decide(&mut source)?;
    if let Resumption::Begin { cause: Cause::Gap(Gap::Purged), .. } = resumption {
        let mut others = others.filter(|other| other.ensemble == stock.ensemble);
        let better =
            others.find_map(|mut other| Some((decide(&mut other).ok().filter(|it| !is_gap(it))?, other)));
        (resumption, source) = better.unwrap_or((resumption, source));
    }
    if waits(resumption) {
        let message = "the end of the archived log was purged from the members, or deleted: a new chain begins soon, unless another archiver continues it";
        return Err(Failure::new(Reason::MemberRefused, message));
    }
    match resumption {
        Resumption::Continue { chain, end, needs_backup, note } => {
            note.map(|note| store.write_note(stock.ensemble, chain, note)).transpose()?;
            let own = stock.chains.iter().find(|own| own.id == chain);
            let mut report = describe(stock, chain, own.and_then(|own| own.note));
            let stored = own.into_iter().flat_map(|own| [own.last_sealed(), own.tip()]).flatten();
            stored.for_each(|name| note_stored(&mut report, name));
            Ok(Start { source, pending: Pending::new(stock.ensemble, chain, end), needs_backup, report })
        }
        Resumption::Begin { cause, branch, first, began_min_ms } => {
            let page = source.page(first)?;
            let id = ChainId { began_ms: page.seal.time_ms.max(began_min_ms), random: rand::random() };
            let note = Note { branch, keys, first: page.first };
            store.write_note(stock.ensemble, id, note)?;
            let mut pending = Pending::new(stock.ensemble, id, Position::before(page.first));
            pending.add(&page);
            let mut report = describe(stock, id, Some(note));
            match cause {
                Cause::First => {}
                Cause::OtherKeys => {
                    eprintln!("the keys have changed: beginning a chain that needs its own full backup")
                }
                Cause::Gap(_) | Cause::MissingChunks => {
                    eprintln!("warning: the log archive has a gap until the next full backup: {cause}");
                    report.gap_reason = cause.to_string();
                }
            }
            Ok(Start { source, pending, needs_backup: true, report })
        }
    }
}

fn describe(Stock { ensemble, chains, .. }: &Stock, id: ChainId, note: Option<Note>) -> LogArchive {
    // A chain with other keys in the same branch has left no gap.
    let has_other_keys =
        |chain: &Chain| note.is_some_and(|it| it.branch == chain.branch() && chain.keys() != Some(it.keys));
    let previous = chains.iter().rfind(|chain| chain.id < id).filter(|chain| !has_other_keys(chain));
    let ended_ms = previous.and_then(|chain| chain.last_sealed().or(chain.tip())).map(|name| name.time_ms);
    let is_new = chains.iter().all(|chain| chain.id != id);
    LogArchive {
        ensemble_id: ensemble.to_string(),
        chain: id.to_string(),
        began_ms: id.began_ms,
        // An earlier chain that went on is that of a second archiver.
        gap_from_ms: ended_ms.filter(|ended_ms| is_new || *ended_ms < id.began_ms).unwrap_or(0),
        ..LogArchive::default()
    }
}
