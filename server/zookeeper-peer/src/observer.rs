//! One connection to ZooKeeper's leader. It delivers each committed transaction once, in order and without a gap.

use std::io::{BufReader, Read, Write};

use bytes::Bytes;
use zke_wire::Zxid;
use zke_wire::transaction::{Transaction, is_next};
use zke_zookeeper_files::Part;

use crate::PeerError;
use crate::packet::{self, Packet, kind};

const PROTOCOL_VERSION: i32 = 0x10000;
/// The text after a snapshot.
const SIGNATURE: &str = "BenWasHere";
/// Observers get ids from here on, far above those of configured servers.
const FIRST_ID: i64 = 1 << 40;

pub struct Observer<S> {
    stream: BufReader<S>,
    last: i64,
    /// A transaction whose commit has not arrived yet. An observer gets both directly after each other.
    proposed: Option<Packet>,
    has_joined: bool,
}

/// The leader's answer to the position of an observer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The transactions after that position follow.
    Continues,
    /// A fuzzy copy follows, and then the transactions after this zxid. Call [`Observer::read_copy`] next.
    Copy(Zxid),
    /// The observer has transactions that the leader lacks.
    Diverged,
}

#[derive(Debug)]
pub enum Event {
    Transaction {
        decoded: Transaction,
        bytes: Bytes,
    },
    /// All transactions that were committed while the copy was written have arrived, so the copy is exact.
    Joined {
        epoch: u32,
        configuration: String,
    },
    Heartbeat,
}

impl<S: Read + Write> Observer<S> {
    /// Joins the leader after the transaction `last`, or with `None` requests a copy. Simultaneous observers need
    /// different numbers.
    ///
    /// # Errors
    /// [`PeerError`], as for all other methods.
    pub fn join(stream: S, number: u32, last: Option<Zxid>) -> Result<(Self, Start), PeerError> {
        let (mut stream, last) = (BufReader::new(stream), last.map_or(-1, |zxid| zxid.0));
        let id = FIRST_ID + i64::from(number);
        // With the epoch 0 and the version 0 of the configuration, a new leader has nothing to adopt.
        let info = [&id.to_be_bytes()[..], &PROTOCOL_VERSION.to_be_bytes(), &[0; 8]].concat();
        packet::write(stream.get_mut(), kind::OBSERVER_INFO, 0, &info)?;
        if packet::read(&mut stream)?.kind != kind::LEADER_INFO {
            return Err(PeerError::Unexpected("first packet"));
        }
        // The epoch -1 takes no part in the leader's count of acknowledgements.
        packet::write(stream.get_mut(), kind::ACK_EPOCH, last, &(-1_i32).to_be_bytes())?;
        let (start, last) = match packet::read(&mut stream)? {
            Packet { kind: kind::DIFF, .. } => (Start::Continues, last),
            Packet { kind: kind::TRUNC, .. } => (Start::Diverged, last),
            Packet { kind: kind::SNAP, zxid, .. } => (Start::Copy(Zxid(zxid)), zxid),
            _ => return Err(PeerError::Unexpected("second packet")),
        };
        Ok((Self { stream, last, proposed: None, has_joined: false }, start))
    }

    pub fn read_copy(
        &mut self,
        take: &mut dyn FnMut(Part) -> Result<(), &'static str>,
    ) -> Result<(), PeerError> {
        Part::read_all(&mut self.stream, take)?;
        if packet::buffer(&mut self.stream)? == SIGNATURE {
            Ok(())
        } else {
            Err(PeerError::Unexpected("end of the copy"))
        }
    }

    pub fn next_event(&mut self) -> Result<Event, PeerError> {
        loop {
            let packet = packet::read(&mut self.stream)?;
            if let Some(event) = self.handle(packet)? {
                return Ok(event);
            }
        }
    }

    /// Prevents the leader's timeout. A caller that reads no events must call this several times per `syncLimit`.
    pub fn keep_alive(&mut self) -> Result<(), PeerError> {
        if self.has_joined { packet::write(self.stream.get_mut(), kind::PING, 0, b"") } else { Ok(()) }
    }

    fn handle(&mut self, packet: Packet) -> Result<Option<Event>, PeerError> {
        match packet.kind {
            kind::INFORM => self.committed(packet.data),
            // The id of the next leader precedes a reconfig.
            kind::INFORM_AND_ACTIVATE if packet.data.len() >= 8 => self.committed(packet.data.slice(8..)),
            kind::PROPOSAL => {
                self.proposed = Some(packet);
                Ok(None)
            }
            kind::COMMIT => match self.proposed.take() {
                Some(proposed) if proposed.zxid == packet.zxid => self.committed(proposed.data),
                _ => Err(PeerError::Unexpected("commit")),
            },
            kind::NEW_LEADER => {
                packet::write(self.stream.get_mut(), kind::ACK, packet.zxid, b"")?;
                self.has_joined = true;
                Ok(Some(Event::Joined {
                    epoch: Zxid(packet.zxid).epoch(),
                    configuration: String::from_utf8_lossy(&packet.data).into_owned(),
                }))
            }
            kind::PING | kind::UP_TO_DATE => self.keep_alive().map(|()| Some(Event::Heartbeat)),
            _ => Err(PeerError::Unexpected("type of packet")),
        }
    }

    fn committed(&mut self, bytes: Bytes) -> Result<Option<Event>, PeerError> {
        let decoded =
            Transaction::read(bytes.clone()).map_err(|_| PeerError::Unexpected("kind of transaction"))?;
        if decoded.zxid <= self.last {
            return Ok(None);
        }
        if !is_next(self.last, decoded.zxid) {
            return Err(PeerError::Unexpected("gap between two transactions"));
        }
        self.last = decoded.zxid;
        Ok(Some(Event::Transaction { decoded, bytes }))
    }
}
