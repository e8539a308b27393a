//! The content of a fixture: znodes of every kind, ACLs, a quota and sessions.

use std::net::SocketAddr;

use anyhow::Result;
use zke_test_client::raw::{self, Raw};
use zke_wire::{Acl, Id, Request, perms};

use crate::answers::{Session, call, log_in};

/// The subtree that is written before the snapshot, and the one that is only in the log.
pub const ROOTS: [&str; 2] = ["/snapshot", "/tail"];
/// The nodes that the server deletes after their only child, `child`, is deleted.
pub const TRANSIENT: [&str; 2] = ["container", "short-ttl"];

const PERSISTENT: i32 = 0;
pub const EPHEMERAL: i32 = 1;
pub const SEQUENTIAL: i32 = 2;
const CONTAINER: i32 = 4;
const TTL: i32 = 5;
const SEQUENTIAL_TTL: i32 = 6;
/// The longest TTL, 34 years, so that a fixture does not expire.
const LONG_TTL_MS: i64 = (1 << 40) - 1;

/// Writes a subtree. Returns a session that owns ephemeral nodes in it, and one that was closed.
pub fn write(server: SocketAddr, root: &str) -> Result<[Session; 2]> {
    let (mut client, open) = log_in(server)?;
    for request in nodes(root) {
        call(&mut client, request)?;
    }
    write_acls(&mut client, root)?;
    let (mut client, closed) = log_in(server)?;
    call(&mut client, raw::create(&format!("{root}/of-closed-session"), "", EPHEMERAL))?;
    call(&mut client, Request::Close)?;
    Ok([open, closed])
}

/// Changes nodes that [`write`] has created.
pub fn change(server: SocketAddr, root: &str) -> Result<()> {
    let (mut client, _) = log_in(server)?;
    call(&mut client, raw::set(&format!("{root}/changed"), "third"))?;
    call(&mut client, raw::delete(&format!("{root}/queue/n-0000000000")))?;
    call(&mut client, Request::Close).map(drop)
}

fn nodes(root: &str) -> Vec<Request> {
    let at = |name: &str| format!("{root}/{name}");
    let create = |name, data, flags| raw::create(&at(name), data, flags);
    let open = || vec![Acl::open()];
    let ttl =
        |name, flags, ttl_ms| Request::CreateTtl { path: at(name), data: None, acl: open(), flags, ttl_ms };
    let quota = |name, data| raw::create(&format!("/zookeeper/quota{root}{name}"), data, PERSISTENT);
    vec![
        raw::create(root, "", PERSISTENT),
        quota("", ""),
        quota("/zookeeper_limits", "count=1000,bytes=-1"),
        quota("/zookeeper_stats", "count=0,bytes=0"),
        raw::create2(&at("no-data"), PERSISTENT),
        create("größe 大", "text", PERSISTENT),
        create("binary", "", PERSISTENT),
        Request::SetData { path: at("binary"), data: Some(vec![0, 10, 13, 128, 255].into()), version: 0 },
        create("changed", "first", PERSISTENT),
        Request::Multi { ops: vec![raw::check(&at("changed"), 0), raw::set(&at("changed"), "second")] },
        // A multi that fails is in the log too.
        Request::Multi { ops: vec![create("refused", "", PERSISTENT), raw::check(&at("changed"), 0)] },
        create("queue", "", PERSISTENT),
        create("queue/n-", "persistent", SEQUENTIAL),
        create("queue/n-", "ephemeral", SEQUENTIAL | EPHEMERAL),
        ttl("queue/n-", SEQUENTIAL_TTL, LONG_TTL_MS),
        // After this deletion, the counter cannot be derived from the children.
        create("queue/n-", "", SEQUENTIAL),
        raw::delete(&at("queue/n-0000000003")),
        create("ephemeral", "owned", EPHEMERAL),
        Request::CreateContainer { path: at("container"), data: None, acl: open(), flags: CONTAINER },
        create("container/child", "", PERSISTENT),
        ttl("long-ttl", TTL, LONG_TTL_MS),
        Request::Multi { ops: vec![ttl("short-ttl", TTL, 1), create("short-ttl/child", "", PERSISTENT)] },
    ]
}

fn write_acls(client: &mut Raw, root: &str) -> Result<()> {
    let owner = Acl { perms: perms::ALL, id: Id::new("auth", "") };
    for (scheme, id) in [("ip", "10.0.0.0/8"), ("sasl", "bob"), ("x509", "CN=shop")] {
        let (path, acl) = (format!("{root}/acl-{scheme}"), vec![owner.clone()]);
        call(
            client,
            Request::Create { path: path.clone(), data: None, acl, flags: PERSISTENT, with_stat: false },
        )?;
        let acl = vec![owner.clone(), Acl { perms: perms::READ, id: Id::new(scheme, id) }];
        call(client, Request::SetAcl { path, acl, version: 0 })?;
    }
    Ok(())
}
