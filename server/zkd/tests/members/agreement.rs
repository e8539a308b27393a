//! A member with a flipped bit in its memory.

use zke_test_client::raw::{self, Raw};

use crate::ensemble::Members;

/// The log entry after which the bit flips, and the number of writes. Each write is an entry, and members compare their
/// state every 256 entries.
const DAMAGE_AT: &str = "700";
const WRITES: usize = 1_200;

#[test]
fn a_member_whose_state_differs_exits_logs_the_reason_and_does_not_restart() {
    let mut members = Members::start();
    let wrong = (members.leader().unwrap() + 1) % 3;
    members[wrong].kill().unwrap();
    members.launch_with_fault(wrong, "ZKE_DAMAGE_AT", DAMAGE_AT);
    members[wrong].wait_serving().unwrap();
    let (mut client, _) = Raw::connect(members.client(members.leader().unwrap()));
    client.call(raw::create("/n", "", 0)).unwrap();
    for write in 0..WRITES {
        client.call(raw::set("/n", &write.to_string())).unwrap();
    }
    let status = members[wrong].wait_end().unwrap();
    let said = members[wrong].log();
    assert!(
        !status.success() && said.contains("this member differs from the majority's"),
        "{status}; {said}"
    );

    members[wrong].launch().unwrap();
    let status = members[wrong].wait_end().unwrap();
    let said = members[wrong].log().split_off(said.len());
    assert!(!status.success() && said.contains("identity is corrupt"), "{status}; {said}");
    client.call(raw::set("/n", "the others serve on")).unwrap();
}
