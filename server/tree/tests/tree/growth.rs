//! Tests that the estimate of a command's growth covers the change of the estimate of a snapshot.

use proptest::collection::vec;
use proptest::prelude::*;
use zke_tree::{Command, OLDEST_APPLY_LEVEL, newest_apply_level};
use zke_wire::{Acl, Id, SessionId, perms};

use crate::ensemble::Ensemble;
use crate::random;

/// Generates identities whose lengths need one byte or two.
fn user() -> impl Strategy<Value = Id> + Clone {
    (1..300usize).prop_map(|len| Id::new("digest", format!("{}:hash", "u".repeat(len))))
}

/// Generates lists that allow everything. They have no `auth`, because the estimate does not include it.
fn acl() -> impl Strategy<Value = Vec<Acl>> + Clone {
    vec(user(), 0..20).prop_map(|users| {
        let named = users.into_iter().map(|id| Acl { perms: perms::ALL, id });
        named.chain([Acl::open()]).collect::<Vec<_>>()
    })
}

fn command() -> impl Strategy<Value = Command> {
    let identify = (0..4i64, vec(user(), 0..4)).prop_map(|(session, identities)| Command::Identify {
        session: SessionId(session),
        attach_epoch: 0,
        identities,
    });
    prop_oneof![
        6 => random::client_command(random::write_op(acl())),
        2 => random::session_command(),
        1 => identify,
    ]
}

proptest! {
    #[test]
    fn the_growth_of_a_command_is_an_upper_bound(
        apply_level in OLDEST_APPLY_LEVEL..=newest_apply_level(),
        commands in vec(command(), 0..60),
    ) {
        let mut ensemble = Ensemble::new();
        // The first command adds the mark of its origin.
        ensemble.apply(Command::KeepTime {});
        for to in OLDEST_APPLY_LEVEL + 1..=apply_level {
            ensemble.apply(Command::RaiseApplyLevel { to });
        }
        for command in commands {
            let before = ensemble.state.snapshot_bytes();
            let exact = command.growth_bytes(Some(&ensemble.state));
            prop_assert!(exact <= command.growth_bytes(None), "{:?}", command);
            ensemble.apply(command.clone());
            let added = ensemble.state.snapshot_bytes().saturating_sub(before);
            prop_assert!(added <= exact, "{} bytes instead of {} for {:?}", added, exact, command);
        }
    }
}
