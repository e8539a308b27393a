//! Access control lists as znodes store them.
//!
//! The memory of a list is proportional to the request that set it. An entry of the scheme `auth`
//! stands for all authenticated identities of its client. These identities are stored once per
//! list, and shared with the other lists of the same client. Every reader of a list sees the
//! entries expanded.

use std::hash::{BuildHasher as _, Hash, Hasher};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock, OnceLock};

use foldhash::fast::RandomState;
use zke_wire::{Acl, Id};

use crate::acl::grants::Grants;
use crate::codec::varint_len;
use crate::digest::{Digest, DigestStream};

/// The hasher has a random seed, so that clients cannot choose lists or identities whose hashes collide.
pub(crate) static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::default);

/// The cost of one step of a permission check, as the number of bytes that could be copied in that time. A step with a
/// longer id costs the length of that id, because the id is hashed.
pub(crate) const STEP_COST: usize = 64;
/// A list whose entries cost more than this gets an index. Shorter lists are faster without one.
const UNINDEXED_MAX_COST: usize = 16 * STEP_COST;

/// A stored access control list.
#[derive(Debug, Clone)]
pub struct AccessList {
    entries: Box<[Entry]>,
    group: Arc<Group>,
    grants: Option<Box<Grants>>,
    /// The digest of the list. It is computed on first use, because only the first of several equal lists needs it.
    digest: OnceLock<u64>,
    /// Hash of the entries and the group, so that the lookup of a stored list does not depend on its length.
    hash: u64,
    memory_bytes: usize,
    check_cost: usize,
}

/// The identities that a client had authenticated when it used the scheme `auth`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Group {
    members: Box<[Principal]>,
    /// Hash of the members, so that the lookup of a large group costs no more than that of a small
    /// one.
    hash: u64,
}

/// One entry. [`Grantee::Group`] stands for as many entries as the group has members.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub perms: i32,
    pub who: Grantee,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Grantee {
    Anyone,
    /// Every member of the list's [`Group`].
    Group,
    One(Arc<Principal>),
}

/// An identity that a list can name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Principal {
    pub scheme: Scheme,
    pub id: Box<str>,
    /// The parsed `id`, for the scheme `ip`.
    pub network: Option<Network>,
}

/// The schemes that a stored list can contain, except `world`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Scheme {
    Digest,
    Ip,
    Sasl,
    X509,
    Key,
    K8s,
}

impl AccessList {
    pub(crate) fn new(entries: Vec<Entry>, group: Arc<Group>) -> Self {
        let named = entries.iter().filter_map(|entry| match &entry.who {
            Grantee::One(one) => Some(&**one),
            Grantee::Anyone | Grantee::Group => None,
        });
        let extra_cost = |one: &Principal| one.id.len().saturating_sub(STEP_COST);
        let entries_cost = STEP_COST * entries.len() + named.clone().map(extra_cost).sum::<usize>();
        let group_cost =
            STEP_COST * group.members.len() + group.members.iter().map(extra_cost).sum::<usize>();
        let check_cost = entries_cost + group_cost;
        let grants = (entries_cost > UNINDEXED_MAX_COST).then(|| Box::new(Grants::of(&entries)));
        let principals = named.chain(&group.members).map(|one| size_of::<Principal>() + one.id.len());
        let memory_bytes = size_of::<Self>()
            + size_of_val(&entries[..])
            + principals.sum::<usize>()
            + grants.as_deref().map_or(0, Grants::memory_bytes);
        let hash = HASHER.hash_one((&entries, &group));
        Self {
            entries: entries.into(),
            group,
            grants,
            digest: OnceLock::new(),
            hash,
            memory_bytes,
            check_cost,
        }
    }

    /// Converts a list that a server has stored, without the checks for a client's list. The error is an unknown scheme.
    pub fn of_stored(acl: &[Acl]) -> Result<Self, String> {
        let entry = |Acl { perms, id }: &Acl| {
            Ok(Entry {
                perms: *perms,
                who: Grantee::of(&id.scheme, &id.id).ok_or_else(|| id.scheme.clone())?,
            })
        };
        Ok(Self::new(acl.iter().map(entry).collect::<Result<_, String>>()?, Arc::default()))
    }

