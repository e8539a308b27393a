//! ZooKeeper's `QuorumPacket`. Packets follow each other without a length.

use std::io::{Read, Write};

use bytes::{Bytes, BytesMut};
use zke_wire::Writer;

use crate::PeerError;

/// The largest transaction that is accepted: as large as the largest request that zkd can be configured to accept.
const DATA_BYTES_MAX: u64 = zke_wire::FrameDecoder::REQUEST_LEN_MAX as u64;

/// The types of packets, from `Leader.java`.
pub mod kind {
    pub const PROPOSAL: i32 = 2;
    pub const ACK: i32 = 3;
    pub const COMMIT: i32 = 4;
    pub const PING: i32 = 5;
    pub const INFORM: i32 = 8;
    pub const NEW_LEADER: i32 = 10;
    pub const UP_TO_DATE: i32 = 12;
    pub const DIFF: i32 = 13;
    pub const TRUNC: i32 = 14;
    pub const SNAP: i32 = 15;
    pub const OBSERVER_INFO: i32 = 16;
    pub const LEADER_INFO: i32 = 17;
    pub const ACK_EPOCH: i32 = 18;
    pub const INFORM_AND_ACTIVATE: i32 = 19;
}

pub struct Packet {
    pub kind: i32,
    pub zxid: i64,
    pub data: Bytes,
}

pub fn read(from: &mut impl Read) -> Result<Packet, PeerError> {
    let packet = Packet { kind: int(from)?, zxid: long(from)?, data: buffer(from)? };
    // Only requests to the leader have identities.
    if int(from)? > 0 { Err(PeerError::Unexpected("list of identities")) } else { Ok(packet) }
}

pub fn write(to: &mut impl Write, kind: i32, zxid: i64, data: &[u8]) -> Result<(), PeerError> {
    send(to, |out| {
        out.int(kind);
        out.long(zxid);
        out.buffer(Some(data));
        out.int(-1);
    })
}

pub fn send(to: &mut impl Write, put: impl FnOnce(&mut Writer<'_>)) -> Result<(), PeerError> {
    let mut bytes = BytesMut::new();
    put(&mut Writer::new(&mut bytes));
    to.write_all(&bytes)?;
    Ok(to.flush()?)
}

pub fn int(from: &mut impl Read) -> Result<i32, PeerError> {
    array(from).map(i32::from_be_bytes)
}

pub fn long(from: &mut impl Read) -> Result<i64, PeerError> {
    array(from).map(i64::from_be_bytes)
}

/// Reads a buffer. Null is read as empty.
pub fn buffer(from: &mut impl Read) -> Result<Bytes, PeerError> {
    let len = u64::try_from(int(from)?).unwrap_or(0);
    if len > DATA_BYTES_MAX {
        return Err(PeerError::TooLong);
    }
    let mut bytes = vec![0; len as usize];
    from.read_exact(&mut bytes)?;
    Ok(bytes.into())
}

fn array<const N: usize>(from: &mut impl Read) -> Result<[u8; N], PeerError> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes)?;
    Ok(bytes)
}
