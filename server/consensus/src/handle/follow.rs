//! The calls of an ensemble that follows Apache ZooKeeper. The daemon has the connection to it.

use std::sync::Arc;

use openraft::AsyncRuntime;
use zke_tree::{Command, FOLLOW_LEVEL, Follow, FollowStep, OUT_OF_TURN};

use crate::admin_error::{AdminError, precondition};
use crate::handle::MemberHandle;
use crate::membership::unexpected;
use crate::space;

impl<R: AsyncRuntime> MemberHandle<R> {
    /// The facts about the followed ensemble, as far as this member has applied the log.
    pub fn follow(&self) -> Option<Arc<Follow>> {
        self.parts.core.replica.summary().follow.clone()
    }

    pub fn is_following(&self) -> bool {
        self.parts.core.replica.summary().is_following()
    }

    /// Records that a new ensemble follows ZooKeeper, if this member is configured for that.
    pub async fn begin_to_follow(&self) -> Result<(), AdminError> {
        if self.parts.core.must_begin_to_follow() {
            self.follow_step(FollowStep::Begin).await
        } else {
            Ok(())
        }
    }

    /// Commits a step, and waits until it is applied here. Every member accepts this call. After
    /// [`AdminError::Precondition`] or [`AdminError::TreeFull`], the step has changed nothing.
    pub async fn follow_step(&self, step: FollowStep) -> Result<(), AdminError> {
        let core = &self.parts.core;
        // The entry would stop members of earlier versions.
        if core.replica.summary().apply_level < FOLLOW_LEVEL {
            return Err(precondition(format!(
                "following needs apply level {FOLLOW_LEVEL}, which every member must have reported"
            )));
        }
        match core.commit(Command::Follow(Box::new(step))).await? {
            Ok(_) => Ok(()),
            Err(space::REFUSED) => Err(AdminError::TreeFull),
            Err(OUT_OF_TURN) => Err(precondition("the state of the move has changed meanwhile")),
            other => Err(unexpected(other)),
        }
    }
}
