//! A table that stores each access control list once, however many nodes use it. Most trees have
//! only a few different lists.

use std::sync::Arc;

use crate::acl::access_list::{AccessList, Grantee, Group, Principal};
use crate::acl::list_record::{entries_bytes, group_bytes};
use crate::collections::allocation::{allocated_bytes, shared_bytes};
use crate::collections::arena::Slot;
use crate::collections::capture::Capture;
use crate::collections::interned::Interned;

/// The memory for a list or a group while a snapshot is written, checked or loaded.
const NUMBERING_BYTES: u64 = 40;

/// A reference to a list in the table. It is valid only on this member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct AclRef(Slot);

impl AclRef {
    pub fn index(self) -> u32 {
        self.0.index()
    }
}

pub(crate) struct AclTable {
    lists: Interned<AccessList>,
    groups: Interned<Group>,
    pub capture: Capture<Arc<AccessList>>,
    record_bytes: u64,
    /// The memory of all lists and groups.
    content_bytes: u64,
}

impl AclTable {
    pub fn new() -> Self {
        Self {
            lists: Interned::new(),
            groups: Interned::new(),
            capture: Capture::new(),
            record_bytes: 0,
            content_bytes: 0,
        }
    }

    /// One more than the highest index that was ever used.
    pub fn end(&self) -> u32 {
        self.lists.end()
    }

    /// An upper bound of the size of all entries and groups in a snapshot.
    pub fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    /// The lists' part of [`State::memory_bytes`](crate::State::memory_bytes).
    pub fn memory_bytes(&self) -> u64 {
        self.lists.memory_bytes() + self.groups.memory_bytes() + self.content_bytes
    }

    pub fn get(&self, acl: AclRef) -> &Arc<AccessList> {
        self.lists.get(acl.0)
    }

    /// Digest of the list's content.
    pub fn digest(&self, acl: AclRef) -> u64 {
        self.get(acl).digest()
    }

    /// Registers one more node that uses this list.
    pub fn acquire(&mut self, acl: Arc<AccessList>) -> AclRef {
        if let Some(slot) = self.lists.share_equal(&acl) {
            return AclRef(slot);
        }
        let acl = self.with_shared_group(acl);
        self.record_bytes += entries_bytes(&acl);
        self.content_bytes += list_memory_bytes(&acl);
        let slot = self.lists.insert(acl);
        self.capture.slot_filled(slot);
        AclRef(slot)
    }

    /// Registers one more node that uses the same list as another node.
    pub fn share(&mut self, acl: AclRef) {
        self.lists.share(acl.0);
    }

    /// Unregisters one node, and removes the list if no node uses it any more.
    pub fn release(&mut self, acl: AclRef) {
        let Some(list) = self.lists.release(acl.0) else { return };
        self.record_bytes -= entries_bytes(&list);
        self.content_bytes -= list_memory_bytes(&list);
        if !list.group().members().is_empty()
            && let Some(group) = self.groups.release_equal(list.group())
        {
            self.record_bytes -= group_bytes(&group);
            self.content_bytes -= group_memory_bytes(&group);
        }
        if self.capture.must_keep(acl.0) {
            self.capture.keep(acl.0, list);
        }
    }

    /// All lists with their indexes, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &Arc<AccessList>)> {
        (0..self.end()).filter_map(|index| Some((index, self.at(index)?)))
    }

    /// The list with this index, if any.
    pub fn at(&self, index: u32) -> Option<&Arc<AccessList>> {
        self.lists.at(index)
    }

    /// Makes the list share its group of identities with other lists that have an equal group.
    fn with_shared_group(&mut self, mut acl: Arc<AccessList>) -> Arc<AccessList> {
        if acl.group().members().is_empty() {
            return acl;
        }
        let slot = self.groups.share_equal(acl.group());
        let slot = slot.unwrap_or_else(|| {
            self.record_bytes += group_bytes(acl.group());
            self.content_bytes += group_memory_bytes(acl.group());
            self.groups.insert(acl.group().clone())
        });
        let shared = self.groups.get(slot);
        if !Arc::ptr_eq(acl.group(), shared) {
            // Copies the entries if the caller still uses the list.
            Arc::make_mut(&mut acl).share_group(shared.clone());
        }
        acl
    }
}

/// The memory of a list without the members of its group, which it shares.
pub(crate) fn list_memory_bytes(list: &AccessList) -> u64 {
    let named = list.entries().iter().map(|entry| match &entry.who {
        Grantee::One(one) => shared_bytes::<Principal>() + allocated_bytes(one.id.len()),
        Grantee::Anyone | Grantee::Group => 0,
    });
    let entries = allocated_bytes(size_of_val(list.entries())) + named.sum::<u64>();
    let grants = list.grants().map_or(0, |grants| allocated_bytes(grants.memory_bytes()));
    shared_bytes::<AccessList>() + shared_bytes::<Group>() + entries + grants + NUMBERING_BYTES
}

/// The memory of a group, and of its copy in the check of a snapshot.
pub(crate) fn group_memory_bytes(group: &Group) -> u64 {
    let ids: u64 = group.members().iter().map(|one| allocated_bytes(one.id.len())).sum();
    2 * (shared_bytes::<Group>() + allocated_bytes(size_of_val(group.members())) + ids) + NUMBERING_BYTES
}

#[cfg(test)]
mod tests {
    use zke_wire::perms;

    use super::*;
    use crate::acl::access_list::Entry;

    fn of_group(perms: i32) -> Arc<AccessList> {
        let member = Principal::of("digest", "a:1").expect("a scheme of lists");
        AccessList::new(vec![Entry { perms, who: Grantee::Group }], Group::new(vec![member]).into()).into()
    }

    #[test]
    fn a_list_is_removed_with_its_last_node() {
        let mut table = AclTable::new();
        let open = || Arc::new(AccessList::open(perms::ALL));
        let other = Arc::new(AccessList::open(perms::READ));
        let first = table.acquire(open());
        assert_eq!(table.acquire(open()), first);
        let second = table.acquire(other.clone());
        assert_ne!(table.digest(first), table.digest(second));
        table.release(first);
        assert_eq!(*table.get(first), open());
        table.release(first);
        assert_eq!(table.iter().collect::<Vec<_>>(), [(second.index(), &other)]);
    }

    #[test]
    fn lists_of_one_client_share_its_identities() {
        let mut table = AclTable::new();
        // A create still holds the list after the node was inserted.
        let in_use = of_group(1);
        let (first, second) = (table.acquire(in_use.clone()), table.acquire(of_group(2)));
        assert!(Arc::ptr_eq(table.get(first).group(), table.get(second).group()));
        table.release(first);
        let third = table.acquire(of_group(3));
        assert!(Arc::ptr_eq(table.get(second).group(), table.get(third).group()));
        table.release(second);
        table.release(third);
        assert_eq!((table.groups.at(0), table.record_bytes), (None, 0));
        assert_eq!(table.content_bytes, 0);
    }
}
