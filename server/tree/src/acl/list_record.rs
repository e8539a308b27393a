//! The encoding of access control lists in a snapshot.
//!
//! Version 1 contains every list with all its entries. In version 2, an identity that several
//! entries share, or a group that several lists share, is written where it is first used, and is
//! referred to by a number after that. A list therefore takes about as many bytes as the request
//! that set it.

use std::sync::Arc;

use bytes::BufMut as _;
use foldhash::fast::{FixedState, RandomState};
use hashbrown::{HashMap, HashSet};

use crate::acl::access_list::{AccessList, Entry, Grantee, Group, Principal};
use crate::codec::{BufMutExt, Malformed, Reader};

/// The size of the permissions and the kind of an entry in version 2.
pub(crate) const ENTRY_BYTES: u64 = 5;
/// The most that version 2 needs for an identity besides its text: two lengths, and the number of a shared identity.
pub(crate) const NUMBERS_BYTES: u64 = 10;

mod who {
    pub const ANYONE: u8 = 0;
    pub const GROUP: u8 = 1;
    pub const ONE: u8 = 2;
    pub const SHARED: u8 = 3;
}

/// An upper bound of the size of a list's entries in version 2.
pub(crate) fn entries_bytes(list: &AccessList) -> u64 {
    let named = |entry: &Entry| match &entry.who {
        Grantee::One(one) => principal_bytes(one),
        Grantee::Anyone | Grantee::Group => 0,
    };
    list.entries().iter().map(|entry| ENTRY_BYTES + named(entry)).sum()
}

/// An upper bound of the size of a group's members in version 2.
pub(crate) fn group_bytes(group: &Group) -> u64 {
    group.members().iter().map(principal_bytes).sum()
}

fn principal_bytes(one: &Principal) -> u64 {
    NUMBERS_BYTES + (one.scheme.name().len() + one.id.len()) as u64
}

/// Writes the lists of one snapshot in version 2.
#[derive(Default)]
pub(crate) struct ListWriter {
    groups: Numbers<Group>,
    shared: Numbers<Principal>,
}

/// The items that were written, by their address. They are kept alive, so that no address is
/// reused.
struct Numbers<T>(HashMap<usize, (u64, Arc<T>), FixedState>);

impl<T> Default for Numbers<T> {
    fn default() -> Self {
        Self(HashMap::default())
    }
}

impl<T> Numbers<T> {
    /// Writes the number of an item, followed by the item itself the first time.
    fn put(&mut self, out: &mut Vec<u8>, thing: &Arc<T>, write: impl FnOnce(&mut Vec<u8>)) {
        let next = self.0.len() as u64;
        let (number, _) = self.0.entry(Arc::as_ptr(thing).addr()).or_insert_with(|| (next, thing.clone()));
        out.put_varint(*number);
        if *number == next {
            write(out);
        }
    }
}

impl ListWriter {
    pub fn write(&mut self, out: &mut Vec<u8>, index: u32, list: &AccessList) {
        out.put_varint(index.into());
        let members = list.group().members();
        out.put_u8((!members.is_empty()).into());
        if !members.is_empty() {
            self.groups.put(out, list.group(), |out| {
                out.put_varint(members.len() as u64);
                members.iter().for_each(|member| put_principal(out, member));
            });
        }
        out.put_varint(list.entries().len() as u64);
        for Entry { perms, who } in list.entries() {
            out.put_i32(*perms);
            match who {
                Grantee::Anyone => out.put_u8(who::ANYONE),
                Grantee::Group => out.put_u8(who::GROUP),
                Grantee::One(one) if Arc::strong_count(one) == 1 => {
                    out.put_u8(who::ONE);
                    put_principal(out, one);
                }
                Grantee::One(one) => {
                    out.put_u8(who::SHARED);
                    self.shared.put(out, one, |out| put_principal(out, one));
                }
            }
        }
    }
}

/// Reads the lists of one snapshot in version 2.
#[derive(Default)]
pub(crate) struct ListReader {
    groups: Vec<Arc<Group>>,
    shared: Vec<Arc<Principal>>,
}

