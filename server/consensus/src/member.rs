//! The identity of this member, and the rules for streams from others.
//!
//! One pure function, [`judge`], decides whether a stream from another member is accepted. It refuses a wrong
//! ensemble, a wrong receiver, a retired id, and a name that contradicts the membership. A member with an
//! unknown id may request votes and lead, because Raft's term and log decide about that. Otherwise a member
//! that missed a replacement could never catch up. It may do nothing else: see the table in
//! [`Role::may_open`].

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use zke_admin::roles::Role;
use zke_storage::{DiskState, Identity, StorageError};
use zke_tree::{EnsembleId, MemberId, Origin, expect_apply_level};

use crate::runtime::durable::Durable;
use crate::transport::key::Key;
use crate::transport::peer::{Hello, Refusal, StreamKind};

/// This process and its disk: the identity, the name for other members, and the incarnation.
pub struct Member {
    name: String,
    /// Whether a blank disk joins an ensemble whose membership contains its id. True if there is no operator.
    joins_by_itself: bool,
    newest_apply_level: u32,
    identity: Durable<Identity>,
    /// The key in each hello: see [`crate::recognition`].
    key: Mutex<Option<Key>>,
    is_isolated: AtomicBool,
    is_handing_back: AtomicBool,
    has_admitted_clients: AtomicBool,
}

