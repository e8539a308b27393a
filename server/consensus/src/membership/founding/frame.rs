//! The messages between servers that create an ensemble, and the encoding of a disk's record.
//!
//! A question is the request of a probe. An earlier release sends an empty request, and leaves the second part of the
//! answer empty.

use bytes::{BufMut, Bytes, BytesMut};
use zke_tree::MemberId;

use super::{Ballot, FoundingRequest, InitialConfig, Record};
use crate::membership::probe::ProbeAnswer;
use crate::membership::swap::standing::{Standing, SwapAnswer};
use crate::types::codec::{Decoded, Decoder, put_blob, put_ensemble, put_nodes};

const STATUS: u8 = 1;
const PROMISE: u8 = 2;
const AGREE: u8 = 3;
const ANNOUNCE: u8 = 4;
const SWAP: u8 = 5;
const HAND_BACK: u8 = 6;

/// The answer to a [`FoundingRequest`]: the state of the server after it has applied or refused the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub disk: ProbeAnswer,
    /// The participants in the server's own file.
    pub participants: Vec<String>,
    /// The member id that this server's ensemble has recorded for the name of the requesting server.
    pub in_your_place: Option<MemberId>,
    pub record: Record,
    /// Only in the answer to a question about a swap, which earlier releases do not ask.
    pub swap: Option<SwapAnswer>,
}

impl FoundingRequest {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        match self {
            FoundingRequest::Status => out.put_u8(STATUS),
            FoundingRequest::Swap => out.put_u8(SWAP),
            FoundingRequest::HandBack => out.put_u8(HAND_BACK),
            FoundingRequest::Announce(lines) => {
                out.put_u8(ANNOUNCE);
                put_blob(&mut out, lines.as_bytes());
            }
            FoundingRequest::Promise(ballot) => {
                out.put_u8(PROMISE);
                put_ballot(&mut out, *ballot);
            }
            FoundingRequest::Agree(ballot, initial_config) => {
                out.put_u8(AGREE);
                put_ballot(&mut out, *ballot);
                put_initial_config(&mut out, initial_config);
            }
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<FoundingRequest> {
        let mut decoder = Decoder::new(bytes, "a first-start request");
        let question = match decoder.u8()? {
            STATUS => FoundingRequest::Status,
            SWAP => FoundingRequest::Swap,
            HAND_BACK => FoundingRequest::HandBack,
            PROMISE => FoundingRequest::Promise(ballot(&mut decoder)?),
            AGREE => FoundingRequest::Agree(ballot(&mut decoder)?, initial_config(&mut decoder)?),
            ANNOUNCE => FoundingRequest::Announce(decoder.string()?),
            _ => return Err(decoder.wrong()),
        };
        decoder.end()?;
        Ok(question)
    }
}

impl Answer {
    pub fn standing(&self) -> Option<Standing> {
        self.swap.as_ref().map(|swap| swap.standing)
    }

    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::from(&self.disk.encode()[..]);
        out.put_u32(self.participants.len() as u32);
        self.participants.iter().for_each(|name| put_blob(&mut out, name.as_bytes()));
        out.put_u64(self.in_your_place.map_or(0, |member| member.0));
        out.put_slice(&self.record.encode());
        self.swap.iter().for_each(|swap| swap.put(&mut out));
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<Answer> {
        let mut decoder = Decoder::new(bytes, "a first-start response");
        let disk = ProbeAnswer::read(&mut decoder)?;
        let participants = decoder.count(4)?;
        let answer = Answer {
            disk,
            participants: (0..participants).map(|_| decoder.string()).collect::<Decoded<_>>()?,
            in_your_place: Some(MemberId(decoder.u64()?)).filter(|member| member.0 != 0),
            record: Record::read(&mut decoder)?,
            swap: if decoder.is_at_end() { None } else { Some(SwapAnswer::read(&mut decoder)?) },
        };
        decoder.end()?;
        Ok(answer)
    }
}

impl Record {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64(self.member.0);
        put_ensemble(&mut out, self.met);
        put_ballot(&mut out, self.promised);
        out.put_u8(self.agreed.is_some().into());
        if let Some((ballot, initial_config)) = &self.agreed {
            put_ballot(&mut out, *ballot);
            put_initial_config(&mut out, initial_config);
        }
        out.freeze()
    }

    pub fn decode(bytes: Bytes) -> Decoded<Record> {
        let mut decoder = Decoder::new(bytes, "the record of a first start");
        let record = Record::read(&mut decoder)?;
        decoder.end()?;
        Ok(record)
    }

    fn read(decoder: &mut Decoder) -> Decoded<Record> {
        Ok(Record {
            member: MemberId(decoder.u64()?),
            met: decoder.ensemble()?,
            promised: ballot(decoder)?,
            agreed: if decoder.bool()? { Some((ballot(decoder)?, initial_config(decoder)?)) } else { None },
        })
    }
}

fn put_ballot(out: &mut BytesMut, ballot: Ballot) {
    out.put_u64(ballot.round);
    out.put_u64(ballot.by.0);
}

fn ballot(decoder: &mut Decoder) -> Decoded<Ballot> {
    Ok(Ballot { round: decoder.u64()?, by: MemberId(decoder.u64()?) })
}

fn put_initial_config(out: &mut BytesMut, initial_config: &InitialConfig) {
    put_ensemble(out, Some(initial_config.ensemble));
    put_nodes(out, &initial_config.voters.iter().map(|(id, node)| (&id.0, node)).collect::<Vec<_>>());
}

fn initial_config(decoder: &mut Decoder) -> Decoded<InitialConfig> {
    let ensemble = decoder.ensemble()?.ok_or_else(|| decoder.wrong())?;
    let voters = decoder.nodes()?.into_iter().map(|(id, node)| (MemberId(id), node)).collect();
    Ok(InitialConfig { ensemble, voters })
}
