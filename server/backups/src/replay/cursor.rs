//! Applies archived entries to a state, one command at a time, and compares the state with every seal. Pure.

use std::{fmt, mem, vec};

use zke_storage::chunk::Seal;
use zke_storage::{LogId, Payload};
use zke_tree::{Applied, Command, LogIndex, Proposal, State, Term, newest_apply_level};

use crate::error::{Error, ErrorKind};
use crate::log::Record;
use crate::moment::Moment;

/// A state, and its position in a log. The position may be inside an entry, but never inside a multi.
pub struct Cursor<L> {
    state: State,
    log: L,
    /// The index of the seal at which the log ends.
    end_index: u64,
    /// An entry that was read, and is later than the requested time.
    ahead: Option<(LogId, Option<Proposal>)>,
    /// The current proposal, and its commands that are not applied yet.
    begun: Option<(Proposal, vec::IntoIter<Command>)>,
    /// Whether the state is that of the last seal.
    is_sealed: bool,
}

/// An event of a replay.
#[derive(Clone, Copy)]
pub enum Step<'a> {
    /// A backup was loaded. The steps of an earlier attempt that no seal has followed are void.
    Loaded,
    /// This command is next. It is skipped if it was applied before.
    Next(&'a State, &'a Command),
    Applied(&'a State, &'a Applied<'a>),
    /// All steps so far have happened in the ensemble too.
    Sealed(Seal),
}

/// A receiver of steps. Its error ends the replay.
pub type Watcher<'a> = dyn FnMut(Step<'_>) -> Result<(), Error> + 'a;

impl<L: Iterator<Item = Result<Record, Error>>> Cursor<L> {
    /// `log` begins after the last entry of `state`.
    pub fn new(state: State, log: L, end_index: u64) -> Self {
        Cursor { state, log, end_index, ahead: None, begun: None, is_sealed: false }
    }

    /// The state is proven only by a later [`Cursor::check`]. It is mutable for snapshots.
    pub fn state(&mut self) -> &mut State {
        &mut self.state
    }

