//! A memory limit in a real process: the refusal of growth, and the accuracy of the estimate behind it.

use zke_kit::ports::free_ports;
use zke_kit::server::Server;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, ErrorCode, Id, Request, perms};

use super::LIMIT;
use crate::ensemble::Members;
use crate::fetch::get;

const LIMIT_BYTES: u64 = 80 << 20;

fn large(path: String, _: usize) -> Request {
    raw::create(&path, &"x".repeat(100_000), 0)
}

fn with_own_acl(path: String, number: usize) -> Request {
    let entry = |host| Acl { perms: perms::ALL, id: Id::new("digest", format!("{number}:{host}")) };
    Request::Create { path, data: None, acl: (0..800).map(entry).collect(), flags: 0, with_stat: false }
}

/// The memory that the kernel cannot reclaim. `None` on systems other than Linux.
fn used_bytes(server: &Server) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid().unwrap())).ok()?;
    let kib = status.split_whitespace().skip_while(|word| *word != "RssAnon:").nth(1);
    Some(kib.unwrap().parse::<u64>().unwrap() << 10)
}

#[test]
fn a_full_memory_refuses_growth_until_a_new_session_deletes_nodes() {
    for create in [large, with_own_acl] {
        let port = free_ports(1).unwrap()[0];
        let settings = format!(
            "memoryLimitInKb={}\nadmin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n",
            LIMIT_BYTES >> 10
        );
        let mut members = Members::configure(1, &settings);
        let server = &mut members[0];
        server.start().unwrap();
        let (mut client, _) = Raw::connect(server.address);
        let refusal = |number| Some((number, client.call(create(format!("/{number}"), number)).err()?));
        let (nodes, error) = (0..900).find_map(refusal).expect("a write is refused");
        assert_eq!(error, ErrorCode::QuotaExceeded);
        let used = used_bytes(server);
        assert!(used.is_none_or(|used| (LIMIT_BYTES / 3..LIMIT_BYTES).contains(&used)), "{used:?}");

        server.wait_logged("the tree is too large for the memory", 1).unwrap();
        let (_, metrics) = get(([127, 0, 0, 1], port).into(), "/metrics");
        for line in ["zkd_low_on_space 1", "zkd_tree_limited_by_memory 1"] {
            assert!(metrics.contains(line), "{line} is missing in\n{metrics}");
        }

        assert_eq!(client.call(raw::set("/", "longer")), Err(ErrorCode::QuotaExceeded));
        server.wait_logged("a client has reached a limit: the tree is too large", 1).unwrap();
        // A client that leaks ephemeral nodes leaves room for the cleaner's lock, with Curator's parent.
        let leaked = (0..2_000).take_while(|_| client.call(raw::create("/leak-", "", 3)).is_ok()).count();
        assert!((16..1_000).contains(&leaked), "{leaked}");
        let (mut cleaner, _) = Raw::connect(server.address);
        let (path, acl) = ("/locks".to_owned(), vec![Acl::open()]);
        cleaner.call(Request::CreateContainer { path, data: None, acl, flags: 4 }).unwrap();
        assert_eq!(cleaner.call(raw::create("/locks", "", 0)), Err(ErrorCode::NodeExists));
        // Each release returns the room.
        for _ in 0..1_000 {
            cleaner.call(raw::create("/locks/lock", "10.0.0.1", 1)).unwrap();
            cleaner.call(raw::delete("/locks/lock")).unwrap();
        }
        for refused in [raw::create("/locks/large", &"x".repeat(4_000), 1), raw::create("/small", "", 0)] {
            assert_eq!(cleaner.call(refused), Err(ErrorCode::QuotaExceeded));
        }
        cleaner.call(raw::children("/")).unwrap();
        for number in 0..nodes / 10 {
            cleaner.call(raw::delete(&format!("/{number}"))).unwrap();
        }
        wait_for("room for a node", LIMIT, || Ok(cleaner.call(raw::create("/again", "", 0)).ok())).unwrap();
    }
}
