//! The messages between a member and its leader on a link.
//!
//! They are not part of Raft: proposals, announcements of flushes, requests for read barriers, and the serving lease.

use bytes::{BufMut, Bytes, BytesMut};
use zke_tree::LogIndex;
use zke_wire::SessionId;

use crate::lease::{Activity, Touch};
use crate::replica::agreement::DigestReport;
use crate::types::RaftVote;
use crate::types::codec::{DecodeError, Decoder, put_blob, put_vote};

/// Maximum number of barriers in progress on one link. The leader of every release reads no further frame while it has
/// more, not even a request for a lease.
pub(crate) const BARRIERS_OPEN_MAX: usize = 16;

/// [`FromLeader::Applied`] is encoded as the answer to a barrier with this id, which no request has. Members of earlier
/// builds ignore such an answer, but log a warning for each frame of an unknown kind.
const APPLIED_ID: u64 = u64::MAX;
/// The same for [`FromLeader::TakesVotes`].
const TAKES_VOTES_ID: u64 = u64::MAX - 1;

/// Messages from a member to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToLeader {
    /// A batch for the log. Its origin is the sender of the hello.
    Propose { first_sequence: u64, last_sequence: u64, encoded: Bytes },
    /// Requests an index at which the log contains every write that was acknowledged before. With the vote that
    /// the sender had after its syncs arrived, the request also counts as its confirmation of the leader.
    Barrier { id: u64, vote: Option<RaftVote> },
    /// Requests a serving lease. `sent_ms` is a time of the sender's own clock, and is returned unchanged. The
    /// news are sorted.
    Lease { sent_ms: u64, touched: Vec<Touch> },
    /// The room that the sender has on its volumes and in its memory.
    Space(Room),
    /// Asks to slow the writers for a moment, or ends that: see [`crate::pace`].
    Behind(bool),
    /// The digest of the sender's state.
    State(DigestReport),
    /// The sender has discarded the announcements up to `index`. `committed` is the last index that it committed by itself.
    Declined { index: u64, committed: u64 },
    /// Clients of the sender have got events since its last request for a lease.
    Watching,
}

/// What a member reports to its leader, with its number in the frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    Enough = 0,
    /// The tree is too large. With a full volume, the member waits, and the others can continue.
    Low = 1,
    /// The process is about to be killed for its memory.
    None = 2,
}

/// Messages from the leader to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromLeader {
    /// The next sequence number that the leader will accept from this member.
    Resume {
        next_sequence: u64,
    },
    /// Every write that was acknowledged before the request is at or below `index`.
    BarrierAt {
        id: u64,
        index: u64,
    },
    /// The leader can decode a request for a barrier that names a vote. A member refuses a leader that does not send it.
    TakesVotes,
    /// The index that the member must apply to keep its lease. It is part of all later grants on this link.
    Applied {
        index: u64,
    },
    LeaseGranted {
        sent_ms: u64,
    },
    /// This member's state after this entry differs from that of a majority.
    Diverged {
        index: LogIndex,
    },
    /// The leader has flushed this entry of its term, and forms a quorum with the member.
    Durable {
        term: u64,
        index: u64,
    },
}

