//! The open sessions in the replicated state. Their timeouts are tracked elsewhere, and only by the leader.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use subtle::ConstantTimeEq as _;
use zke_wire::{ErrorCode, Id, SessionId};

use crate::collections::arena::Slot;
use crate::digest::Digest;

/// A client's session. It can outlive its connection, and be attached to a connection on another
/// member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    pub id: SessionId,
    pub password: [u8; 16],
    /// The timeout that was negotiated when the session was last attached.
    pub timeout_ms: i32,
    /// The number of times that the session was attached again. Only the connection with the latest value may write.
    pub attach_epoch: u32,
    /// Identities of the connection that owns the session, if they were set. Sessions with equal
    /// lists share one.
    pub(crate) identities: Option<Arc<[Id]>>,
    pub(crate) ephemerals: BTreeSet<Slot>,
    /// The total length of the paths of the session's ephemeral nodes.
    ephemeral_bytes: usize,
}

/// The size of a session in the frames `SESSIONS` and `IDENTITIES` of a snapshot.
pub(crate) const SESSION_BYTES: u64 = 40;

/// Maximum number of ephemeral nodes of one session. All are deleted at one zxid when it ends,
/// which blocks all clients for about 50 ms with this many.
pub const EPHEMERALS_MAX: usize = 20_000;
/// Maximum total length of the paths of one session's ephemeral nodes. The time to delete a node grows with the depth
/// of its path. ZooKeeper writes the paths into one message, which `jute.maxbuffer` limits to 1 MiB, and its ensembles
/// fail above that.
pub const EPHEMERALS_MAX_BYTES: usize = 2 << 20;

impl Session {
    pub(crate) fn new(id: SessionId, password: [u8; 16], timeout_ms: i32) -> Self {
        Self {
            id,
            password,
            timeout_ms,
            attach_epoch: 0,
            identities: None,
            ephemerals: BTreeSet::new(),
            ephemeral_bytes: 0,
        }
    }

    /// The identities of the connection that owns the session. Empty before its first write.
    pub fn identities(&self) -> Arc<[Id]> {
        self.identities.clone().unwrap_or_default()
    }

    pub fn num_ephemerals(&self) -> usize {
        self.ephemerals.len()
    }

    /// The number of ephemeral nodes with short paths whose deletion takes about as long as the end of this session. A
    /// session at the limit for the length of its paths counts like one at the limit for their number.
    pub fn weighted_ephemerals(&self) -> usize {
        self.ephemerals.len().max(self.ephemeral_bytes / (EPHEMERALS_MAX_BYTES / EPHEMERALS_MAX))
    }

    /// The digest of the session without its ephemeral nodes, which the tree's digest includes.
    fn digest(&self) -> u64 {
        let numbers = (u64::from(self.attach_epoch) << 32) | u64::from(self.timeout_ms as u32);
        let digest = Digest::new(3).signed(self.id.0).word(numbers).bytes(&self.password);
        let ids = self.identities.iter().flat_map(|identities| identities.iter());
        ids.fold(digest, |digest, id| digest.bytes(id.scheme.as_bytes()).bytes(id.id.as_bytes())).value()
    }
}

/// A list of identities, and the sessions that have it.
pub(crate) type IdentifiedSessions = (Arc<[Id]>, Vec<SessionId>);

pub(crate) struct Sessions {
    /// The sessions, sorted by id because snapshots and the leader iterate over them. They are boxed, because
    /// increasing ids leave the nodes of the map half empty.
    by_id: BTreeMap<SessionId, Box<Session>>,
    /// All lists of identities, each stored once, with the number of their sessions. A list is no longer than the
    /// command that contained it, and is removed with its last session. The memory of all lists is therefore bounded by
    /// the bytes that connected clients have sent.
    lists: BTreeMap<Arc<[Id]>, usize>,
    list_bytes: u64,
    digest: u64,
}

