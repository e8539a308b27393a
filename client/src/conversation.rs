//! The protocol of one connection, without the stream that carries it.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use zke_wire::{
    ConnectRequest, ConnectResponse, DecodeError, ErrorCode, FrameDecoder, OpCode, PASSWORD_LEN, ReplyHeader,
    Request, Response, SessionId, WatcherEvent, Zxid, xid,
};

use crate::error::ClientError;

/// Maximum length of a message from a peer that may use another protocol. Text and TLS records look like longer messages.
pub const MESSAGE_MAX_BYTES: usize = 64 << 20;
/// Maximum length of a reply in a session: the most that a frame can have. All children of a node come in one reply, so
/// with a lower limit they could never be listed or deleted. Memory is used only for bytes that have arrived.
const REPLY_MAX_BYTES: usize = i32::MAX as usize;
/// The length of the header before an event's body.
const REPLY_HEADER_BYTES: usize = 16;

/// Encodes requests, and matches replies to them. The caller sends the bytes of `outgoing`, and
/// adds those that it receives to `incoming`.
pub struct Conversation {
    /// Encoded requests that were not sent yet. There are at most as many as in `unanswered`.
    pub outgoing: BytesMut,
    /// Received bytes that were not processed yet: at most one incomplete message and the data of
    /// one read.
    pub incoming: BytesMut,
    frames: FrameDecoder,
    /// Pending requests, in the order in which they were sent. Never more than `max_unanswered`.
    unanswered: VecDeque<Unanswered>,
    max_unanswered: usize,
    last_xid: i32,
}

#[derive(Debug, Clone, Copy)]
struct Unanswered {
    xid: i32,
    op: OpCode,
}

/// A message from the server.
#[derive(Debug, PartialEq, Eq)]
pub enum Message {
    Reply(Reply),
    /// A watch event.
    Event {
        zxid: Zxid,
        event: WatcherEvent,
    },
}

/// The reply to one request.
#[derive(Debug, PartialEq, Eq)]
pub struct Reply {
    /// The xid that [`Conversation::send`] returned.
    pub xid: i32,
    pub zxid: Zxid,
    pub result: Result<Response, ErrorCode>,
}

/// Requests a new session. The server may grant another timeout.
pub fn new_session(timeout_ms: i32) -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid(0),
        timeout_ms,
        session_id: SessionId::NONE,
        password: Bytes::from_static(&[0; PASSWORD_LEN]),
        read_only: Some(false),
    }
}

/// Requests to reconnect a session, on the same server or on another one that has applied
/// `last_zxid_seen`.
pub fn same_session(granted: &ConnectResponse, last_zxid_seen: Zxid) -> ConnectRequest {
    ConnectRequest {
        last_zxid_seen,
        session_id: granted.session_id,
        password: Bytes::copy_from_slice(&granted.password),
        ..new_session(granted.timeout_ms)
    }
}

impl Conversation {
    /// Begins with a request for a session. At most `max_unanswered` requests can be unanswered at
    /// any time.
    pub fn begin(request: &ConnectRequest, max_unanswered: usize) -> Conversation {
        let mut outgoing = BytesMut::new();
        request.encode(&mut outgoing);
        Conversation {
            outgoing,
            incoming: BytesMut::new(),
            frames: FrameDecoder::new(MESSAGE_MAX_BYTES),
            unanswered: VecDeque::with_capacity(max_unanswered.min(1_024)),
            max_unanswered,
            last_xid: 0,
        }
    }

    /// Returns the reply to the request for a session, which is the first message, once it was
    /// received.
    ///
    /// # Errors
    /// [`ClientError::Frame`] and [`ClientError::Decode`].
    pub fn granted(&mut self) -> Result<Option<ConnectResponse>, ClientError> {
        let Some(frame) = self.frames.next(&mut self.incoming)? else { return Ok(None) };
        let granted = ConnectResponse::decode(frame)?;
        self.frames = FrameDecoder::new(REPLY_MAX_BYTES);
        Ok(Some(granted))
    }

    /// The number of requests whose replies were not taken yet.
    pub fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    pub fn has_room(&self) -> bool {
        self.unanswered.len() < self.max_unanswered
    }

