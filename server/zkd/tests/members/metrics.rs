//! Generates the table of zkd's metrics in docs/reference/monitoring.md from the `/metrics` of a real process.

use std::fs;

use zke_kit::ports::free_ports;
use zke_test_client::raw::{self, Raw};
use zke_wire::ErrorCode;

use crate::ensemble::Members;
use crate::fetch::get;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/monitoring.md");
const HEADER: &str = "| metric of zkd | type | labels | meaning |\n| --- | --- | --- | --- |\n";
/// A leader with all limits, which has the most metrics.
const SETTINGS: &str = "standaloneEnabled=false\nmemoryLimitInKb=1048576\nmaxClientCnxns=60\nenforceQuota=true\n\
                        admin.enableServer=true\nadmin.serverAddress=127.0.0.1";

/// Returns every metric, except those of a move from ZooKeeper.
fn all_metrics() -> String {
    let port = free_ports(1).unwrap()[0];
    let mut members = Members::configure(1, &format!("{SETTINGS}\nadmin.serverPort={port}\n"));
    members[0].edit(|text| format!("{text}\n{}", members.lines[0])).unwrap();
    members.start_all().unwrap();
    // The metrics for a top node exist only after a write, a read and a refusal.
    let (mut client, _) = Raw::connect(members.client(0));
    for (path, data) in [
        ("/app", ""),
        ("/zookeeper/quota/app", ""),
        ("/zookeeper/quota/app/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1"),
        ("/zookeeper/quota/app/zookeeper_stats", ""),
    ] {
        client.call(raw::create(path, data, 0)).unwrap();
    }
    assert_eq!(client.call(raw::create("/app/a", "", 0)), Err(ErrorCode::QuotaExceeded));
    client.call(raw::get("/app")).unwrap();
    get(([127, 0, 0, 1], port).into(), "/metrics").1
}

fn row(family: &str) -> String {
    let [help, kind, sample] = family.lines().take(3).collect::<Vec<_>>()[..] else { panic!("{family}") };
    let ((name, help), (_, kind)) = (help.split_once(' ').unwrap(), kind.rsplit_once(' ').unwrap());
    let labels = sample.split(['{', ',']).filter_map(|label| Some(label.split_once('=')?.0));
    let labels = labels.filter(|label| !["le", "quantile"].contains(label));
    let labels: Vec<_> = labels.map(|label| format!(" `{label}`")).collect();
    format!("| `{name}` | {kind} |{} | {help} |\n", labels.concat())
}

#[test]
fn docs_have_the_metrics() {
    let text = all_metrics();
    // Only Linux has the metrics of the process.
    let families = text.split("# HELP ").skip(1).filter(|family| !family.starts_with("process_"));
    let mut rows: Vec<_> = families.map(row).collect();
    rows.sort_by_key(|row| row.replace('`', " "));
    let old = fs::read_to_string(PAGE).unwrap();
    let (before, rest) = old.split_once(HEADER).expect("the page has this table");
    let after: String = rest.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
    let new = format!("{before}{HEADER}{}{after}", rows.concat());
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(PAGE, new).unwrap();
    } else {
        assert!(
            old == new,
            "monitoring.md is outdated: run `UPDATE_DOCS=1 cargo test --workspace docs_have`"
        );
    }
}
