//! A write that refers to the identities of its session has the same result as one that contains
//! them.

use proptest::collection::vec;
use proptest::prelude::*;
use zke_tree::Command;

use crate::ensemble::Ensemble;
use crate::random;

proptest! {
    #[test]
    fn identify_followed_by_a_write_equals_a_write_that_carries_its_identities(
        commands in vec(
            prop_oneof![
                4 => random::client_command(random::write_op(random::acl())),
                1 => random::session_command(),
            ],
            1..100,
        ),
    ) {
        let (mut carried, mut named) = (Ensemble::new(), Ensemble::new());
        for command in commands {
            let expected = carried.apply(command.clone());
            let found = match command {
                Command::Client { session, attach_epoch, identities, op } => {
                    named.apply(Command::Identify { session, attach_epoch, identities });
                    named.apply(Command::Write { session, attach_epoch, op })
                }
                command => named.apply(command),
            };
            prop_assert_eq!(found, expected);
        }
    }
}
