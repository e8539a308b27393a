//! Questions about the disk of another server, which may be blank or have another name than expected.

use std::io;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::join_all;
use openraft::AsyncRuntime;
use zke_storage::Identity;
use zke_tree::{EnsembleId, MemberId};

use crate::transport::addresses::Addresses;
use crate::transport::key::Digest;
use crate::transport::peer::Hello;
use crate::types::PeerNode;
use crate::types::codec::{DecodeError, Decoded, Decoder, put_blob, put_ensemble};

pub(crate) const PROBE_DEADLINE: Duration = Duration::from_secs(1);

/// A server's report about its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeAnswer {
    pub member: MemberId,
    pub ensemble: Option<EnsembleId>,
    /// The name of the process for other members, such as `server.1`.
    pub name: String,
}

impl ProbeAnswer {
    pub(crate) fn of(identity: &Identity, name: &str) -> ProbeAnswer {
        ProbeAnswer { member: identity.member, ensemble: identity.ensemble, name: name.to_owned() }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(24);
        out.put_u64(self.member.0);
        put_ensemble(&mut out, self.ensemble);
        put_blob(&mut out, self.name.as_bytes());
        out.freeze()
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<ProbeAnswer, DecodeError> {
        Trust::decode(bytes).map(|(disk, _)| disk)
    }

    pub(crate) fn read(decoder: &mut Decoder) -> Decoded<ProbeAnswer> {
        Ok(ProbeAnswer {
            member: MemberId(decoder.u64()?),
            ensemble: decoder.ensemble()?,
            name: decoder.string()?,
        })
    }
}

/// The callers that a server recognises by itself. It ends the answer to a probe that has a key and no question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trust {
    /// The digest of its key, if it has one.
    pub digest: Option<Digest>,
    /// Whether it admits every caller.
    pub is_open: bool,
}

impl Trust {
    pub fn encode_after(&self, disk: &ProbeAnswer) -> Bytes {
        let mut out = BytesMut::from(&disk.encode()[..]);
        if let Some(digest) = self.digest {
            out.put_slice(&digest.0);
            out.put_u8(self.is_open.into());
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<(ProbeAnswer, Trust)> {
        let mut decoder = Decoder::new(bytes, "probe answer");
        let disk = ProbeAnswer::read(&mut decoder)?;
        let trust = match decoder.is_at_end() {
            true => Trust { digest: None, is_open: true },
            false => Trust { digest: Some(Digest(decoder.array()?)), is_open: decoder.bool()? },
        };
        decoder.end()?;
        Ok((disk, trust))
    }
}

impl<R: AsyncRuntime> Addresses<R> {
    /// Requests the state of another server's disk.
    pub(crate) async fn probe(&self, to: &PeerNode, hello: Hello) -> io::Result<ProbeAnswer> {
        self.ask(to, hello, Bytes::new(), ProbeAnswer::decode, |answer| &answer.name).await
    }

    /// Sends the question to all addresses at which `to` may be. An answer from a server with the right name
    /// is preferred, and then the answer from the address in `to`.
    pub(crate) async fn ask<T>(
        &self,
        to: &PeerNode,
        hello: Hello,
        request: Bytes,
        decode: fn(Bytes) -> Decoded<T>,
        name: fn(&T) -> &String,
    ) -> io::Result<T> {
        let ask = |place: PeerNode| {
            let (opening, request) = (self.open_at(place, hello.clone()), request.clone());
            async move {
                let answer = R::timeout(PROBE_DEADLINE, async { opening.await?.call(request).await }).await;
                let answer = answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
                decode(answer).map_err(io::Error::other)
            }
        };
        let mut places = self.places(to);
        // After `reconfig` has given a name to another machine, the removed server may still run at the file's address.
        places.sort_by_key(|place| place.address != to.address);
        let mut answers = join_all(places.into_iter().map(ask)).await;
        // Sort answers before errors, and the server with the expected name first.
        answers.sort_by_key(|answer| answer.as_ref().map_or(2, |answer| u8::from(*name(answer) != to.name)));
        answers.swap_remove(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_answer_survives_its_encoding() {
        for ensemble in [None, Some(EnsembleId([3; 16]))] {
            let answer = ProbeAnswer { member: MemberId(u64::MAX), ensemble, name: "server.3".to_owned() };
            assert_eq!(ProbeAnswer::decode(answer.encode()).expect("own encoding"), answer);
        }
    }
}
