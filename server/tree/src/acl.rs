//! Permission checks, and the conversion of clients' access control lists into their stored form.
//!
//! The rules are those of ZooKeeper's `ZooKeeperServer.checkACL` and
//! `PrepRequestProcessor.fixupACL`, with additional limits. The memory of a list is proportional to
//! the request that sets it, and long lists are checked through an index ([`Grants`]).
//!
//! The folder has the stored lists, their encoding and their indexes.

pub(crate) mod access_list;
mod distinguished_name;
mod grants;
pub(crate) mod identity_index;
pub(crate) mod list_record;
pub(crate) mod table;

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

use foldhash::fast::{FixedState, RandomState};
use hashbrown::{HashMap, HashSet};
use zke_wire::{Acl, ErrorCode, Id, perms};

use self::access_list::{AccessList, Entry, Grantee, Group, Principal, STEP_COST, Scheme};
use self::grants::Grants;
use self::identity_index::{IdentityIndex, LazyIndex};
use crate::entries::command::WriteOp;

/// Maximum number of entries of a stored list, after `auth` is expanded. Real lists have a few.
/// The limit bounds the reply to getACL, and the time to hash a new list.
pub const ACL_MAX_ENTRIES: usize = 1_000;
/// Maximum size of a stored list, after `auth` is expanded. This is twice the limit for the
/// identities of one connection, and small enough for every client to read the list
/// (`jute.maxbuffer`).
pub const ACL_MAX_BYTES: usize = 64 << 10;
/// Maximum size to which all `auth` entries of one request may expand. Each new list is digested
/// once, which takes some milliseconds for this many bytes. A multi with as many creates as fit
/// into a request stays below the limit if its client has one identity.
const AUTH_MAX_BYTES: usize = 4 << 20;

/// The identities of a client whose permissions are checked. Results are cached for the next
/// operations of the same request.
pub(crate) struct Requester<'a> {
    identities: &'a [Id],
    index: Cow<'a, LazyIndex>,
    group: OnceCell<Arc<Group>>,
    granted: RefCell<PermissionCache>,
}

/// Cached permissions of long lists, by the address of the list. The list is stored with them, so
/// that its address cannot be reused for another list.
type PermissionCache = HashMap<*const AccessList, (Arc<AccessList>, i32), FixedState>;

impl<'a> Requester<'a> {
    pub fn new(identities: &'a [Id]) -> Self {
        let (index, group, granted) = Default::default();
        Self { identities, index, group, granted }
    }

    /// Like `new`, with an index of these identities that outlives the request.
    pub fn with_index(identities: &'a [Id], index: &'a LazyIndex) -> Self {
        Self { index: Cow::Borrowed(index), ..Self::new(identities) }
    }