    /// The approximate memory that this list keeps in use, including the identities that it shares with other lists.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The highest cost of one permission check: see [`STEP_COST`].
    pub(crate) fn check_cost(&self) -> usize {
        self.check_cost
    }

    /// A list that gives `perms` to everyone.
    pub(crate) fn open(perms: i32) -> Self {
        Self::new(vec![Entry { perms, who: Grantee::Anyone }], Arc::default())
    }

    pub(crate) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(crate) fn group(&self) -> &Arc<Group> {
        &self.group
    }

    /// The index of the entries, if the list is long.
    pub(crate) fn grants(&self) -> Option<&Grants> {
        self.grants.as_deref()
    }

    /// Replaces the list's group with an equal one, so that only one copy is in memory.
    pub(crate) fn share_group(&mut self, equal: Arc<Group>) {
        self.group = equal;
    }

    /// The number of entries after expansion.
    pub fn len(&self) -> usize {
        let members = |entry: &Entry| if entry.who == Grantee::Group { self.group.members.len() } else { 1 };
        self.entries.iter().map(members).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The size of all expanded entries, as [`put_acl`](crate::codec::BufMutExt::put_acl) writes them.
    pub fn written_bytes(&self) -> usize {
        let group: usize =
            self.group.members.iter().map(|one| written_bytes(one.scheme.name(), &one.id)).sum();
        let entry = |entry: &Entry| match &entry.who {
            Grantee::Anyone => written_bytes(WORLD, ANYONE),
            Grantee::Group => group,
            Grantee::One(one) => written_bytes(one.scheme.name(), &one.id),
        };
        varint_len(self.len() as u64) + self.entries.iter().map(entry).sum::<usize>()
    }

    /// The expanded entries: permissions, scheme and id. This is an iterator, because the expansion of a long list may
    /// not fit into memory.
    pub(crate) fn written_out(&self) -> impl Iterator<Item = (i32, &str, &str)> {
        self.entries.iter().flat_map(|Entry { perms, who }| {
            let (one, group) = match who {
                Grantee::Anyone => (Some((WORLD, ANYONE)), &[][..]),
                Grantee::Group => (None, &*self.group.members),
                Grantee::One(one) => (Some((one.scheme.name(), &*one.id)), &[][..]),
            };
            let group = group.iter().map(|member| (member.scheme.name(), &*member.id));
            one.into_iter().chain(group).map(|(scheme, id)| (*perms, scheme, id))
        })
    }

    /// The list in the form that clients receive.
    pub fn to_vec(&self) -> Vec<Acl> {
        self.written_out().map(|(perms, scheme, id)| Acl { perms, id: Id::new(scheme, id) }).collect()
    }

    /// The digest of the expanded entries. It is equal on all members, regardless of how they store the list.
    pub(crate) fn digest(&self) -> u64 {
        *self.digest.get_or_init(|| self.digest_written_out())
    }

    fn digest_written_out(&self) -> u64 {
        let mut digest = DigestStream::new(Digest::new(0), self.written_bytes());
        digest.varint(self.len() as u64);
        for (perms, scheme, id) in self.written_out() {
            digest.put(&perms.to_be_bytes());
            for text in [scheme, id] {
                digest.varint(text.len() as u64);
                digest.put(text.as_bytes());
            }
        }
        digest.value()
    }
}

impl PartialEq for AccessList {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries && self.group == other.group
    }
}

impl Eq for AccessList {}

impl Hash for AccessList {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

impl Group {
    pub fn new(members: Vec<Principal>) -> Self {
        Self { hash: HASHER.hash_one(&members), members: members.into() }
    }

