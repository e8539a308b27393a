//! The load generator against the minimal server, as `cargo xtask bench --minimal` runs them.

use serde_json::Value;
use zke_kit::ensemble::Ensemble;
use zke_kit::program::Program;
use zke_kit::server;

#[test]
fn the_minimal_server_answers_each_workload_correctly() {
    let command = server::zkd(env!("CARGO_BIN_EXE_zke-minimal"));
    let mut servers = Ensemble::configure(&command, 1, "", &std::env::temp_dir()).unwrap();
    servers.start_all().unwrap();
    for op in ["mixed", "watch", "create"] {
        let load = Program::new(env!("CARGO_BIN_EXE_zke-load"))
            .args(["--server", &servers[0].address.to_string(), "--op", op])
            .args(["--keys", "50", "--warm-up-ms", "0", "--measure-ms", "200"]);
        let outcome: Value = serde_json::from_str(&load.output().unwrap()).unwrap();
        for count in ["errors", "wrong_bodies", "order_faults"] {
            assert_eq!(outcome[count], 0, "{op}: {outcome}");
        }
    }
}
