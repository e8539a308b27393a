//! Tests the condition `LowOnSpace`.

use zke_admin::v1::Medium::{Memory, Unspecified, Volume};

use super::*;

#[test]
fn the_worst_shortage_is_reported_with_its_members_until_it_ends() {
    let (room, mut ensemble) = ((false, Unspecified), ensemble());
    for (members, expected) in [
        ([room, (false, Volume), room], Some(("VolumeFilling", "volume of shop-1. Raise spec.storage.size"))),
        ([(false, Memory), room, (false, Memory)], Some(("MemoryFilling", "memory of shop-0, shop-2."))),
        ([(false, Volume), (true, Memory), room], Some(("MemoryFull", "spec.resources.limits.memory"))),
        ([(false, Memory), room, (true, Unspecified)], Some(("VolumeFull", "volume of shop-2."))),
        ([room; 3], None),
    ] {
        let mut observation = observation(&[0, 1, 2]);
        for (answer, (is_full, medium)) in observation.answers.values_mut().zip(members) {
            (answer.low_on_space, answer.short_of) = (is_full, medium.into());
        }
        ensemble.status = next(&ensemble, &observation, &Decision::Done, now());
        let conditions = &ensemble.status.conditions;
        let found = conditions.iter().find(|one| one.type_ == condition::LOW_ON_SPACE);
        assert_eq!(found.map(|one| one.reason.as_str()), expected.map(|(reason, _)| reason));
        assert!(found.zip(expected).is_none_or(|(one, (_, text))| one.message.contains(text)), "{found:?}");
        assert!(condition::is_true(conditions, condition::READY));
    }
}
