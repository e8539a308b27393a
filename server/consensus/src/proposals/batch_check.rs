//! Checks a batch of another member before the leader appends it to the log.
//!
//! A batch that cannot be decoded would stop every member that applies it. A batch in the name of another
//! member would cause that member's own commands to be skipped. Some commands are reserved for the leader:
//! for example, a member that does not support an apply level stops when the level is raised.
//!
//! A member's reports about its clients, their sessions and their identities are not checked, because only that member
//! has this information.

use bytes::Bytes;
use zke_tree::{Command, CorruptProposal, Origin, Proposal};
use zke_wire::ErrorCode;

/// The error that replaces a command that the sender may not propose. A former leader also gets it, for commands that
/// did not reach its own log in time. The next leader, or the operator, repeats that work. A withdrawn
/// command gets it too, but no caller waits for that result.
pub(crate) const NOT_THE_LEADER: ErrorCode = ErrorCode::NoAuth;

#[derive(Debug, thiserror::Error)]
pub(crate) enum WrongBatch {
    #[error("the batch cannot be decoded; the sender may run a newer version")]
    Corrupt(#[from] CorruptProposal),
    #[error("the batch names another member, or its sequence numbers differ from the announced ones")]
    Contradiction,
}

/// Checks the batch of a sender that is not the leader, and returns the batch to append. `first` and `last` are the
/// sequences that the sender announced.
pub(crate) fn check(batch: Bytes, sender: Origin, first: u64, last: u64) -> Result<Bytes, WrongBatch> {
    let mut proposal = Proposal::decode(batch.clone())?;
    let count = u64::try_from(proposal.commands.len()).unwrap_or(u64::MAX);
    if proposal.origin != sender || proposal.first_sequence != first || count != last - first + 1 {
        return Err(WrongBatch::Contradiction);
    }
    let mut all_allowed = true;
    for command in proposal.commands.iter_mut().filter(|command| is_for_the_leader(command)) {
        *command = Command::Refused { code: NOT_THE_LEADER };
        all_allowed = false;
    }
    Ok(if all_allowed { batch } else { proposal.encode() })
}

fn is_for_the_leader(command: &Command) -> bool {
    match command {
        Command::Client { .. }
        | Command::Identify { .. }
        | Command::Write { .. }
        | Command::CreateSession { .. }
        | Command::AttachSession { .. }
        | Command::CloseSession { .. }
        | Command::Restore(_)
        | Command::Follow(_)
        | Command::Refused { .. } => false,
        Command::DeleteContainer { .. }
        | Command::SetServing { .. }
        | Command::TakeControl {}
        | Command::RetireMember { .. }
        | Command::Configure { .. }
        | Command::ForgetMarks { .. }
        | Command::RaiseEpoch { .. }
        | Command::RaiseApplyLevel { .. }
        | Command::KeepTime {} => true,
    }
}

#[cfg(test)]
mod tests {
    use zke_tree::{MemberId, Now, Settings};
    use zke_wire::SessionId;

    use super::*;

    const SENDER: Origin = Origin { member: MemberId(7), incarnation: 2 };

    fn batch(commands: Vec<Command>) -> Bytes {
        Proposal {
            now: Now::default(),
            settings: Settings::default(),
            origin: SENDER,
            first_sequence: 5,
            commands,
        }
        .encode()
    }

    fn close() -> Command {
        Command::CloseSession { session: SessionId(1), attach_epoch: 1 }
    }

    #[test]
    fn a_batch_that_differs_from_its_announced_origin_or_sequences_is_refused() {
        let two = batch(vec![close(), close()]);
        assert_eq!(check(two.clone(), SENDER, 5, 6).unwrap(), two);
        let other = Origin { member: MemberId(8), ..SENDER };
        let earlier = Origin { incarnation: 1, ..SENDER };
        for (sender, first, last) in
            [(other, 5, 6), (earlier, 5, 6), (SENDER, 4, 5), (SENDER, 5, 5), (SENDER, 5, u64::MAX)]
        {
            let checked = check(two.clone(), sender, first, last);
            assert!(matches!(checked, Err(WrongBatch::Contradiction)), "{sender:?} {first} to {last}");
        }
        let cut = two.slice(..two.len() - 1);
        assert!(matches!(check(cut, SENDER, 5, 6), Err(WrongBatch::Corrupt(_))));
    }

    #[test]
    fn a_leader_only_command_in_a_batch_is_replaced_by_a_refusal() {
        let asked = batch(vec![close(), Command::RaiseApplyLevel { to: 99 }, close()]);
        let refused = Command::Refused { code: NOT_THE_LEADER };
        assert_eq!(check(asked, SENDER, 5, 7).unwrap(), batch(vec![close(), refused, close()]));
    }
}