impl ToLeader {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            ToLeader::Propose { first_sequence, last_sequence, encoded } => {
                out.reserve(encoded.len() + 24);
                out.put_u8(0);
                out.put_u64(*first_sequence);
                out.put_u64(*last_sequence);
                put_blob(&mut out, encoded);
            }
            ToLeader::Barrier { id, vote } => {
                out.put_u8(1);
                out.put_u64(*id);
                vote.iter().for_each(|vote| put_vote(&mut out, vote));
            }
            ToLeader::Lease { sent_ms, touched } => {
                out.put_u8(2);
                out.put_u64(*sent_ms);
                let numbers = numbers_of(touched);
                out.put_u32(numbers.len() as u32);
                numbers.into_iter().for_each(|number| out.put_i64(number));
            }
            ToLeader::Space(room) => {
                out.put_u8(3);
                out.put_u8(*room as u8);
            }
            ToLeader::Behind(is_behind) => out.put_slice(&[5, (*is_behind).into()]),
            ToLeader::Declined { index, committed } => {
                out.put_u8(6);
                out.put_u64(*index);
                out.put_u64(*committed);
            }
            ToLeader::Watching => out.put_u8(7),
            ToLeader::State(DigestReport { index, apply_level, digest }) => {
                out.put_u8(4);
                out.put_u64(index.0);
                out.put_u32(*apply_level);
                out.put_u64(*digest);
            }
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Result<ToLeader, DecodeError> {
        const WHAT: &str = "a frame to the leader";
        let mut decoder = Decoder::new(bytes, WHAT);
        let frame = match decoder.u8()? {
            0 => {
                let (first_sequence, last_sequence) = (decoder.u64()?, decoder.u64()?);
                if first_sequence == 0 || first_sequence > last_sequence {
                    return Err(DecodeError { what: WHAT });
                }
                ToLeader::Propose { first_sequence, last_sequence, encoded: decoder.blob()? }
            }
            1 => ToLeader::Barrier {
                id: decoder.u64()?,
                vote: if decoder.is_at_end() { None } else { Some(decoder.vote()?) },
            },
            2 => {
                let sent_ms = decoder.u64()?;
                let count = decoder.count(8)?;
                let numbers: Vec<i64> = (0..count).map(|_| decoder.i64()).collect::<Result<_, _>>()?;
                ToLeader::Lease { sent_ms, touched: touches_of(&numbers) }
            }
            3 => {
                let room = [Room::Enough, Room::Low, Room::None].get(usize::from(decoder.u8()?)).copied();
                ToLeader::Space(room.ok_or_else(|| decoder.wrong())?)
            }
            5 => ToLeader::Behind(decoder.bool()?),
            6 => ToLeader::Declined { index: decoder.u64()?, committed: decoder.u64()? },
            7 => ToLeader::Watching,
            4 => ToLeader::State(DigestReport {
                index: LogIndex(decoder.u64()?),
                apply_level: decoder.u32()?,
                digest: decoder.u64()?,
            }),
            _ => return Err(DecodeError { what: WHAT }),
        };
        decoder.end()?;
        Ok(frame)
    }
}

/// Encodes sorted news as the list of session ids that a leader of 0.5.0 or earlier expects. It renews those that it knows.
///
/// The three activities are separated by 0, which no session has. A refused session must not be renewed, so its bits are
/// inverted.
fn numbers_of(touched: &[Touch]) -> Vec<i64> {
    let (mut numbers, mut separators) = (Vec::with_capacity(touched.len()), 0);
    for Touch { activity, session } in touched {
        while separators < *activity as usize {
            numbers.push(SessionId::NONE.0);
            separators += 1;
        }
        numbers.push(if *activity == Activity::Refused { !session.0 } else { session.0 });
    }
    numbers
}

fn touches_of(numbers: &[i64]) -> Vec<Touch> {
    let parts = numbers.split(|number| *number == SessionId::NONE.0);
    let parts = [Activity::Active, Activity::Reconnecting, Activity::Refused].into_iter().zip(parts);
    let touch = |activity: Activity, number: i64| {
        activity.of(SessionId(if activity == Activity::Refused { !number } else { number }))
    };
    parts.flat_map(|(activity, part)| part.iter().map(move |number| touch(activity, *number))).collect()
}

