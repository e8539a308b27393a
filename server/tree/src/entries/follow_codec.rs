//! The encoding of the steps of following in the log. Tags and the order of fields must never change.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use zke_wire::{Acl, StoredStat, Zxid};

use crate::codec::{BufMutExt as _, Malformed, Reader};
use crate::entries::follow_step::{CopiedNode, CopyStep, Finding, FollowStep, Notes};

pub(crate) const WHAT: &str = "data of the followed ensemble";

pub(crate) trait Field: Sized {
    fn put(&self, out: &mut impl BufMut);
    fn get(from: &mut Reader) -> Result<Self, Malformed>;
}

/// Encodes a type with the given expressions.
macro_rules! plain {
    ($($type:ty: |$value:ident, $out:ident| $put:expr, |$from:ident| $get:expr;)*) => {$(
        impl Field for $type {
            fn put(&self, $out: &mut impl BufMut) {
                let $value = self;
                $put;
            }

            fn get($from: &mut Reader) -> Result<Self, Malformed> {
                $get
            }
        }
    )*};
}

/// Encodes a struct as its fields in the given order.
macro_rules! structs {
    ($($type:ident { $($field:ident),* })*) => {
        plain! { $($type: |value, out| { $(value.$field.put(out);)* }, |from| Ok(Self { $($field: Field::get(from)?),* });)* }
    };
}

/// Encodes an enum as one tag byte, followed by the fields of the variant.
macro_rules! tagged {
    ($type:ident: $($tag:literal $variant:ident { $($field:ident),* })*) => {
        plain! {
            $type: |value, out| match value {
                $(Self::$variant { $($field),* } => { out.put_u8($tag); $($field.put(out);)* })*
            }, |from| match from.u8(WHAT)? {
                $($tag => Ok(Self::$variant { $($field: Field::get(from)?),* }),)*
                _ => Err(from.malformed(WHAT)),
            };
        }
    };
}

pub(crate) use {plain, structs, tagged};

tagged! { FollowStep:
    1 Begin {}
    2 Copy { turn, step }
    3 Note { notes }
    4 Compare {}
    5 Prepare { attempt }
    6 Append { attempt, transactions }
    7 TakeOver { attempt, zxid, epoch }
    8 Abort {}
}
tagged! { CopyStep:
    1 Discard { paths }
    2 Start { zxid }
    3 Parts { sessions, nodes }
    4 Replay { transactions }
    5 Joined { configuration }
    6 Compared { difference }
}

structs! {
    Notes { problem, warnings }
    Finding { text, path }
    CopiedNode { path, data, acl, stat }
    StoredStat { czxid, mzxid, ctime_ms, mtime_ms, version, cversion, aversion, ephemeral_owner, pzxid }
}

plain! {
    bool: |value, out| out.put_u8((*value).into()), |from| from.bool(WHAT);
    i32: |value, out| out.put_i32(*value), |from| from.i32(WHAT);
    u32: |value, out| out.put_u32(*value), |from| from.u32(WHAT);
    i64: |value, out| out.put_i64(*value), |from| from.i64(WHAT);
    u64: |value, out| out.put_u64(*value), |from| from.u64(WHAT);
    Zxid: |value, out| out.put_i64(value.0), |from| from.i64(WHAT).map(Zxid);
    [i64; 2]: |value, out| (value[0], value[1]).put(out), |from| <(i64, i64)>::get(from).map(Into::into);
    String: |value, out| out.put_bytes_with_len(value.as_bytes()), |from| from.string(WHAT);
    Bytes: |value, out| out.put_bytes_with_len(value), |from| from.bytes(WHAT);
    Arc<[Acl]>: |value, out| out.put_acl(value), |from| from.acl().map(Into::into);
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut impl BufMut) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn get(from: &mut Reader) -> Result<Self, Malformed> {
        bool::get(from)?.then(|| T::get(from)).transpose()
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut impl BufMut) {
        out.put_varint(self.len() as u64);
        self.iter().for_each(|value| value.put(out));
    }

    fn get(from: &mut Reader) -> Result<Self, Malformed> {
        (0..from.count(1, WHAT)?).map(|_| T::get(from)).collect()
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut impl BufMut) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(from: &mut Reader) -> Result<Self, Malformed> {
        Ok((A::get(from)?, B::get(from)?))
    }
}