impl Member {
    pub(crate) fn new(
        name: String,
        joins_by_itself: bool,
        newest_apply_level: u32,
        identity: Durable<Identity>,
        key: Option<Key>,
    ) -> Member {
        Member {
            name,
            joins_by_itself,
            newest_apply_level,
            identity,
            key: Mutex::new(key),
            is_isolated: AtomicBool::new(false),
            is_handing_back: AtomicBool::new(false),
            has_admitted_clients: AtomicBool::new(false),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn joins_by_itself(&self) -> bool {
        self.joins_by_itself
    }

    pub fn identity(&self) -> Identity {
        self.identity.read().clone()
    }

    pub(crate) fn key(&self) -> Option<Key> {
        *self.key.lock()
    }

    /// Uses the key of the current leader from now on, if both have one. Returns whether that changed the key.
    pub(crate) fn adopt_key(&self, leaders: Option<Key>) -> bool {
        let mut key = self.key.lock();
        key.as_mut().zip(leaders).is_some_and(|(own, leaders)| std::mem::replace(own, leaders) != leaders)
    }

    pub fn id(&self) -> MemberId {
        self.identity.read().member
    }

    pub fn origin(&self) -> Origin {
        let identity = self.identity.read();
        Origin { member: identity.member, incarnation: identity.incarnation }
    }

    /// Makes the disk part of `ensemble`. The change is durable when this function returns. Repeating it for
    /// the same ensemble changes nothing.
    pub async fn adopt(&self, ensemble: EnsembleId, state: DiskState) -> Result<(), AdoptError> {
        let adopt = move |identity: &mut Identity| {
            if identity.ensemble.is_none() {
                (identity.ensemble, identity.state) = (Some(ensemble), state);
            }
        };
        match self.identity.change(adopt).await?.ensemble {
            Some(own) if own != ensemble => Err(AdoptError::OtherEnsemble { own, asked: ensemble }),
            _ => Ok(()),
        }
    }

    /// Records that this id was removed from its ensemble forever. Durable when this function returns.
    pub async fn retire(&self) -> Result<(), StorageError> {
        let retire = |identity: &mut Identity| {
            if !identity.state.has_left() {
                identity.state = DiskState::Retired;
            }
        };
        self.identity.change(retire).await.map(drop)
    }

    /// Makes a retired disk blank at the next start. Durable when this function returns.
    pub async fn renew(&self) -> Result<(), StorageError> {
        self.set_state(DiskState::Renewing).await
    }

    /// Makes a renewed disk join the ensemble whose id it has kept. Durable when this function returns.
    pub async fn rejoin(&self) -> Result<(), StorageError> {
        self.set_state(DiskState::Joining).await
    }

    /// Records that the state on this disk differs from that of the others. Durable when this function
    /// returns.
    pub async fn diverge(&self) -> Result<(), StorageError> {
        self.set_state(DiskState::Diverged).await
    }

    async fn set_state(&self, state: DiskState) -> Result<(), StorageError> {
        self.identity.change(move |identity| identity.state = state).await.map(drop)
    }

    /// Handles another member's refusal of a stream, and retires this disk if the refusal says that its id is retired.
    /// A member that was down during its removal never receives the log entry about it.
    pub async fn on_refusal(&self, error: &io::Error) {
        if !matches!(Refusal::of(error), Some(Refusal::Retired)) || self.is_retired() {
            return;
        }
        match self.retire().await {
            Ok(()) => tracing::warn!("another member reports that this disk was retired from the ensemble"),
            Err(error) => tracing::error!(%error, "cannot record that this disk was retired"),
        }
    }

    /// Whether this disk is retired, and the probe is an invitation from its own ensemble: see
    /// [`Member::invitation_hello`].
    pub fn may_rejoin(&self, probe: &Hello) -> bool {
        let own = self.identity.read();
        self.joins_by_itself
            && own.state == DiskState::Retired
            && own.ensemble.is_some()
            && own.ensemble == probe.ensemble
    }

    /// Whether this member was removed from its ensemble.
    pub fn is_retired(&self) -> bool {
        self.identity.read().state.has_left()
    }

    /// Ends this member's part in Raft, because its history conflicts with a leader's: see [`crate::history`]. It then
    /// does not even learn of its own removal, after which its files could be set aside.
    pub fn isolate(&self) {
        self.is_isolated.store(true, Ordering::Release);
    }

    pub fn is_isolated(&self) -> bool {
        self.is_isolated.load(Ordering::Acquire)
    }

    /// Ends the service for clients, because the data returns to ZooKeeper. The caller has recorded that.
    pub fn hand_back(&self) {
        self.is_handing_back.store(true, Ordering::Release);
    }

    pub fn is_handing_back(&self) -> bool {
        self.is_handing_back.load(Ordering::Acquire)
    }

    pub fn note_serving(&self) {
        self.has_admitted_clients.store(true, Ordering::Release);
    }

    /// Whether this process has been open for clients at any time.
    pub fn has_admitted_clients(&self) -> bool {
        self.has_admitted_clients.load(Ordering::Acquire)
    }

    /// Whether this member neither was removed nor is isolated.
    pub fn takes_part(&self) -> bool {
        !self.is_retired() && !self.is_isolated()
    }

    fn expect_allowed(&self, kind: StreamKind) -> Result<(), Refusal> {
        let only_asks = matches!(kind, StreamKind::Probe | StreamKind::Survey);
        if self.is_isolated() && !only_asks { Err(Refusal::HistoryConflict) } else { Ok(()) }
    }

    /// The hello of a stream to `to`.
    pub fn hello(&self, kind: StreamKind, to: MemberId) -> io::Result<Hello> {
        self.expect_allowed(kind)?;
        let identity = self.identity.read();
        let blank =
            || io::Error::new(io::ErrorKind::NotConnected, "this disk is blank: it has no ensemble yet");
        Ok(Hello {
            kind,
            ensemble: Some(identity.ensemble.ok_or_else(blank)?),
            from: identity.member,
            from_name: self.name.clone(),
            from_incarnation: identity.incarnation,
            newest_apply_level: self.newest_apply_level,
            to: Some(to),
            key: self.key(),
        })
    }

    /// The hello of a probe that also allows a retired disk of this ensemble to join again. Only a leader whose
    /// configuration contains the receiver may send it.
    pub fn invitation_hello(&self) -> Hello {
        Hello { ensemble: self.identity().ensemble, ..self.probe_hello() }
    }

    /// The hello of a probe. It names no ensemble, because that would make it an invitation.
    pub fn probe_hello(&self) -> Hello {
        let identity = self.identity.read();
        Hello {
            kind: StreamKind::Probe,
            ensemble: None,
            from: identity.member,
            from_name: self.name.clone(),
            from_incarnation: identity.incarnation,
            newest_apply_level: self.newest_apply_level,
            to: None,
            key: self.key(),
        }
    }

    /// Checks a hello. A blank disk joins the ensemble of the sender if it may.
    pub async fn check_hello(&self, hello: &Hello, known: SenderInfo<'_>) -> Result<(), Refusal> {
        self.expect_allowed(hello.kind)?;
        let verdict = judge(hello, &self.identity.read(), self.joins_by_itself, known)?;
        if let Some(ensemble) = verdict {
            self.adopt(ensemble, DiskState::Joining).await.map_err(|error| match error {
                AdoptError::OtherEnsemble { .. } => Refusal::WrongEnsemble,
                AdoptError::Storage(error) => Refusal::Storage(error),
            })?;
        }
        Ok(())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    #[error(
        "cannot join ensemble {asked}: this disk belongs to ensemble {own}; mount another volume or an empty one"
    )]
    OtherEnsemble { own: EnsembleId, asked: EnsembleId },
    #[error("cannot record the ensemble on this disk")]
    Storage(#[from] StorageError),
}

/// This member's information about the sender of a hello.
#[derive(Clone, Copy, Debug)]
pub struct SenderInfo<'a> {
    /// Whether the id was removed forever, according to the replicated state.
    pub retired: bool,
    /// The name that has this id in the membership, or `None` if the membership does not contain the id.
    pub name: Option<&'a str>,
    /// The apply level of the ensemble.
    pub apply_level: u32,
}

/// Decides whether to accept a hello. Returns `Some` if this disk must join the ensemble first.
fn judge(
    hello: &Hello,
    own: &Identity,
    joins_by_itself: bool,
    known: SenderInfo<'_>,
) -> Result<Option<EnsembleId>, Refusal> {
    if hello.kind == StreamKind::Probe {
        return Ok(None);
    }
    // This check comes first, because a member of another ensemble must not be able to tell this one that it
    // is retired.
    if own.ensemble.is_some() && own.ensemble != hello.ensemble {
        return Err(Refusal::WrongEnsemble);
    }
    if known.retired {
        return Err(Refusal::Retired);
    }
    if hello.to != Some(own.member) || own.state.has_left() {
        return Err(Refusal::NotMe);
    }
    if known.name.is_some_and(|name| name != hello.from_name) {
        return Err(Refusal::WrongPod);
    }
    let role = if known.name.is_some() { Role::Member } else { Role::Newcomer };
    if !role.may_open(hello.kind) {
        return Err(Refusal::NotAMember);
    }
    // The votes and proposals of such a member are useless, because it cannot apply the entries.
    expect_apply_level(known.apply_level, hello.newest_apply_level).map_err(Refusal::TooOld)?;
    match own.ensemble {
        Some(_) => Ok(None),
        None if joins_by_itself => Ok(hello.ensemble),
        None => Err(Refusal::Blank),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::worker::Worker;

    const ENSEMBLE: EnsembleId = EnsembleId([1; 16]);

    fn identity(ensemble: Option<EnsembleId>) -> Identity {
        let state = if ensemble.is_some() { DiskState::Member } else { DiskState::Blank };
        Identity { ensemble, member: MemberId(1), incarnation: 1, state }
    }

    fn hello() -> Hello {
        Hello {
            kind: StreamKind::Append,
            ensemble: Some(ENSEMBLE),
            from: MemberId(2),
            from_name: "prod-1".into(),
            from_incarnation: 1,
            newest_apply_level: 1,
            to: Some(MemberId(1)),
            key: None,
        }
    }

    const STRANGER: SenderInfo<'_> = SenderInfo { retired: false, name: None, apply_level: 1 };

    #[test]
    fn an_unknown_member_may_open_only_append_vote_and_snapshot_streams() {
        let own = identity(Some(ENSEMBLE));
        let member = SenderInfo { name: Some("prod-1"), ..STRANGER };
        for (kind, newcomer_may) in [
            (StreamKind::Append, true),
            (StreamKind::Vote, true),
            (StreamKind::PreVote, true),
            (StreamKind::Snapshot, true),
            (StreamKind::TransferLeader, false),
            (StreamKind::Link, false),
            (StreamKind::Survey, false),
        ] {
            let hello = Hello { kind, ..hello() };
            assert!(matches!(judge(&hello, &own, false, member), Ok(None)), "{kind:?}");
            match judge(&hello, &own, false, STRANGER) {
                Ok(None) => assert!(newcomer_may, "{kind:?}"),
                Err(Refusal::NotAMember) => assert!(!newcomer_may, "{kind:?}"),
                other => panic!("{kind:?}: {other:?}"),
            }
        }
    }

    #[test]
    fn a_hello_with_a_wrong_ensemble_recipient_or_pod_or_from_a_retired_member_is_refused() {
        let own = identity(Some(ENSEMBLE));
        let other = Hello { ensemble: Some(EnsembleId([2; 16])), ..hello() };
        assert!(matches!(judge(&other, &own, false, STRANGER), Err(Refusal::WrongEnsemble)));
        let lost = Hello { to: Some(MemberId(9)), ..hello() };
        assert!(matches!(judge(&lost, &own, false, STRANGER), Err(Refusal::NotMe)));
        let retired = SenderInfo { retired: true, ..STRANGER };
        assert!(matches!(judge(&hello(), &own, false, retired), Err(Refusal::Retired)));
        assert!(matches!(judge(&other, &own, false, retired), Err(Refusal::WrongEnsemble)));
        let elsewhere = SenderInfo { name: Some("prod-2"), ..STRANGER };
        assert!(matches!(judge(&hello(), &own, false, elsewhere), Err(Refusal::WrongPod)));
    }

    #[test]
    fn a_peer_that_does_not_support_the_apply_level_is_refused() {
        let own = identity(Some(ENSEMBLE));
        let raised = SenderInfo { apply_level: 2, ..STRANGER };
        assert!(matches!(judge(&hello(), &own, false, raised), Err(Refusal::TooOld(_))));
        let able = Hello { newest_apply_level: 2, ..hello() };
        assert!(matches!(judge(&able, &own, false, raised), Ok(None)));
    }

    #[test]
    fn only_an_invitation_renews_a_retired_disk() {
        let member = |state| {
            let identity = Identity { state, ..identity(Some(ENSEMBLE)) };
            Member::new(
                "server.1".to_owned(),
                true,
                1,
                Durable::new(identity, Worker::Inline, |_| Ok(())),
                None,
            )
        };
        let (retired, other) = (member(DiskState::Retired), member(DiskState::Member));
        assert!(!retired.may_rejoin(&other.probe_hello()));
        assert!(retired.may_rejoin(&other.invitation_hello()));
    }

    #[test]
    fn a_blank_disk_joins_by_itself_only_without_an_operator() {
        assert!(matches!(judge(&hello(), &identity(None), false, STRANGER), Err(Refusal::Blank)));
        assert!(matches!(judge(&hello(), &identity(None), true, STRANGER), Ok(Some(ENSEMBLE))));
    }
}