impl FromLeader {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(17);
        match self {
            FromLeader::Resume { next_sequence } => {
                out.put_u8(0);
                out.put_u64(*next_sequence);
            }
            FromLeader::BarrierAt { id, index } => {
                out.put_u8(1);
                out.put_u64(*id);
                out.put_u64(*index);
            }
            FromLeader::TakesVotes => return FromLeader::BarrierAt { id: TAKES_VOTES_ID, index: 0 }.encode(),
            FromLeader::Applied { index } => {
                out.put_u8(1);
                out.put_u64(APPLIED_ID);
                out.put_u64(*index);
            }
            FromLeader::LeaseGranted { sent_ms } => {
                out.put_u8(2);
                out.put_u64(*sent_ms);
            }
            FromLeader::Diverged { index } => {
                out.put_u8(3);
                out.put_u64(index.0);
            }
            FromLeader::Durable { term, index } => {
                out.put_u8(4);
                out.put_u64(*term);
                out.put_u64(*index);
            }
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Result<FromLeader, DecodeError> {
        const WHAT: &str = "a frame from the leader";
        let mut decoder = Decoder::new(bytes, WHAT);
        let frame = match decoder.u8()? {
            0 => FromLeader::Resume { next_sequence: decoder.u64()? },
            1 => match (decoder.u64()?, decoder.u64()?) {
                (APPLIED_ID, index) => FromLeader::Applied { index },
                (TAKES_VOTES_ID, 0) => FromLeader::TakesVotes,
                (id, index) => FromLeader::BarrierAt { id, index },
            },
            2 => FromLeader::LeaseGranted { sent_ms: decoder.u64()? },
            3 => FromLeader::Diverged { index: LogIndex(decoder.u64()?) },
            4 => FromLeader::Durable { term: decoder.u64()?, index: decoder.u64()? },
            _ => return Err(DecodeError { what: WHAT }),
        };
        decoder.end()?;
        Ok(frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lease::Activity::{Active, Reconnecting, Refused};

    #[test]
    fn frames_survive_their_encoding() {
        let to_leader = [
            ToLeader::Propose { first_sequence: 3, last_sequence: 9, encoded: Bytes::from_static(b"batch") },
            ToLeader::Barrier { id: 5, vote: None },
            ToLeader::Barrier { id: 6, vote: Some(RaftVote::new_committed(3, 4)) },
            ToLeader::Lease { sent_ms: 77, touched: vec![Active.of(SessionId(-4)), Active.of(SessionId(9))] },
            ToLeader::Lease { sent_ms: 78, touched: vec![Refused.of(SessionId(9))] },
            ToLeader::Lease {
                sent_ms: 79,
                touched: [Active, Reconnecting, Refused].map(|it| it.of(SessionId(9))).into(),
            },
            ToLeader::Space(Room::Low),
            ToLeader::Space(Room::None),
            ToLeader::Behind(true),
            ToLeader::Declined { index: 9, committed: 7 },
            ToLeader::Watching,
            ToLeader::State(DigestReport { index: LogIndex(512), apply_level: 2, digest: u64::MAX }),
        ];
        for frame in to_leader {
            assert_eq!(ToLeader::decode(frame.encode()).expect("own encoding"), frame);
        }
        let from_leader = [
            FromLeader::Resume { next_sequence: 1 },
            FromLeader::BarrierAt { id: 1, index: 2 },
            FromLeader::Applied { index: 2 },
            FromLeader::TakesVotes,
            FromLeader::Durable { term: 3, index: 9 },
            FromLeader::LeaseGranted { sent_ms: 3 },
            FromLeader::Diverged { index: LogIndex(512) },
        ];
        for frame in from_leader {
            assert_eq!(FromLeader::decode(frame.encode()).expect("own encoding"), frame);
        }
    }

    #[test]
    fn an_earlier_leader_renews_active_and_reconnecting_sessions_but_no_refused_one() {
        let touched = [Active.of(SessionId(3)), Reconnecting.of(SessionId(5)), Refused.of(SessionId(7))];
        assert_eq!(numbers_of(&touched), [3, 0, 5, 0, -8]);
        assert_eq!(numbers_of(&touched[..1]), [3]);
    }

    #[test]
    fn a_count_larger_than_the_frame_is_refused() {
        let mut lease =
            ToLeader::Lease { sent_ms: 1, touched: vec![Active.of(SessionId(1))] }.encode().to_vec();
        lease[9..13].copy_from_slice(&u32::MAX.to_be_bytes());
        assert!(ToLeader::decode(Bytes::from(lease)).is_err());
    }
}
