//! `localSessionsEnabled=true`: its effect on clients.

use zke_test_client::raw::{self, Raw, same_session};
use zke_wire::{ErrorCode, Request};

use crate::ensemble::Members;

#[test]
fn local_sessions_have_no_ephemeral_nodes_and_are_known_to_all_members() {
    let members = Members::start_configured("localSessionsEnabled=true\n");
    let (mut client, granted) = Raw::connect(members.client(0));
    for flags in [1, 3] {
        let refused = client.call(raw::create("/ephemeral", "", flags));
        assert_eq!(refused, Err(ErrorCode::EphemeralOnLocalSession));
    }
    let multi = Request::Multi { ops: vec![raw::create("/a", "", 0), raw::create("/ephemeral", "", 1)] };
    assert_eq!(client.call(multi), Err(ErrorCode::EphemeralOnLocalSession));
    assert_eq!(client.call(raw::exists("/a")), Err(ErrorCode::NoNode));
    client.call(raw::create("/a", "", 0)).unwrap();

    let mut other = Raw::dial(members.client(1));
    assert_eq!(other.ask_session(&same_session(&granted)).session_id, granted.session_id);
}