    /// # Errors
    /// `NoAuth` unless the list [`allows`](Self::allows) it.
    pub fn check(&self, acl: &Arc<AccessList>, needed: i32) -> Result<(), ErrorCode> {
        if self.allows(acl, needed) { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    /// Whether at least one of the permissions `needed` is granted to one of the identities. An
    /// empty list, which imported nodes may have, allows everything, and so does the identity
    /// `super`.
    pub fn allows(&self, acl: &Arc<AccessList>, needed: i32) -> bool {
        /// Up to this cost, checking the list again is faster than the cache.
        const SHORT: usize = 4 * STEP_COST;
        if acl.check_cost() <= SHORT {
            return self.allows_once(acl, needed);
        }
        let mut granted = self.granted.borrow_mut();
        let (_, granted) = granted
            .entry(Arc::as_ptr(acl))
            .or_insert_with(|| (acl.clone(), self.granted_by(acl, perms::ALL)));
        *granted & needed != 0
    }

    /// Like [`allows`](Self::allows), without the cache.
    pub fn allows_once(&self, acl: &AccessList, needed: i32) -> bool {
        self.granted_by(acl, needed) & needed != 0
    }

    /// Returns the subset of the permissions `wanted` that the list grants.
    fn granted_by(&self, acl: &AccessList, wanted: i32) -> i32 {
        if acl.is_empty() {
            return wanted;
        }
        let granted = match acl.grants() {
            Some(grants) => self.look_up(acl, grants, wanted),
            None => self.scan(acl, wanted),
        };
        if granted != wanted && self.proved().is_super { wanted } else { granted }
    }

    fn scan(&self, acl: &AccessList, wanted: i32) -> i32 {
        let mut granted = 0;
        let in_group = OnceCell::new();
        for Entry { perms, who } in acl.entries() {
            if perms & wanted & !granted == 0 {
                continue;
            }
            let is_named = match who {
                Grantee::Anyone => true,
                Grantee::Group => *in_group.get_or_init(|| self.is_in(acl.group())),
                Grantee::One(one) => self.proved().matches(self.identities, one),
            };
            if is_named {
                granted |= perms & wanted;
                if granted == wanted {
                    return granted;
                }
            }
        }
        granted
    }

    /// Like [`scan`](Self::scan), with the index of the list.
    fn look_up(&self, acl: &AccessList, grants: &Grants, wanted: i32) -> i32 {
        let proved = self.proved();
        let blocks = proved.addresses.iter().flat_map(|address| grants.blocks_of(*address));
        let keys = proved.keys(self.identities).chain(blocks.map(|key| (key, key.hashed())));
        let mut granted = (grants.anyone | if proved.is_sasl_super { grants.any_sasl } else { 0 }) & wanted;
        for (key, hash) in keys {
            granted |= grants.of_key(acl.entries(), key, hash, wanted & !granted);
        }
        if grants.group & wanted & !granted != 0 && self.is_in(acl.group()) {
            granted |= grants.group & wanted;
        }
        granted
    }

    fn is_in(&self, group: &Group) -> bool {
        group.members().iter().any(|one| self.proved().matches(self.identities, one))
    }

    fn proved(&self) -> &IdentityIndex {
        self.index.get_or_init(|| IdentityIndex::of(self.identities).into())
    }

    /// The identities that `auth` stands for.
    fn group(&self) -> &Arc<Group> {
        self.group.get_or_init(|| {
            let proved = self.identities.iter().filter(|identity| is_authenticated(identity));
            Group::new(proved.filter_map(|identity| Principal::of(&identity.scheme, &identity.id)).collect())
                .into()
        })
    }
}

/// Converts a client's list into its stored form: without duplicates, and with `auth` replaced by
/// the connection's identities that a list can contain. This is the behaviour of apply level 1,
/// which has no size limit.
///
/// # Errors
/// [`ErrorCode::InvalidAcl`] for an empty list, an id that is invalid in its scheme, an unknown
/// scheme, and `auth` on a connection that has not authenticated.
pub(crate) fn stored_form(acl: &[Acl], requester: &Requester<'_>) -> Result<AccessList, ErrorCode> {
    let mut entries = Vec::with_capacity(acl.len());
    let mut group = Arc::default();
    // A frame can contain a hundred thousand entries, too many to compare pairwise.
    let mut seen: HashSet<&Acl, RandomState> = HashSet::default();
    for entry in acl {
        if acl.len() > 1 && !seen.insert(entry) {
            continue;
        }
        let who = if entry.id.scheme == "auth" {
            group = requester.group().clone();
            (!group.members().is_empty()).then_some(Grantee::Group)
        } else {
            named(&entry.id)
        };
        entries.push(Entry { perms: entry.perms, who: who.ok_or(ErrorCode::InvalidAcl)? });
    }
    if entries.is_empty() { Err(ErrorCode::InvalidAcl) } else { Ok(AccessList::new(entries, group)) }
}

/// Converts the lists of one request and enforces their limits. This is the behaviour from apply
/// level 2 on.
#[derive(Default)]
pub(crate) struct BoundedLists {
    auth_bytes: usize,
    is_exceeded: bool,
}

/// The result of [`WriteOp::empty_invalid_lists`].
#[derive(Debug, Clone, Copy, Default)]
pub struct CheckedLists {
    /// An upper bound of the size to which apply expands the lists with `auth`.
    pub expanded_bytes: usize,
    /// Whether a list was invalid only because of its size.
    pub is_too_large: bool,
}

impl BoundedLists {
    /// Like the function [`stored_form`], but also removes entries that `auth` makes redundant.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidAcl`] also for a list that exceeds [`ACL_MAX_ENTRIES`] or
    /// [`ACL_MAX_BYTES`], and if `auth` expands to more than [`AUTH_MAX_BYTES`] in all lists
    /// together.
    pub fn stored_form(&mut self, acl: &[Acl], requester: &Requester<'_>) -> Result<AccessList, ErrorCode> {
        let list = stored_form(acl, requester)?;
        let list = if acl.len() > 1 { without_duplicates(list, requester) } else { list };
        #[cfg(feature = "fault")]
        if crate::fault::is_on("unbounded-expansion") {
            return Ok(list);
        }
        let bytes = list.written_bytes();
        if !list.group().members().is_empty() {
            self.auth_bytes = self.auth_bytes.saturating_add(bytes);
        }
        let fits =
            list.len() <= ACL_MAX_ENTRIES && bytes <= ACL_MAX_BYTES && self.auth_bytes <= AUTH_MAX_BYTES;
        self.is_exceeded |= !fits;
        if fits { Ok(list) } else { Err(ErrorCode::InvalidAcl) }
    }
}

fn without_duplicates(list: AccessList, requester: &Requester<'_>) -> AccessList {
    let entries = list.entries().iter();
    let of_group: HashSet<i32, RandomState> =
        entries.filter(|entry| entry.who == Grantee::Group).map(|entry| entry.perms).collect();
    let in_group = |entry: &Entry| match &entry.who {
        Grantee::One(one) if of_group.contains(&entry.perms) => {
            requester.proved().has_name(requester.identities, one)
        }
        _ => false,
    };
    let mut seen: HashSet<&Entry, RandomState> = HashSet::default();
    let entries = list.entries().iter().filter(|entry| !in_group(entry) && seen.insert(entry));
    AccessList::new(entries.cloned().collect(), list.group().clone())
}

impl WriteOp {
    /// Empties the access control lists that apply would refuse in any state. Call this before the write is proposed,
    /// to keep long invalid lists out of the log. An empty list is refused with the same error.
    pub fn empty_invalid_lists(&mut self, identities: &[Id]) -> CheckedLists {
        let mut lists = BoundedLists::default();
        self.empty_lists(&mut lists, &Requester::new(identities));
        CheckedLists { expanded_bytes: lists.auth_bytes.min(AUTH_MAX_BYTES), is_too_large: lists.is_exceeded }
    }

    fn empty_lists(&mut self, lists: &mut BoundedLists, requester: &Requester<'_>) {
        match self {
            Self::Create { acl, .. }
            | Self::CreateContainer { acl, .. }
            | Self::CreateIfNotExists { acl, .. }
            | Self::CreateTtl { acl, .. }
            | Self::SetAcl { acl, .. } => {
                if lists.stored_form(acl, requester).is_err() {
                    *acl = Vec::new();
                }
            }
            Self::Multi { ops } => ops.iter_mut().for_each(|op| op.empty_lists(lists, requester)),
            Self::Delete { .. }
            | Self::SetData { .. }
            | Self::Check { .. }
            | Self::CheckNotExists { .. }
            | Self::RemoveRecursive { .. }
            | Self::Reconfig(_) => {}
        }
    }
}

/// The list that getACL returns to a client without the permission ADMIN: with user names, but
/// without password digests.
pub(crate) fn masked(mut acl: Vec<Acl>) -> Vec<Acl> {
    for Acl { id: Id { scheme, id }, .. } in &mut acl {
        if scheme == "digest"
            && let Some(colon) = id.find(':')
        {
            id.replace_range(colon + 1.., "x");
        }
    }
    acl
}

/// Whether an identity comes from authentication and not from the connection's address.
fn is_authenticated(identity: &Id) -> bool {
    matches!(identity.scheme.as_str(), "digest" | "sasl" | "x509" | "key" | "k8s")
}

/// The identity that an entry names. Returns `None` if the id is invalid in its scheme.
fn named(id: &Id) -> Option<Grantee> {
    let is_valid = match id.scheme.as_str() {
        // As in ZooKeeper, the part before the colon may be empty, but the part after it may not.
        "digest" => {
            matches!(id.id.split_once(':'), Some((_, digest)) if !digest.is_empty() && !digest.contains(':'))
        }
        "sasl" => is_principal(&id.id),
        // `namespace:serviceaccount`
        "k8s" => id.id.split(':').map(str::is_empty).eq([false, false]),
        "x509" => distinguished_name::is_valid(&id.id),
        _ => true,
    };
    let who = if is_valid { Grantee::of(&id.scheme, &id.id) } else { None };
    who.filter(|who| !matches!(who, Grantee::One(one) if one.scheme == Scheme::Ip && one.network.is_none()))
}

/// Whether `name` is a valid Kerberos principal: a service with at most one host, and an optional realm. ZooKeeper
/// requires this for every id of the scheme `sasl`.
fn is_principal(name: &str) -> bool {
    match name.split_once('@') {
        None => true,
        Some((name, realm)) => !realm.contains(['@', '/']) && name.matches('/').count() <= 1,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn entry(perms: i32, scheme: &str, id: &str) -> Acl {
        Acl { perms, id: Id::new(scheme, id) }
    }

    fn reads(scheme: &str, pattern: &str, identity: (&str, &str)) -> bool {
        let acl = stored_form(&[entry(perms::READ, scheme, pattern)], &Requester::new(&[]));
        Requester::new(&[Id::new(identity.0, identity.1)])
            .allows_once(&acl.expect("a valid list"), perms::READ)
    }

    /// The stored form at apply level 2, expanded.
    fn stored(acl: &[Acl], identities: &[Id]) -> Result<Vec<Acl>, ErrorCode> {
        let list = BoundedLists::default().stored_form(acl, &Requester::new(identities));
        list.map(|list| list.to_vec())
    }

    fn users(count: usize, len: usize) -> Vec<Id> {
        (0..count).map(|number| Id::new("digest", format!("{number:0len$}:x"))).collect()
    }

    fn identity() -> impl Strategy<Value = Id> {
        prop_oneof![
            "[a-d]:x".prop_map(|id| Id::new("digest", id)),
            "[a-d]|super".prop_map(|id| Id::new("sasl", id)),
            "(10|128)\\.0\\.[01]\\.[0-3]|(::|ff00::)[0-3]".prop_map(|id| Id::new("ip", id)),
        ]
    }

    fn any_entry() -> impl Strategy<Value = Acl> {
        let network = "(10|128)\\.0\\.[01]\\.[0-3]/(0|1|23|24|31|32)|(::|ff00::)[0-3]/(0|8|32|127|128)";
        let id = prop_oneof![
            10 => identity(),
            10 => network.prop_map(|id| Id::new("ip", id)),
            1 => Just(Id::new("world", "anyone")),
            2 => Just(Id::new("auth", "")),
        ];
        // Most entries give no permission that is asked for, so that single entries decide.
        (0..24, id).prop_map(|(bit, id)| Acl { perms: 1 << bit, id })
    }

    proptest! {
        #[test]
        fn the_index_of_a_long_list_gives_the_same_permissions_as_its_entries(
            acl in vec(any_entry(), 25..50),
            identities in vec(identity(), 0..4),
            wanted in 0..=perms::ALL,
        ) {
            let list = stored_form(&acl, &Requester::new(&[Id::new("digest", "a:x")])).unwrap();
            let (requester, grants) = (Requester::new(&identities), list.grants().expect("the list is long"));
            prop_assert_eq!(requester.look_up(&list, grants, wanted), requester.scan(&list, wanted));
        }
    }

    #[test]
    fn ip_blocks() {
        let reads = |pattern: &str, address: &str| reads("ip", pattern, ("ip", address));
        assert!(reads("10.1.2.3", "10.1.2.3"));
        assert!(!reads("10.1.2.3", "10.1.2.4"));
        assert!(reads("10.1.2.3/16", "10.1.9.9"));
        assert!(!reads("10.1.2.3/16", "10.2.2.3"));
        assert!(reads("10.1.2.3/0", "99.9.9.9"));
        assert!(!reads("10.1.2.3/0", "::1"));
        assert!(reads("2001:db8::/32", "2001:db8:1::1"));
        assert!(!reads("2001:db8::/32", "2001:db9::1"));
    }

    #[test]
    fn ids_that_are_invalid_in_their_scheme_are_refused() {
        let bad = [
            ("world", "everyone"),
            ("digest", "user"),
            ("digest", "a:b:c"),
            ("digest", "a:"),
            ("ip", "localhost"),
            ("ip", "10.0.0.0/33"),
            ("ip", "::/129"),
            ("ip", "1.2.3"),
            ("super", ""),
            ("sasl", "a/b/c@R"),
            ("sasl", "a@b@c"),
            ("sasl", "a@b/c"),
            ("x509", "junk"),
            ("auth ", ""),
            ("", ""),
        ];
        for (scheme, id) in bad {
            let acl = [entry(perms::ALL, scheme, id)];
            assert_eq!(stored(&acl, &[]), Err(ErrorCode::InvalidAcl), "{scheme}:{id}");
        }
        let good = [
            ("digest", ":b"),
            ("ip", "::/128"),
            ("ip", "1.2.3.4/0"),
            ("world", "anyone"),
            ("sasl", "a"),
            ("sasl", ""),
            ("sasl", "a/b/c"),
            ("sasl", "a/b@R"),
            ("x509", "CN=a,O=b"),
        ];
        for (scheme, id) in good {
            let acl = [entry(perms::ALL, scheme, id)];
            assert_eq!(stored(&acl, &[]), Ok(acl.to_vec()), "{scheme}:{id}");
        }
    }

    #[test]
    fn auth_becomes_every_authenticated_identity() {
        let auth = [entry(perms::READ, "auth", "ignored"), entry(perms::READ, "auth", "ignored")];
        let ip = Id::new("ip", "10.0.0.1");
        assert_eq!(stored(&auth, &[ip.clone(), Id::new("super", "")]), Err(ErrorCode::InvalidAcl));
        let names = [("digest", "a:1"), ("sasl", "al"), ("x509", "CN=a")];
        let identities: Vec<Id> =
            [ip].into_iter().chain(names.map(|(scheme, id)| Id::new(scheme, id))).collect();
        let expected = names.map(|(scheme, id)| entry(perms::READ, scheme, id)).to_vec();
        assert_eq!(stored(&auth, &identities), Ok(expected));
    }

    #[test]
    fn duplicate_entries_are_removed_after_auth_is_expanded() {
        let identities = [Id::new("digest", "a:1"), Id::new("digest", "b:2")];
        let acl = [
            entry(perms::READ, "digest", "b:2"),
            entry(perms::READ, "auth", "x"),
            entry(perms::READ, "auth", "y"),
            entry(perms::WRITE, "digest", "a:1"),
            entry(perms::READ, "world", "anyone"),
        ];
        let [a, b] = identities.clone().map(|id| Acl { perms: perms::READ, id });
        let expected = vec![a.clone(), b.clone(), acl[3].clone(), acl[4].clone()];
        assert_eq!(stored(&acl, &identities), Ok(expected));
        // Apply level 1 stores these entries as ZooKeeper does.
        let old = stored_form(&acl, &Requester::new(&identities)).expect("a valid list").to_vec();
        assert_eq!(old, [b.clone(), a.clone(), b.clone(), a, b, acl[3].clone(), acl[4].clone()]);
    }

    #[test]
    fn acl_limits_apply_to_the_stored_form_of_the_list() {
        let addresses = |count: usize| -> Vec<Acl> {
            (0..count).map(|n| entry(1, "ip", &format!("10.0.{}.{}", n / 256, n % 256))).collect()
        };
        assert!(stored(&addresses(ACL_MAX_ENTRIES), &[]).is_ok());
        assert_eq!(stored(&addresses(ACL_MAX_ENTRIES + 1), &[]), Err(ErrorCode::InvalidAcl));
        let same = vec![entry(1, "ip", "::1"); 2 * ACL_MAX_ENTRIES];
        assert_eq!(stored(&same, &[]), Ok(same[..1].to_vec()));
        // The `auth` entries differ only in unused permission bits.
        let auth = |count: i32| -> Vec<Acl> { (0..count).map(|n| entry(n << 5 | 1, "auth", "")).collect() };
        assert!(stored(&auth(10), &users(100, 10)).is_ok());
        assert_eq!(stored(&auth(11), &users(100, 10)), Err(ErrorCode::InvalidAcl));
        assert!(stored(&auth(2), &users(60, 500)).is_ok());
        assert_eq!(stored(&auth(3), &users(60, 500)), Err(ErrorCode::InvalidAcl));
    }

    #[test]
    fn the_expansion_of_auth_in_one_request_is_limited() {
        let (acl, identities) = ([entry(1, "auth", "")], users(60, 1_000));
        let (requester, mut lists) = (Requester::new(&identities), BoundedLists::default());
        let stored = (0..1_000).take_while(|_| lists.stored_form(&acl, &requester).is_ok()).count();
        assert_eq!(stored, AUTH_MAX_BYTES / (60 * 1_015 + 1));
    }

    #[test]
    fn x509_and_sasl_identities_match_only_their_exact_name_except_super() {
        let reads = |scheme: &str, name: &str, pattern: &str| reads(scheme, pattern, (scheme, name));
        assert!(reads("x509", "CN=a", "CN=a") && !reads("x509", "CN=a", "cn=a"));
        assert!(reads("sasl", "al", "al") && !reads("sasl", "al", "bo") && reads("sasl", "super", "bo"));
        assert!(!reads("x509", "super", "CN=a") && !reads("digest", "super", "bo:x"));
        assert!(!self::reads("sasl", "al", ("digest", "al")) && self::reads("sasl", "al", ("super", "")));
    }

    #[test]
    fn long_lists_grant_the_permissions_of_all_their_entries() {
        let mut acl: Vec<Acl> = (0..10).map(|n| entry(perms::ALL, "ip", &format!("10.0.0.{n}"))).collect();
        acl.extend([entry(perms::READ, "auth", ""), entry(perms::WRITE, "digest", "a:1")]);
        let identities = [Id::new("digest", "a:1"), Id::new("digest", "b:2")];
        let list = Arc::new(stored_form(&acl, &Requester::new(&identities)).expect("a valid list"));
        let may = |identities: &[Id]| {
            let requester = Requester::new(identities);
            // Check twice, because the second result comes from the cache.
            [perms::READ, perms::WRITE, perms::ADMIN, perms::READ]
                .map(|needed| requester.allows(&list, needed))
        };
        assert_eq!(may(&identities), [true, true, false, true]);
        assert_eq!(may(&identities[1..]), [true, false, false, true]);
        assert_eq!(may(&[Id::new("ip", "10.0.0.9")]), [true; 4]);
        assert_eq!(may(&[Id::new("ip", "10.0.0.10")]), [false; 4]);
        assert_eq!(may(&[Id::new("super", "")]), [true; 4]);
    }

    #[test]
    fn a_short_list_with_a_long_id_is_checked_once_per_request() {
        for (id_len, cached) in [(30, 0), (60_000, 1)] {
            let acl = [entry(perms::ALL, "digest", &format!("{}:x", "u".repeat(id_len))), Acl::open()];
            let requester = Requester::new(&[]);
            let list = Arc::new(stored_form(&acl, &requester).expect("a valid list"));
            assert!(requester.allows(&list, perms::READ));
            assert_eq!(requester.granted.borrow().len(), cached);
        }
    }

    #[test]
    fn masking_hides_password_digests_only() {
        let acl = vec![entry(perms::READ, "digest", "user:secret"), entry(perms::ALL, "ip", "::1")];
        assert_eq!(masked(acl), [entry(perms::READ, "digest", "user:x"), entry(perms::ALL, "ip", "::1")]);
    }
}
