//! A client's identities, in a form that is fast to compare with the entries of a list.
//!
//! Building the index hashes all identities, which can have 32 KiB. A request builds it at most once. A connection keeps
//! it for its events, because these are checked for each watcher while writes wait.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use hashbrown::HashTable;
use zke_wire::{Id, perms};

use crate::acl::Requester;
use crate::acl::access_list::{AccessList, Principal, Scheme};
use crate::acl::grants::Key;

/// The identities of a connection that receives events.
#[derive(Debug, Clone)]
pub struct IndexedIdentities {
    identities: Arc<[Id]>,
    index: LazyIndex,
}

/// Lists that allow everyone need no index.
pub(crate) type LazyIndex = OnceLock<Arc<IdentityIndex>>;

impl IndexedIdentities {
    pub fn new(identities: impl IntoIterator<Item = Id>) -> Self {
        Self { identities: identities.into_iter().collect(), index: LazyIndex::new() }
    }

    pub fn as_slice(&self) -> &[Id] {
        &self.identities
    }

    /// Whether these identities may read a node with this list, and so receive its events.
    pub fn may_read(&self, acl: &AccessList) -> bool {
        Requester::with_index(&self.identities, &self.index).allows_once(acl, perms::READ)
    }
}

/// The index of a list of identities. Its methods need the same list again.
#[derive(Debug)]
pub(crate) struct IdentityIndex {
    pub is_super: bool,
    /// Whether this is the user `super` of the scheme `sasl`, who matches every entry of that scheme.
    pub is_sasl_super: bool,
    /// The client's addresses; a connection has one.
    pub addresses: Vec<IpAddr>,
    names: HashTable<Name>,
}

#[derive(Debug)]
struct Name {
    hash: u64,
    scheme: Scheme,
    /// The position in the list of identities.
    number: usize,
}

impl IdentityIndex {
    pub fn of(identities: &[Id]) -> Self {
        let (mut names, mut addresses) = (HashTable::new(), Vec::new());
        for (number, identity) in identities.iter().enumerate() {
            match Scheme::of(&identity.scheme) {
                Some(Scheme::Ip) => addresses.extend(identity.id.parse::<IpAddr>()),
                Some(scheme) => {
                    let hash = Key::Name(scheme, &identity.id).hashed();
                    names.insert_unique(hash, Name { hash, scheme, number }, |name: &Name| name.hash);
                }
                None => {}
            }
        }
        Self {
            is_super: identities.iter().any(|identity| identity.scheme == "super"),
            is_sasl_super: identities
                .iter()
                .any(|identity| identity.scheme == "sasl" && identity.id == "super"),
            addresses,
            names,
        }
    }

    /// Whether one of the identities matches this principal.
    pub fn matches(&self, identities: &[Id], one: &Principal) -> bool {
        match (one.scheme, one.network) {
            (Scheme::Ip, Some(network)) => self.addresses.iter().any(|address| network.contains(*address)),
            (Scheme::Sasl, _) if self.is_sasl_super => true,
            _ => self.has_name(identities, one),
        }
    }

    /// Whether one of the identities, other than an address, is exactly this principal.
    pub fn has_name(&self, identities: &[Id], one: &Principal) -> bool {
        let key = Key::Name(one.scheme, &one.id);
        let hash = key.hashed();
        self.names.find(hash, |name| name.hash == hash && name.key(identities) == key).is_some()
    }

    /// The identities other than addresses, with their [hashes](Key::hashed), in no particular order.
    pub fn keys<'a>(&self, identities: &'a [Id]) -> impl Iterator<Item = (Key<'a>, u64)> {
        self.names.iter().map(move |name| (name.key(identities), name.hash))
    }
}

impl Name {
    fn key<'a>(&self, identities: &'a [Id]) -> Key<'a> {
        Key::Name(self.scheme, &identities[self.number].id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identities_of_a_watcher_are_hashed_only_for_its_first_event() {
        let watcher = IndexedIdentities::new([Id::new("digest", "a:x")]);
        assert!(watcher.may_read(&AccessList::open(perms::READ)) && watcher.index.get().is_none());
        assert!(!watcher.may_read(&AccessList::open(perms::WRITE)) && watcher.index.get().is_some());
    }
}
