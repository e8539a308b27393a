//! The index of a long access control list.
//!
//! Reading 1,000 entries takes 20 µs, and a multi can ask for that with every 20 bytes. With the index, a check takes one
//! lookup for each identity of the client and for each prefix length of the list. It never changes the result of a check.

use std::hash::BuildHasher as _;
use std::net::IpAddr;

use hashbrown::HashTable;

use crate::acl::access_list::{Entry, Grantee, HASHER, Network, Principal, Scheme};

/// The permissions that the entries of a list give, by their grantee.
#[derive(Debug, Clone, Default)]
pub(crate) struct Grants {
    pub anyone: i32,
    pub group: i32,
    /// The permissions of all entries of the scheme `sasl` together.
    pub any_sasl: i32,
    /// For each principal, the number of its first entry, and the permissions of all its entries.
    named: HashTable<(u32, i32)>,
    /// The prefix lengths of the networks, each once.
    prefix_lens: Vec<u8>,
}

/// The part of a principal that is compared with a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Key<'a> {
    Name(Scheme, &'a str),
    Block(Network),
}

impl Grants {
    pub fn of(entries: &[Entry]) -> Self {
        let mut grants = Self { named: HashTable::with_capacity(entries.len()), ..Self::default() };
        for (number, Entry { perms, who }) in (0..).zip(entries) {
            match who {
                Grantee::Anyone => grants.anyone |= perms,
                Grantee::Group => grants.group |= perms,
                Grantee::One(one) => grants.add(entries, number, one, *perms),
            }
        }
        grants
    }

    fn add(&mut self, entries: &[Entry], number: u32, one: &Principal, perms: i32) {
        let Some(key) = Key::of(one) else { return };
        match key {
            Key::Name(Scheme::Sasl, _) => self.any_sasl |= perms,
            Key::Block(block) if !self.prefix_lens.contains(&block.prefix_len()) => {
                self.prefix_lens.push(block.prefix_len());
            }
            Key::Name(..) | Key::Block(_) => {}
        }
        let is_same = |(other, _): &(u32, i32)| key_at(entries, *other) == Some(key);
        let hash_of = |(other, _): &(u32, i32)| key_at(entries, *other).map_or(0, Key::hashed);
        self.named.entry(key.hashed(), is_same, hash_of).or_insert((number, 0)).get_mut().1 |= perms;
    }

    /// Returns those of the permissions `wanted` that `entries` give to `key`, whose [hash](Key::hashed) is `hash`.
    pub fn of_key(&self, entries: &[Entry], key: Key<'_>, hash: u64, wanted: i32) -> i32 {
        // Names can be long, so they are compared only if a match would add a permission.
        let adds =
            |(number, perms): &(u32, i32)| perms & wanted != 0 && key_at(entries, *number) == Some(key);
        self.named.find(hash, adds).map_or(0, |(_, perms)| perms & wanted)
    }

    /// The only networks of the list that could contain `address`.
    pub fn blocks_of<'a>(&self, address: IpAddr) -> impl Iterator<Item = Key<'a>> {
        self.prefix_lens.iter().filter_map(move |len| Network::block(address, *len).map(Key::Block))
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.named.allocation_size() + self.prefix_lens.capacity()
    }
}

impl<'a> Key<'a> {
    /// `None` for an invalid network, which matches no client.
    fn of(one: &'a Principal) -> Option<Self> {
        match one.scheme {
            Scheme::Ip => one.network.and_then(Network::normalized).map(Self::Block),
            scheme => Some(Self::Name(scheme, &one.id)),
        }
    }

    pub fn hashed(self) -> u64 {
        HASHER.hash_one(self)
    }
}

fn key_at(entries: &[Entry], number: u32) -> Option<Key<'_>> {
    match &entries[number as usize].who {
        Grantee::One(one) => Key::of(one),
        Grantee::Anyone | Grantee::Group => None,
    }
}