    pub fn members(&self) -> &[Principal] {
        &self.members
    }
}

impl Hash for Group {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

const WORLD: &str = "world";
const ANYONE: &str = "anyone";

fn written_bytes(scheme: &str, id: &str) -> usize {
    let text = |text: &str| varint_len(text.len() as u64) + text.len();
    size_of::<i32>() + text(scheme) + text(id)
}

impl Grantee {
    /// Converts an identity. Returns `None` if no stored list can contain it.
    pub fn of(scheme: &str, id: &str) -> Option<Grantee> {
        if scheme == WORLD {
            return (id == ANYONE).then_some(Grantee::Anyone);
        }
        Principal::of(scheme, id).map(|one| Grantee::One(one.into()))
    }
}

impl Principal {
    /// Converts an identity. Returns `None` for a scheme that no stored list can contain. Does not check whether the id
    /// is valid in that scheme.
    pub fn of(scheme: &str, id: &str) -> Option<Principal> {
        let scheme = Scheme::of(scheme)?;
        let network = if scheme == Scheme::Ip { Network::parse(id) } else { None };
        Some(Principal { scheme, id: id.into(), network })
    }
}

impl Scheme {
    pub fn of(name: &str) -> Option<Scheme> {
        [Scheme::Digest, Scheme::Ip, Scheme::Sasl, Scheme::X509, Scheme::Key, Scheme::K8s]
            .into_iter()
            .find(|scheme| scheme.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Scheme::Digest => "digest",
            Scheme::Ip => "ip",
            Scheme::Sasl => "sasl",
            Scheme::X509 => "x509",
            Scheme::Key => "key",
            Scheme::K8s => "k8s",
        }
    }
}

/// An address, or a CIDR block whose bits after the prefix are ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Network {
    address: IpAddr,
    prefix_len: u8,
}

impl Network {
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix_len) = match text.split_once('/') {
            Some((address, prefix_len)) => (address.parse().ok()?, Some(prefix_len.parse::<u32>().ok()?)),
            None => (text.parse().ok()?, None),
        };
        let width = if matches!(address, IpAddr::V4(_)) { 32 } else { 128 };
        let prefix_len = u8::try_from(prefix_len.unwrap_or(width)).ok()?;
        (u32::from(prefix_len) <= width).then_some(Self { address, prefix_len })
    }

    /// The block with this prefix length that contains `address`. `None` if the address is shorter than the prefix.
    pub fn block(address: IpAddr, prefix_len: u8) -> Option<Self> {
        let address = match address {
            IpAddr::V4(address) => {
                let mask = u32::MAX.unbounded_shl(32u8.checked_sub(prefix_len)?.into());
                IpAddr::V4((address.to_bits() & mask).into())
            }
            IpAddr::V6(address) => {
                let mask = u128::MAX.unbounded_shl(128u8.checked_sub(prefix_len)?.into());
                IpAddr::V6((address.to_bits() & mask).into())
            }
        };
        Some(Self { address, prefix_len })
    }

    /// The same block, without the bits after its prefix.
    pub fn normalized(self) -> Option<Self> {
        Self::block(self.address, self.prefix_len)
    }

    pub fn prefix_len(&self) -> u8 {
        self.prefix_len
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        let differing = match (self.address, address) {
            (IpAddr::V4(ours), IpAddr::V4(theirs)) => (ours.to_bits() ^ theirs.to_bits()).leading_zeros(),
            (IpAddr::V6(ours), IpAddr::V6(theirs)) => (ours.to_bits() ^ theirs.to_bits()).leading_zeros(),
            _ => return false,
        };
        differing >= self.prefix_len.into()
    }
}

#[cfg(test)]
mod tests {
    use zke_wire::perms;

    use super::*;
    use crate::codec::BufMutExt as _;

    fn mixed() -> AccessList {
        let one = |scheme: &str, id: &str| Principal::of(scheme, id).expect("a scheme of lists");
        let group = Group::new(vec![one("digest", "a:1"), one("sasl", &"long".repeat(40))]).into();
        let entry = |perms, who| Entry { perms, who };
        let who = Grantee::of("ip", "10.0.0.0/8").expect("a scheme of lists");
        AccessList::new(
            vec![
                entry(1, Grantee::Group),
                entry(2, who),
                entry(3, Grantee::Anyone),
                entry(4, Grantee::Group),
            ],
            group,
        )
    }

    #[test]
    fn digest_and_length_are_those_of_the_expanded_entries() {
        for list in [mixed(), AccessList::open(perms::ALL), AccessList::new(vec![], Arc::default())] {
            let mut bytes = Vec::new();
            bytes.put_acl(&list.to_vec());
            assert_eq!((list.written_bytes(), list.len()), (bytes.len(), list.to_vec().len()));
            assert_eq!(list.digest(), Digest::new(0).bytes(&bytes).value());
        }
    }

    #[test]
    fn entries_are_small() {
        assert_eq!(size_of::<Entry>(), 24);
    }
}
