//! Checks that the imports within a crate point one way. Tests and comments may name any module.
//!
//! A module may import only those of earlier layers. Modules of the same layer cannot import each other.

mod imports;
mod rules;
mod tokens;

use std::path::Path;

use self::imports::Imports;
use self::rules::Rules;

/// The rules, each with the file of the module whose children it orders.
#[rustfmt::skip]
const RULES: [(&str, Rules); 8] = [
    ("server/tree/src/lib.rs", Rules {
        layers: &["codec collections fault", "digest entries", "acl", "tree", "state", "migration snapshot watch"],
        exceptions: &[],
    }),
    ("server/consensus/src/lib.rs", Rules {
        layers: &[
            "pace timeouts", "disk_health options proposals", "runtime", "leader_changes lease types", "fault", "replica", "transport", "member space",
            "admin_error history snapshots", "raft", "core", "elections log_queue membership", "leadership recognition", "link log_size", "handle",
        ],
        exceptions: &[],
    }),
    ("server/front/src/lib.rs", Rules {
        layers: &[
            "admission auth faults requests verdict", "relay telemetry", "endings", "connection", "hub",
            "admission_queue", "clients", "login session_details socket",
        ],
        exceptions: &[],
    }),
    ("server/daemon/src/lib.rs", Rules {
        layers: &[
            "files", "config", "process sockets tls", "access membership", "zookeeper", "volume", "chart", "daemon",
            "follow", "monitoring", "admin ports", "start",
        ],
        exceptions: &[],
    }),
    ("server/zkd/src/main.rs", Rules { layers: &["commands", "dev", "command_line"], exceptions: &[] }),
    ("cli/src/lib.rs", Rules {
        layers: &["common_args exit output", "reach", "backups", "observe znodes", "operate", "args"],
        exceptions: &[],
    }),
    ("operator/controller/src/main.rs", Rules {
        layers: &[
            "error text", "kubernetes", "runtime model", "admin certificates", "access", "pod", "job",
            "ensemble backup schedule recovery restore user pravega namespace test_pod", "args", "run",
        ],
        exceptions: &[],
    }),
    ("operator/controller/src/ensemble.rs", Rules {
        layers: &[
            "claims", "initial_data", "observe", "earlier_releases", "plan", "build", "act", "status", "reconcile",
        ],
        exceptions: &[],
    }),
];

#[test]
fn modules_import_only_earlier_layers() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut faults = Vec::new();
    for (file, rules) in RULES {
        let found = rules.check(&Imports::read(&repository.join(file)));
        faults.extend(found.iter().map(|fault| format!("{file}: {fault}")));
    }
    assert!(faults.is_empty(), "move shared code to an earlier layer, or correct RULES: {faults:#?}");
}