impl ListReader {
    pub fn read(&mut self, from: &mut Reader) -> Result<(u32, AccessList), Malformed> {
        let index = from.varint_u32("acl index")?;
        let group = if from.bool("has a group")? {
            numbered(&mut self.groups, from, |from| {
                let count = from.count(2, "members of a group")?;
                (0..count).map(|_| principal(from)).collect::<Result<_, _>>().map(Group::new)
            })?
        } else {
            Arc::default()
        };
        let count = from.count(5, "acl")?;
        let mut entries = Vec::with_capacity(count);
        for _ in 0..count {
            let perms = from.i32("acl perms")?;
            let who = match from.u8("kind of an acl entry")? {
                who::ANYONE => Grantee::Anyone,
                who::GROUP => Grantee::Group,
                who::ONE => Grantee::One(principal(from)?.into()),
                who::SHARED => Grantee::One(numbered(&mut self.shared, from, principal)?),
                _ => return Err(from.malformed("kind of an acl entry")),
            };
            entries.push(Entry { perms, who });
        }
        Ok((index, AccessList::new(entries, group)))
    }
}

/// Reads an item that [`Numbers::put`] has written.
fn numbered<T>(
    known: &mut Vec<Arc<T>>,
    from: &mut Reader,
    read: impl FnOnce(&mut Reader) -> Result<T, Malformed>,
) -> Result<Arc<T>, Malformed> {
    let number = from.varint("number of a shared part of an acl")?;
    if number == known.len() as u64 {
        known.push(read(from)?.into());
    }
    let thing = usize::try_from(number).ok().and_then(|number| known.get(number));
    thing.cloned().ok_or_else(|| from.malformed("number of a shared part of an acl"))
}

/// Reads the lists of a snapshot in version 1, entry by entry, because one expanded list may not
/// fit into memory.
pub(crate) struct ExpandedListReader {
    /// The number of bytes of the frame that are still missing.
    rest: usize,
    /// The list that is being read: its index, the number of missing entries, and the entries so
    /// far.
    current: Option<(u32, usize, Vec<Entry>)>,
    // This set is never iterated, so its order cannot affect results.
    known: HashSet<Arc<Principal>, RandomState>,
}

impl ExpandedListReader {
    /// Creates a reader for a frame of `len` bytes.
    pub fn new(len: usize) -> Self {
        Self { rest: len, current: None, known: HashSet::default() }
    }

    /// Reads complete lists from the start of `bytes` and passes each to `take`. Returns true at
    /// the end of the frame, and false if more bytes are needed.
    pub fn read(
        &mut self,
        bytes: &mut bytes::Bytes,
        take: &mut impl FnMut(u32, AccessList) -> Result<(), &'static str>,
    ) -> Result<bool, Malformed> {
        while self.rest > 0 {
            let mut from = Reader::new(bytes.slice(..bytes.len().min(self.rest)));
            let available = from.remaining();
            match self.step(&mut from) {
                Ok(()) => {}
                Err(_) if available < self.rest => return Ok(false),
                Err(malformed) => return Err(malformed),
            }
            let taken = available - from.remaining();
            bytes::Buf::advance(bytes, taken);
            self.rest -= taken;
            if let Some((index, _, entries)) = self.current.take_if(|(_, missing, _)| *missing == 0) {
                let list = AccessList::new(entries, Arc::default());
                take(index, list).map_err(|what| from.malformed(what))?;
            }
        }
        if self.current.is_some() {
            return Err(Malformed { what: "acl (its frame ends too early)", offset: 0 });
        }
        Ok(true)
    }

    /// Reads the start of a list, or its next entry. Changes nothing if there is an error.
    fn step(&mut self, from: &mut Reader) -> Result<(), Malformed> {
        let Some((_, missing, entries)) = &mut self.current else {
            let index = from.varint_u32("acl index")?;
            // The smallest entry has 6 bytes, which bounds the count in a damaged frame.
            let count = from.varint("acl")?;
            let count = usize::try_from(count).ok().filter(|count| *count <= self.rest / 6);
            self.current = Some((index, count.ok_or_else(|| from.malformed("acl"))?, Vec::new()));
            return Ok(());
        };
        let perms = from.i32("acl perms")?;
        let (scheme, id) = (from.string("scheme")?, from.string("id")?);
        let who = match Grantee::of(&scheme, &id).ok_or_else(|| from.malformed("scheme"))? {
            Grantee::One(one) => Grantee::One(self.known.get_or_insert(one).clone()),
            who => who,
        };
        entries.push(Entry { perms, who });
        *missing -= 1;
        Ok(())
    }
}

fn put_principal(out: &mut Vec<u8>, one: &Principal) {
    out.put_bytes_with_len(one.scheme.name().as_bytes());
    out.put_bytes_with_len(one.id.as_bytes());
}

fn principal(from: &mut Reader) -> Result<Principal, Malformed> {
    let (scheme, id) = (from.string("scheme")?, from.string("id")?);
    Principal::of(&scheme, &id).ok_or_else(|| from.malformed("scheme"))
}
