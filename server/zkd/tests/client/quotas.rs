//! Quotas as clients see them: errors and counts.

use std::sync::Arc;

use zkd::monitoring::http;
use zke_test_client::raw::{self, Raw};
use zke_wire::{ErrorCode, Request};

use crate::client::server::Server;
use crate::fetch::get;

fn set_quota(client: &mut Raw, limits: &str) {
    client.call(raw::create("/q", "", 0)).unwrap();
    client.call(raw::create("/zookeeper/quota/q", "", 0)).unwrap();
    client.call(raw::create("/zookeeper/quota/q/zookeeper_limits", limits, 0)).unwrap();
    client.call(raw::create("/zookeeper/quota/q/zookeeper_stats", "", 0)).unwrap();
}

fn metric(server: &Server, line: &str) -> bool {
    let address = server.serve_http(http::metrics(Arc::clone(&server.daemon)));
    get(address, "/metrics").1.lines().any(|found| found == line)
}

#[test]
fn a_hard_quota_is_enforced_if_the_configuration_says_so() {
    let server = Server::start_with(&[("zookeeper.enforceQuota", "true")]);
    let (mut client, _) = Raw::connect(server.address);
    set_quota(&mut client, "count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=2");
    client.call(raw::create("/q/a", "1234", 0)).unwrap();
    assert_eq!(client.call(raw::create("/q/b", "", 0)), Err(ErrorCode::QuotaExceeded));
    assert_eq!(client.call(raw::set("/q/a", "12345")), Err(ErrorCode::QuotaExceeded));
    let (usage, stat) = raw::data_of(client.call(raw::get("/zookeeper/quota/q/zookeeper_stats")));
    assert_eq!((usage.as_str(), stat.version), ("count=2,bytes=4", 0));
    assert!(metric(&server, "zkd_quota_refused 2"));
}

#[test]
fn by_default_an_exceeded_hard_quota_is_reported_but_not_enforced() {
    let server = Server::start();
    let (mut client, _) = Raw::connect(server.address);
    set_quota(&mut client, "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1");
    client.call(raw::create("/q/a", "", 0)).unwrap();
    assert!(metric(&server, "zkd_quota_refused 0") && metric(&server, "zkd_quota_exceeded 1"));
}

/// Regression test for ZooKeeper's CVE-2026-100300.
#[test]
fn misplaced_and_malformed_quota_nodes_do_not_end_the_server() {
    let mut members = crate::ensemble::Members::configure(1, "enforceQuota=true");
    members.start_all().unwrap();
    let (mut client, _) = Raw::connect(members[0].address);
    set_quota(&mut client, "count=5");
    client.call(raw::create("/zookeeper/other", "", 0)).unwrap();
    for parent in ["/zookeeper/quota", "/zookeeper/other", "/zookeeper", "/zookeeper/quota/q"] {
        for name in ["zookeeper_limits", "zookeeper_stats"] {
            let path = format!("{parent}/{name}");
            let _ = client.call(raw::delete(&path));
            client.call(raw::create(&path, "x", 0)).unwrap();
            for data in [Some("count="), Some("count=many,bytes=1"), Some("=,=;"), None] {
                let data = data.map(Into::into);
                client.call(Request::SetData { path: path.clone(), data, version: -1 }).unwrap();
                client.call(raw::create("/q/child", "data", 0)).unwrap();
                client.call(raw::delete("/q/child")).unwrap();
            }
        }
    }
    client.call(raw::delete("/zookeeper/other/zookeeper_limits")).unwrap();
    members[0].kill().unwrap();
    members.start_all().unwrap();
    assert_eq!(Raw::connect(members[0].address).0.call(raw::create("/q/a", "", 0)), raw::created("/q/a"));
}
