//! Tests the condition `LowOnSpace`, and the reports on pods that other programs have changed.

use zke_admin::v1::Medium::{Memory, Unspecified, Volume};

use super::*;
use crate::pod::settings_check::Verdict;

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

#[test]
fn a_lowered_memory_limit_and_an_injected_proxy_are_named() {
    for (memory, sidecar, is_changed) in [("1024Mi", "logs", false), ("633Mi", "linkerd-proxy", true)] {
        let (mut ensemble, mut observation) = (ensemble(), observation(&[0, 1, 2]));
        ensemble.spec.resources.limits.insert("memory".to_owned(), zke_api::Quantity("1Gi".to_owned()));
        let containers = serde_json::json!([{"name": "zkd", "resources": {"limits": {"memory": memory}}}, {"name": sidecar}]);
        observation.pods.entry(1).or_default().spec.get_or_insert_default().containers =
            serde_json::from_value(containers).unwrap();
        observation.answers.get_mut(&1).unwrap().short_of = Memory.into();
        let mut status = next(&ensemble, &observation, &Decision::Done, now());
        settings::report(&mut status, &ensemble, &observation, &Verdict::Accepted, now());
        let said = format!("{:?}", status.conditions);
        assert_eq!(["RequestsOnly", "linkerd.io/inject"].map(|text| said.contains(text)), [is_changed; 2]);
    }
}