    /// Adds a request to `outgoing` and returns its xid.
    ///
    /// # Errors
    /// [`ClientError::Full`] if the maximum number of requests is unanswered. Nothing is queued
    /// then.
    pub fn send(&mut self, request: &Request) -> Result<i32, ClientError> {
        if !self.has_room() {
            return Err(ClientError::Full { max: self.max_unanswered });
        }
        let xid = match request {
            Request::Ping => xid::PING,
            Request::Auth { .. } => xid::AUTH,
            Request::SetWatches { .. } | Request::SetWatches2 { .. } => xid::SET_WATCHES,
            _ => {
                // Xids below 1 have special meanings.
                self.last_xid = self.last_xid.checked_add(1).unwrap_or(1);
                self.last_xid
            }
        };
        request.encode(xid, &mut self.outgoing);
        self.unanswered.push_back(Unanswered { xid, op: request.op() });
        Ok(xid)
    }

    /// Returns the next message that was received completely.
    ///
    /// # Errors
    /// [`ClientError::Frame`], [`ClientError::Decode`] and [`ClientError::OutOfOrder`].
    pub fn take(&mut self) -> Result<Option<Message>, ClientError> {
        let Some(frame) = self.frames.next(&mut self.incoming)? else { return Ok(None) };
        let xid = frame.first_chunk().map(|bytes| i32::from_be_bytes(*bytes));
        if xid == Some(xid::NOTIFICATION) && frame.len() >= REPLY_HEADER_BYTES {
            let (zxid, event) = decode_event(frame)?;
            return Ok(Some(Message::Event { zxid, event }));
        }
        // If the frame has no xid, the decoder below reports the error.
        let op = self.answered(xid.unwrap_or_default())?;
        let (ReplyHeader { xid, zxid, err }, response) = Response::decode(op, frame)?;
        Ok(Some(Message::Reply(Reply { xid, zxid, result: err.map_or(Ok(response), Err) })))
    }

    /// Finds the request for a reply with this xid.
    fn answered(&mut self, xid: i32) -> Result<OpCode, ClientError> {
        let place = match xid {
            // A server answers auth on arrival, before earlier requests.
            xid::AUTH => self.unanswered.iter().position(|request| request.xid == xid),
            _ => self.unanswered.front().filter(|request| request.xid == xid).map(|_| 0),
        };
        match place.and_then(|place| self.unanswered.remove(place)) {
            Some(request) => Ok(request.op),
            None => Err(ClientError::OutOfOrder {
                expected: self.unanswered.front().map(|request| request.xid),
                got: xid,
            }),
        }
    }
}

/// Decodes a watch event, whose frame must be at least as long as a reply header.
pub fn decode_event(mut frame: Bytes) -> Result<(Zxid, WatcherEvent), DecodeError> {
    let header = frame.split_to(REPLY_HEADER_BYTES);
    let mut zxid = [0; 8];
    zxid.copy_from_slice(&header[4..12]);
    Ok((Zxid(i64::from_be_bytes(zxid)), WatcherEvent::decode(frame)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_children_may_be_longer_than_the_first_message() {
        let request = new_session(1_000);
        let mut foreign = Conversation::begin(&request, 1);
        foreign.incoming.extend_from_slice(b"HTTP/1.1 400");
        assert!(matches!(foreign.granted(), Err(ClientError::Frame(_))));

        let mut conversation = Conversation::begin(&request, 1);
        let granted = ConnectResponse { session_id: SessionId(1), ..ConnectResponse::expired(&request) };
        granted.encode(&mut conversation.incoming);
        conversation.granted().unwrap();
        let children = Request::GetChildren { path: "/".to_owned(), watch: false, with_stat: false };
        let xid = conversation.send(&children).unwrap();
        let list = Response::Children { children: vec!["n".repeat(MESSAGE_MAX_BYTES / 100); 101] };
        list.encode(xid, Zxid(1), &mut conversation.incoming);
        assert!(
            conversation.take().unwrap()
                == Some(Message::Reply(Reply { xid, zxid: Zxid(1), result: Ok(list) }))
        );
    }
}
