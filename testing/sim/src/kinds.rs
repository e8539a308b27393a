//! The kinds of commands in log entries, each with the scenario that must apply it.
//!
//! A new variant does not compile until it is listed here. The test of its scenario then fails until a member has applied
//! it successfully.

use zke_tree::{Applied, Command, CopyStep, FollowStep, Reply, WriteOp};
use zke_wire::transaction::{Change, Transaction};

use crate::scenario::Scenario;

trait Kind {
    fn kind(&self) -> &'static str;
}

/// Generates the list and the exhaustive matches from one table, so that the list cannot lack a variant.
macro_rules! kinds {
    ($($type:ident { $($($variant:ident)|+ => $scenario:ident,)+ })+) => {
        const KINDS: &[(&str, Scenario)] =
            &[$($($((concat!(stringify!($type), "::", stringify!($variant)), Scenario::$scenario),)+)+)+];

        $(impl Kind for $type {
            fn kind(&self) -> &'static str {
                match self {
                    $($($type::$variant { .. } => concat!(stringify!($type), "::", stringify!($variant)),)+)+
                }
            }
        })+
    };
}

kinds! {
    Command {
        Client | CreateSession | AttachSession | CloseSession | DeleteContainer | RaiseApplyLevel => Clients,
        Restore => Subtree,
        Follow => Follow,
        Identify | Write | Refused | SetServing | TakeControl | RetireMember => RareCommands,
        Configure | ForgetMarks | RaiseEpoch | KeepTime => RareCommands,
    }
    WriteOp {
        Create | CreateTtl | Delete | SetData | Check | Multi => Clients,
        CheckNotExists | CreateIfNotExists | RemoveRecursive => KeeperClients,
        CreateContainer | SetAcl | Reconfig => RareCommands,
    }
    FollowStep {
        Begin | Copy | Note | Compare | Prepare | Append | TakeOver | Abort => Follow,
    }
    CopyStep {
        Discard | Start | Parts | Replay | Joined | Compared => Follow,
    }
    Change {
        Nothing | CreateSession | CloseSession | Create | Delete | SetData | SetAcl | Multi => Follow,
    }
}

/// Returns the kinds that the default seeds of a scenario must apply.
pub fn required_of(scenario: Scenario) -> impl Iterator<Item = &'static str> {
    KINDS.iter().filter(move |(_, owner)| *owner == scenario).map(|(kind, _)| *kind)
}

/// Returns the kinds of a command and of its parts. A command that failed has none.
pub(crate) fn of(applied: &Applied<'_>) -> Vec<&'static str> {
    let has_succeeded = match &applied.result {
        Ok(Reply::RolledBack { .. }) => false,
        Ok(Reply::Restored(result)) => result.stop.is_none(),
        Ok(_) => true,
        Err(_) => matches!(applied.command, Command::Refused { .. }),
    };
    if !has_succeeded {
        return Vec::new();
    }
    let mut kinds = vec![applied.command.kind()];
    if let Some((_, op)) = applied.command.client_write() {
        kinds.push(op.kind());
        if let WriteOp::Multi { ops } = op {
            kinds.extend(ops.iter().map(Kind::kind));
        }
    }
    if let Command::Follow(step) = applied.command {
        kinds.push(step.kind());
        if let FollowStep::Copy { step, .. } = &**step {
            kinds.push(step.kind());
            if let CopyStep::Replay { transactions } = step {
                let decoded = transactions.iter().cloned().flat_map(Transaction::read);
                kinds.extend(decoded.map(|transaction| transaction.change.kind()));
            }
        }
    }
    kinds
}
