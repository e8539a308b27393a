//! How far one server has come in a swap. The file `swap` and the answers to other servers have the same encoding.
//!
//! Version 0.5.0 refuses additional bytes in both. So the fields that it lacks are [notes](super::notes).

use std::net::{Ipv4Addr, SocketAddr};

use bytes::{BufMut, Bytes, BytesMut};
use zke_wire::Zxid;

use super::notes;
use super::watch::Watch;
use crate::types::codec::{Decoded, Decoder, put_blob};

/// The steps of a volume, in their order. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// ZooKeeper can still start here.
    #[default]
    Unfenced = 0,
    /// The files cannot change, and wait for the choice of the newest copy.
    Fenced = 1,
    /// An ensemble of zkd has the data. The files are outdated.
    Joined = 2,
    /// The member never serves clients again, but still takes part in Raft.
    Stopped = 3,
    /// An export is written, but not yet in its place.
    Staged = 4,
    /// The export is in its place, and the fence is removed.
    HandedBack = 5,
}

/// The end of a log of ZooKeeper. Its own election prefers the higher one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct OldPosition {
    pub epoch: i64,
    pub zxid: i64,
}

/// Whether the files of ZooKeeper can be imported. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    #[default]
    Missing = 0,
    /// There are files, but they do not count. Without a [`Doubt`], they cannot be read.
    Damaged = 1,
    Intact = 2,
}

/// Why readable files do not count as intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The log is missing, or ends before the snapshot. Later writes may be in another directory.
    ShortLog,
    WrongDigest,
    /// ZooKeeper has never had a client. The condition is [`Condition::Missing`].
    Unused,
}

/// The result of reading the files of ZooKeeper.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Examined {
    pub condition: Condition,
    pub position: OldPosition,
    pub accepted_epoch: u64,
    /// The number of ZooKeeper's voters, or 0 if it is unknown. A snapshot can have an outdated one.
    pub voters: u32,
    pub doubt: Option<Doubt>,
    /// Whether ZooKeeper had groups, weights or an oracle, so that a minority could acknowledge a write.
    pub has_weights: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Standing {
    pub phase: Phase,
    /// From [`Phase::Joined`] on, the position is that up to which the ensemble has the writes.
    pub files: Examined,
    /// The last zxid of this volume's export, or 0. It is kept until the volume joins the next ensemble.
    pub export: Zxid,
    pub watch: Watch,
}

/// The part of an answer that only servers with the setting have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SwapAnswer {
    pub standing: Standing,
    /// Why this server cannot write an export. Empty if it can, or if that was not asked.
    pub obstacle: String,
    /// Where this server reaches the others, by `host:port`. DNS may still have the addresses of ZooKeeper's pods.
    pub sockets: Vec<(String, SocketAddr)>,
    /// See [`super::OldFiles::id_offset`]. `None` also if that was not asked.
    pub id_offset: Option<u64>,
}

/// The socket of the entry in [`SwapAnswer::sockets`] whose name is the notes. Version 0.5.0 ignores it as an unknown server.
const NOTES_SOCKET: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

impl Phase {
    pub fn is_handing_back(self) -> bool {
        self >= Phase::Stopped
    }

    pub fn needs_fence(self) -> bool {
        !matches!(self, Phase::Unfenced | Phase::HandedBack)
    }
}

impl OldPosition {
    /// Whether this log may have writes that `other` lacks. An election alone adds none, although a snapshot can be
    /// named after the start of its epoch.
    pub(crate) fn is_after(self, other: OldPosition) -> bool {
        self > other && self.zxid != other.zxid && self.zxid != other.epoch << 32
    }
}

impl Standing {
    pub fn joined(position: OldPosition) -> Standing {
        Standing {
            phase: Phase::Joined,
            files: Examined { position, ..Examined::default() },
            ..Standing::default()
        }
    }

    /// The standing of files that belong to ZooKeeper, and have not been read yet.
    pub fn returned(export: Zxid) -> Standing {
        Standing { export, ..Standing::default() }
    }

    /// Whether ZooKeeper has run on the export, and the next swap has begun.
    pub fn has_returned(&self) -> bool {
        self.phase < Phase::Joined && self.export != Zxid(0)
    }

    /// Whether this volume has no data of ZooKeeper, and has never met any.
    pub fn is_untouched(&self) -> bool {
        let Examined { condition, position, .. } = self.files;
        (condition, position, self.export) == (Condition::Missing, OldPosition::default(), Zxid(0))
            && !self.phase.is_handing_back()
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        let Examined { condition, position, accepted_epoch, voters, .. } = self.files;
        out.put_slice(&[self.phase as u8, condition as u8]);
        out.put_i64(position.epoch);
        out.put_i64(position.zxid);
        out.put_u64(accepted_epoch);
        out.put_u32(voters);
        out.put_i64(self.export.0);
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<Standing> {
        use Phase::{Fenced, HandedBack, Joined, Staged, Stopped, Unfenced};
        let mut decoder = Decoder::new(bytes, "the record of a swap");
        let phase = [Unfenced, Fenced, Joined, Stopped, Staged, HandedBack].get(usize::from(decoder.u8()?));
        let condition =
            [Condition::Missing, Condition::Damaged, Condition::Intact].get(usize::from(decoder.u8()?));
        let (&phase, &condition) = phase.zip(condition).ok_or_else(|| decoder.wrong())?;
        let position = OldPosition { epoch: decoder.i64()?, zxid: decoder.i64()? };
        let (accepted_epoch, voters) = (decoder.u64()?, decoder.u32()?);
        let files = Examined { condition, position, accepted_epoch, voters, ..Examined::default() };
        let standing = Standing { phase, files, export: Zxid(decoder.i64()?), watch: Watch::default() };
        decoder.end()?;
        Ok(standing)
    }
}

impl SwapAnswer {
    pub fn put(&self, out: &mut BytesMut) {
        put_blob(out, &self.standing.encode());
        put_blob(out, self.obstacle.as_bytes());
        let notes = (notes::write(&self.standing, self.id_offset), NOTES_SOCKET);
        out.put_u32(self.sockets.len() as u32 + 1);
        for (address, socket) in self.sockets.iter().chain([&notes]) {
            put_blob(out, address.as_bytes());
            put_blob(out, socket.to_string().as_bytes());
        }
    }

    pub fn read(decoder: &mut Decoder) -> Decoded<SwapAnswer> {
        let (mut standing, obstacle) = (Standing::decode(decoder.blob()?)?, decoder.string()?);
        let mut sockets = Vec::new();
        for _ in 0..decoder.count(8)? {
            sockets.push((decoder.string()?, decoder.string()?.parse().map_err(|_| decoder.wrong())?));
        }
        let notes = sockets.pop_if(|(_, socket)| *socket == NOTES_SOCKET).map(|(notes, _)| notes);
        let id_offset = notes::read(&notes.unwrap_or_default(), &mut standing);
        Ok(SwapAnswer { standing, obstacle, sockets, id_offset })
    }
}