impl Sessions {
    pub fn new() -> Self {
        Self { by_id: BTreeMap::new(), lists: BTreeMap::new(), list_bytes: 0, digest: 0 }
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// An upper bound of the size of all lists of identities in a snapshot.
    pub fn list_bytes(&self) -> u64 {
        self.list_bytes
    }

    /// The approximate memory of the sessions, and of their copy in the check of a snapshot.
    pub fn memory_bytes(&self) -> u64 {
        /// 300 bytes with the leader's timer, the copy, and the session's record.
        const SESSION_MEMORY_BYTES: u64 = 480;
        /// The two copies of a list with a few identities, without their text.
        const LIST_MEMORY_BYTES: u64 = 384;
        SESSION_MEMORY_BYTES * self.len() as u64
            + LIST_MEMORY_BYTES * self.lists.len() as u64
            + 3 * self.list_bytes
    }

    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(&id).map(Box::as_ref)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Session> {
        self.by_id.values().map(Box::as_ref)
    }

    /// Adds a session, which must not exist yet.
    pub fn insert(&mut self, session: Session) {
        self.digest = self.digest.wrapping_add(session.digest());
        self.by_id.insert(session.id, Box::new(session));
    }

    /// # Errors
    /// `SessionExpired` if the session does not exist or the password is wrong.
    pub fn attach(
        &mut self,
        id: SessionId,
        password: &[u8; 16],
        timeout_ms: i32,
    ) -> Result<&Session, ErrorCode> {
        // Compare in constant time, so that the time does not reveal how much of a guess is right.
        let session = self.by_id.get_mut(&id).filter(|session| session.password.ct_eq(password).into());
        let session = session.ok_or(ErrorCode::SessionExpired)?;
        self.digest = self.digest.wrapping_sub(session.digest());
        session.timeout_ms = timeout_ms;
        session.attach_epoch = session.attach_epoch.wrapping_add(1);
        // The identities belonged to the previous connection.
        let identities = session.identities.take();
        self.digest = self.digest.wrapping_add(session.digest());
        self.list_bytes -= release(&mut self.lists, identities);
        Ok(session)
    }

    pub fn remove(&mut self, id: SessionId) -> Option<Session> {
        let mut session = *self.by_id.remove(&id)?;
        self.digest = self.digest.wrapping_sub(session.digest());
        self.list_bytes -= release(&mut self.lists, session.identities.take());
        Some(session)
    }

    /// The identities of the connection that attached to the session at `attach_epoch`, if it still
    /// owns the session and has set them.
    pub fn identities(&self, id: SessionId, attach_epoch: u32) -> Option<Arc<[Id]>> {
        self.by_id.get(&id).filter(|session| session.attach_epoch == attach_epoch)?.identities.clone()
    }

    /// Groups the sessions by their list of identities. The groups are ordered by their first session.
    pub fn by_identities(&self) -> Vec<IdentifiedSessions> {
        let mut groups: Vec<IdentifiedSessions> = Vec::new();
        // The key is the memory address of a list, because equal lists are stored once. The map is never iterated.
        let mut places = HashMap::new();
        for session in self.by_id.values() {
            let Some(identities) = &session.identities else { continue };
            let place = *places.entry(identities.as_ptr()).or_insert(groups.len());
            if place == groups.len() {
                groups.push((Arc::clone(identities), Vec::new()));
            }
            groups[place].1.push(session.id);
        }
        groups
    }

    /// Replaces the identities of a session.
    ///
    /// # Errors
    /// Those of [`check`](Self::check).
    pub fn identify(&mut self, id: SessionId, attach_epoch: u32, identities: &[Id]) -> Result<(), ErrorCode> {
        self.check(id, attach_epoch)?;
        let stored = self.lists.get_key_value(identities);
        if stored.is_none() {
            self.list_bytes += record_bytes(identities);
        }
        let shared: Arc<[Id]> = stored.map_or_else(|| identities.into(), |(list, _)| Arc::clone(list));
        *self.lists.entry(Arc::clone(&shared)).or_default() += 1;
        if let Some(session) = self.by_id.get_mut(&id) {
            self.digest = self.digest.wrapping_sub(session.digest());
            let before = session.identities.replace(shared);
            self.digest = self.digest.wrapping_add(session.digest());
            self.list_bytes -= release(&mut self.lists, before);
        }
        Ok(())
    }

    /// Checks that a connection that attached at `attach_epoch` still owns the session.
    ///
    /// # Errors
    /// `SessionExpired` if the session does not exist, `SessionMoved` if it was attached to another
    /// connection since.
    pub fn check(&self, id: SessionId, attach_epoch: u32) -> Result<(), ErrorCode> {
        match self.by_id.get(&id) {
            None => Err(ErrorCode::SessionExpired),
            Some(session) if session.attach_epoch != attach_epoch => Err(ErrorCode::SessionMoved),
            Some(_) => Ok(()),
        }
    }

    /// Whether the session may have another ephemeral node with a path of this length.
    pub fn has_room(&self, id: SessionId, path_len: usize) -> bool {
        self.by_id.get(&id).is_none_or(|session| {
            session.ephemerals.len() < EPHEMERALS_MAX
                && session.ephemeral_bytes + path_len <= EPHEMERALS_MAX_BYTES
        })
    }

    pub fn own(&mut self, id: SessionId, ephemeral: Slot, path_len: usize) {
        if let Some(session) = self.by_id.get_mut(&id)
            && session.ephemerals.insert(ephemeral)
        {
            session.ephemeral_bytes += path_len;
        }
    }

    pub fn remove_ephemeral(&mut self, id: SessionId, ephemeral: Slot, path_len: usize) {
        if let Some(session) = self.by_id.get_mut(&id)
            && session.ephemerals.remove(&ephemeral)
        {
            session.ephemeral_bytes -= path_len;
        }
    }
}

/// Subtracts one session from a list, and removes the list if that was its last session. Returns the size of the
/// removed list, or 0.
fn release(lists: &mut BTreeMap<Arc<[Id]>, usize>, identities: Option<Arc<[Id]>>) -> u64 {
    let Some(identities) = identities else { return 0 };
    let Entry::Occupied(mut sessions) = lists.entry(identities) else { return 0 };
    *sessions.get_mut() -= 1;
    if *sessions.get() == 0 { record_bytes(&sessions.remove_entry().0) } else { 0 }
}

/// The most that a snapshot needs for a list besides its identities: the header of the frame, and the numbers of
/// identities and sessions.
pub(crate) const LIST_BYTES: u64 = 16;
/// The most that a snapshot needs for the two lengths of an identity.
pub(crate) const LENGTHS_BYTES: u64 = 8;

/// An upper bound of the size of a list in a snapshot.
fn record_bytes(identities: &[Id]) -> u64 {
    let texts = identities.iter().map(|one| LENGTHS_BYTES + (one.scheme.len() + one.id.len()) as u64);
    LIST_BYTES + texts.sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_lists_are_stored_once_and_removed_with_their_last_session() {
        let mut sessions = Sessions::new();
        (1..=2).for_each(|id| sessions.insert(Session::new(SessionId(id), [7; 16], 1_000)));
        let (nobody, ann) = (sessions.digest(), [Id::new("digest", "ann:x")]);
        (1..=2).for_each(|id| sessions.identify(SessionId(id), 0, &ann).expect("it is there"));
        assert_ne!(sessions.digest(), nobody);
        assert_eq!(
            (sessions.lists.len(), sessions.identities(SessionId(1), 0).as_deref()),
            (1, Some(&ann[..]))
        );
        assert_eq!(sessions.identify(SessionId(1), 1, &[]), Err(ErrorCode::SessionMoved));
        assert!(sessions.attach(SessionId(1), &[7; 16], 1_000).is_ok());
        assert_eq!((sessions.lists.len(), sessions.identities(SessionId(1), 1)), (1, None));
        sessions.identify(SessionId(2), 0, &ann).expect("the same again");
        assert_eq!(sessions.lists.len(), 1);
        let _held_by_a_snapshot = sessions.identities(SessionId(2), 0);
        sessions.remove(SessionId(2));
        assert_eq!(sessions.lists.len(), 0);
    }

    #[test]
    fn the_number_of_ephemerals_per_session_is_limited() {
        let (mut sessions, id) = (Sessions::new(), SessionId(1));
        sessions.insert(Session::new(id, [7; 16], 1_000));
        let slots = (0..).filter_map(Slot::from_index);
        let own = |sessions: &mut Sessions, path_len: usize| {
            slots
                .clone()
                .take_while(|slot| {
                    let has_room = sessions.has_room(id, path_len);
                    if has_room {
                        sessions.own(id, *slot, path_len);
                    }
                    has_room
                })
                .count()
        };
        assert_eq!(own(&mut sessions, 10), EPHEMERALS_MAX);
        (0..EPHEMERALS_MAX as u32)
            .filter_map(Slot::from_index)
            .for_each(|slot| sessions.remove_ephemeral(id, slot, 10));
        assert_eq!(own(&mut sessions, 1 << 20), 2);
    }

    #[test]
    fn every_byte_of_a_session_password_is_checked() {
        let mut sessions = Sessions::new();
        sessions.insert(Session::new(SessionId(1), [7; 16], 1_000));
        for place in 0..16 {
            let mut wrong = [7; 16];
            wrong[place] ^= 0x80;
            assert_eq!(
                sessions.attach(SessionId(1), &wrong, 1_000),
                Err(ErrorCode::SessionExpired),
                "{place}"
            );
        }
        assert!(sessions.attach(SessionId(1), &[7; 16], 1_000).is_ok());
    }
}
