//! Finds the member and the chain with which the archiver continues. A new chain begins only if no member that answers
//! can continue a stored one.

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use zke_admin::v1::LogArchive;
use zke_backups::log::{Chain, ChainId, Foundation, LogStore, Pending, Position};

use super::progress::note_stored;
use super::source::{Gap, Source};
use crate::commands::member::MemberTarget;
use crate::commands::report::{Failure, Outcome, Reason};

/// The number of the newest chains that are tried. Archivers that first start at the same moment begin one each.
const CHAINS_TRIED_MAX: usize = 7;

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
    runtime: &'a Handle,
    stop: &CancellationToken,
) -> Outcome<(Source, impl Iterator<Item = Source> + use<'a>)> {
    let mut attempts = members.iter().map(move |member| Source::open(member, runtime));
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
    mut first: Source,
    others: impl Iterator<Item = Source>,
) -> Outcome<Start> {
    let ensemble = first.ensemble;
    let (chains, backups) = store.recent(ensemble)?;
    let newest = chains.iter().rev().take(CHAINS_TRIED_MAX);
    let intact: Vec<_> =
        newest.take_while(|chain| chain.foundation(&backups) != Foundation::Broken).collect();
    let resume = |source: Source, (chain, end): (&Chain, Position)| {
        let mut report = describe(&source, chain.id, &chains);
        chain.last_sealed().into_iter().chain(chain.tip()).for_each(|name| note_stored(&mut report, name));
        let needs_backup = chain.foundation(&backups) != Foundation::Backup;
        Start { source, pending: Pending::new(ensemble, chain.id, end), needs_backup, report }
    };
    let gap = match continued(&mut first, &intact)? {
        Ok(found) => return Ok(resume(first, found)),
        Err(gap) => gap,
    };
    if gap == Gap::Purged {
        for mut other in others.filter(|other| other.ensemble == ensemble) {
            if let Ok(Ok(found)) = continued(&mut other, &intact) {
                return Ok(resume(other, found));
            }
        }
    }
    begin(first, &chains, gap)
}

/// Returns the first of `chains` that the member continues, with its end, or else the gap after the first.
fn continued<'a>(source: &mut Source, chains: &[&'a Chain]) -> Outcome<Result<(&'a Chain, Position), Gap>> {
    let mut first_gap = None;
    for (chain, end) in chains.iter().filter_map(|chain| Some((*chain, chain.tip()?.end))) {
        let Some(gap) = source.gap_after(end)? else { return Ok(Ok((chain, end))) };
        first_gap.get_or_insert(gap);
    }
    Ok(Err(first_gap.unwrap_or(Gap::MissingChunks)))
}

fn begin(mut source: Source, chains: &[Chain], gap: Gap) -> Outcome<Start> {
    let page = source.page(None)?;
    let began_ms = page.seal.time_ms.max(chains.last().map_or(0, |chain| chain.id.began_ms + 1));
    let id = ChainId { began_ms, random: rand::random() };
    let mut pending = Pending::new(source.ensemble, id, Position::before(page.first));
    pending.add(&page);
    let mut report = describe(&source, id, chains);
    if !chains.is_empty() {
        eprintln!("warning: the log archive has a gap until the next full backup: {gap}");
        report.gap_reason = gap.to_string();
    }
    Ok(Start { source, pending, needs_backup: true, report })
}

fn describe(source: &Source, id: ChainId, chains: &[Chain]) -> LogArchive {
    let earlier = chains.iter().filter(|chain| chain.id < id);
    let ended_ms =
        earlier.filter_map(|chain| chain.last_sealed().or(chain.tip())).map(|name| name.time_ms).max();
    let is_new = chains.iter().all(|chain| chain.id != id);
    LogArchive {
        ensemble_id: source.ensemble.to_string(),
        chain: id.to_string(),
        began_ms: id.began_ms,
        // An earlier chain that went on is that of a second archiver.
        gap_from_ms: ended_ms.filter(|ended_ms| is_new || *ended_ms < id.began_ms).unwrap_or(0),
        ..LogArchive::default()
    }
}