    /// Applies all commands up to a moment. For a time, it stops before the first later proposal, because clocks can go
    /// back.
    pub fn advance(&mut self, until: Moment, watch: &mut Watcher<'_>) -> Result<(), Error> {
        let until_ms = if let Moment::Time(time_ms) = until { time_ms } else { i64::MAX };
        let mut before = self.state.last_zxid();
        while !matches!(until, Moment::Zxid(zxid) if self.state.last_zxid() >= zxid) {
            before = self.state.last_zxid();
            if !self.step(until_ms, watch)? {
                break;
            }
        }
        match (until, self.state.last_zxid()) {
            (Moment::Zxid(zxid), after) if after != zxid => Err(Error::new(
                ErrorKind::NotCovered,
                format!(
                    "cannot replay until {zxid}: the ensemble never had this zxid; the nearest are {before} and {after}"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Applies all commands up to a seal at this index or a later one.
    pub(super) fn pass(&mut self, index: u64, watch: &mut Watcher<'_>) -> Result<(), Error> {
        while !self.is_sealed_from(index) && self.step(i64::MAX, watch)? {}
        Ok(())
    }

    /// Whether the state is that of a seal at this index or a later one.
    pub(super) fn is_sealed_from(&self, index: u64) -> bool {
        self.is_sealed && self.state.applied().0.0 >= index
    }

    /// Continues to the next seal, and returns its index. Only the seal is passed to `watch`.
    pub fn check(mut self, watch: &mut Watcher<'_>) -> Result<LogIndex, Error> {
        while !self.is_sealed {
            self.step(i64::MAX, &mut |step| {
                if matches!(step, Step::Sealed(_)) { watch(step) } else { Ok(()) }
            })?;
        }
        Ok(self.state.applied().0)
    }

    /// Handles one command, entry or seal. Returns false at the end, and before a proposal that is later than `until_ms`.
    fn step(&mut self, until_ms: i64, watch: &mut Watcher<'_>) -> Result<bool, Error> {
        if let Some((proposal, rest)) = &mut self.begun
            && let Some(command) = rest.next()
        {
            let mut watched = watch(Step::Next(&self.state, &command));
            proposal.commands.push(command);
            if watched.is_ok() {
                self.state
                    .apply(proposal, &mut |state, applied| watched = watch(Step::Applied(state, &applied)));
            }
            proposal.commands.clear();
            proposal.first_sequence += 1;
            return watched.map(|()| true);
        }
        let LogIndex(index) = self.state.applied().0;
        if self.is_sealed && index >= self.end_index {
            return Ok(false);
        }
        let (id, proposal) = match self.ahead.take() {
            Some(entry) => entry,
            None => match self.log.next().transpose()? {
                Some(Record::Seal(seal)) => {
                    self.compare(seal)?;
                    return watch(Step::Sealed(seal)).map(|()| true);
                }
                Some(Record::Entry(entry)) if entry.id.index == index + 1 => {
                    (entry.id, decode(entry.id, entry.payload)?)
                }
                _ => {
                    let message =
                        format!("the archived log breaks off after entry {index}: choose an earlier moment");
                    return Err(Error::new(ErrorKind::Corrupt, message));
                }
            },
        };
        if proposal.as_ref().is_some_and(|proposal| proposal.now.wall_ms > until_ms) {
            self.ahead = Some((id, proposal));
            return Ok(false);
        }
        self.begin(id, proposal);
        Ok(true)
    }

    fn begin(&mut self, id: LogId, proposal: Option<Proposal>) {
        self.is_sealed = false;
        self.state.begin_entry(LogIndex(id.index), Term(id.term));
        self.begun = proposal.map(|mut proposal| {
            let commands = mem::take(&mut proposal.commands);
            // Even a proposal without commands advances the clocks.
            self.state.apply(&proposal, &mut |_, _| {});
            (proposal, commands.into_iter())
        });
    }

    fn compare(&mut self, seal: Seal) -> Result<(), Error> {
        // The digest includes the index, the term and the zxid.
        self.is_sealed = self.state.digest() == seal.digest;
        if self.is_sealed {
            return Ok(());
        }
        let message = format!(
            "the replayed tree differs from the one that the ensemble had at {}, zxid {}, so the backup and the log do \
             not belong together: choose a moment after a later backup, or restore a backup without the log",
            Moment::Time(seal.time_ms),
            seal.zxid
        );
        Err(Error::new(ErrorKind::DigestMismatch, message))
    }
}

fn decode(id: LogId, payload: Payload) -> Result<Option<Proposal>, Error> {
    let Payload::Proposal(bytes) = payload else { return Ok(None) };
    let newer = |cause: &dyn fmt::Display| {
        let message =
            format!("entry {} of the archived log needs a newer version of this program: {cause}", id.index);
        Error::new(ErrorKind::NewerFormat, message)
    };
    let proposal = Proposal::decode(bytes).map_err(|error| newer(&error))?;
    proposal.expect_levels(newest_apply_level()).map_err(|error| newer(&error))?;
    Ok(Some(proposal))
}

#[cfg(test)]
mod tests {
    use zke_storage::Entry;
    use zke_tree::{MemberId, Now, Origin, Settings};
    use zke_wire::{ErrorCode, Zxid};

    use super::*;

    const WRITE: Command = Command::Refused { code: ErrorCode::QuotaExceeded };

    /// Returns four entries of two commands, and their seal. The clock goes back, and the last has a new term.
    fn log(command: &Command) -> Vec<Record> {
        let (mut state, mut log) = (State::new(), Vec::new());
        for (index, (term, wall_ms)) in (1..).zip([(1, 10), (1, 30), (1, 20), (2, 40)]) {
            let proposal = Proposal {
                now: Now { wall_ms, age: None },
                settings: Settings::default(),
                origin: Origin { member: MemberId(1), incarnation: 1 },
                first_sequence: 2 * index - 1,
                commands: vec![command.clone(); 2],
            };
            state.begin_entry(LogIndex(index), Term(term));
            state.apply(&proposal, &mut |_, _| {});
            log.push(Record::Entry(Entry {
                id: LogId { term, index },
                payload: Payload::Proposal(proposal.encode()),
            }));
        }
        let last = LogId { term: 2, index: 4 };
        log.push(Record::Seal(Seal { last, zxid: state.last_zxid(), digest: state.digest(), time_ms: 50 }));
        log
    }

    fn replay(log: Vec<Record>, until: Moment) -> Result<Zxid, ErrorKind> {
        let mut cursor = Cursor::new(State::new(), log.into_iter().map(Ok), 4);
        cursor.advance(until, &mut |_| Ok(())).map_err(|error| error.kind)?;
        let zxid = cursor.state().last_zxid();
        cursor.check(&mut |_| Ok(())).map(|_| zxid).map_err(|error| error.kind)
    }

    #[test]
    fn a_time_ends_before_the_first_later_proposal_and_a_zxid_must_have_existed() {
        let reached = [10, 25, 30, 50].map(|time_ms| replay(log(&WRITE), Moment::Time(time_ms)).unwrap());
        assert_eq!(reached, [Zxid::new(1, 2), Zxid::new(1, 2), Zxid::new(1, 6), Zxid::new(2, 2)]);
        for zxid in [Zxid::new(1, 3), Zxid::new(2, 0)] {
            assert_eq!(replay(log(&WRITE), Moment::Zxid(zxid)), Ok(zxid));
        }
        assert_eq!(replay(log(&WRITE), Moment::Zxid(Zxid::new(1, 7))), Err(ErrorKind::NotCovered));
    }

    #[test]
    fn an_early_moment_is_refused_unless_the_next_seal_proves_it() {
        let early = Moment::Time(10);
        for missing in 0..5 {
            let mut log = log(&WRITE);
            log.remove(missing);
            assert!(replay(log, early).is_err(), "{missing}");
        }
        let mut other = log(&WRITE);
        other[3] = log(&Command::KeepTime {}).remove(3);
        assert_eq!(replay(other, early), Err(ErrorKind::DigestMismatch));
        assert_eq!(replay(log(&Command::RaiseApplyLevel { to: 999 }), early), Err(ErrorKind::NewerFormat));
    }
}
