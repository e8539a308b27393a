//! Compares the fields of `-o json` with those of each release.

use anyhow::{Result, ensure};
use serde_json::Value;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::progress::Progress;
use zke_kit::server::{self, SERVE_LIMIT, Server};
use zke_kit::wait::wait_for;
use zke_releases::Interface;
use zke_test_client::raw::{self, Raw};

use crate::zke::shell::Shell;

const COMMANDS: [&str; 22] = [
    "set /app/text hello",
    "set /app/binary --file binary",
    "get /app/text",
    "get /app/binary",
    "stat /app/owned",
    "ls /app",
    "ls --long /app",
    "tree /app",
    "du /app",
    "export /app",
    "import nodes.yaml",
    "cp /app/text /copy",
    "rm /copy",
    "create /app/created data",
    "acl set /app/created world:anyone:ra",
    "acl get /app/created",
    "quota set /app --count 100 --bytes 10000 --hard-count 200 --hard-bytes 20000",
    "quota list",
    "quota delete /app",
    "report --file report.tgz",
    "console --no-browser --port 9",
    "balance",
];

#[test]
fn released_json_fields_keep_their_types() -> Result<()> {
    let zkd = server::zkd(zke_kit::build::zkd(&Checkout::find()?, &Progress::default())?);
    let mut servers = Ensemble::start(&zkd, "minSessionTimeout=30000")?;
    let dirs: Vec<_> = servers.iter().map(|one| format!("--data-dir {}", one.data().display())).collect();
    let shell = Shell::new("", &format!("--hosts {} {}", servers.hosts(), dirs.join(" ")))?;
    let mut output = Output { shell: &shell, fields: Interface::new("zke-json") };
    output.add_when("status", |status| status["health"] == "Healthy")?;

    let (mut client, _) = Raw::connect(servers[0].address);
    ensure!(client.call(raw::create("/app", "", 0)).is_ok());
    ensure!(client.call(raw::create("/app/owned", "", 1)).is_ok());
    shell.expect(r"printf '\377' >binary", &[])?;
    shell.write("nodes.yaml", "root: /new\nnodes: [{path: /new}]")?;
    for command in COMMANDS {
        output.add(command)?;
        ensure!(client.call(raw::exists("/app")).is_ok());
    }
    // A member lists an ended session only after its next periodic check.
    output.add_when("sessions --all", |sessions| !sessions["ended"][0].is_null())?;
    output.add_live_commands(&mut client)?;

    let archive = output.add("backup --to backups")?["file"].take();
    output.fields.add_json("restore", &shell.json(&format!("command zke restore {archive} --data-dir new"))?);
    output.add("backups backups")?;
    output.add("set /app/text changed")?;
    output.add(&format!("diff /app --backup {archive}"))?;
    let subtree = format!("zke restore {archive} --path /app --overwrite");
    output.fields.add_json("restore --path", &shell.json(&subtree)?);
    output.add_when("move-leader", |_| true)?;
    let restart = format!("command zke restart --hosts {} {}", servers.hosts(), dirs[0]);
    output.fields.add_json("restart", &wait_for(&restart, SERVE_LIMIT, || shell.json(&restart).map(Some))?);
    servers.servers.iter_mut().try_for_each(Server::kill)?;
    output.add("recover --dry-run")?;
    output.fields.expect_compatible()
}

/// Checks the results that exist only in Kubernetes. The ensemble `zk` must have lost its majority.
pub fn expect_fields_in_kubernetes(shell: &Shell) -> Result<()> {
    let mut output = Output { shell, fields: Interface::new("zke-json-kubernetes") };
    output.add("recover zk --dry-run")?;
    // All commands that wait for the operator share this result.
    output.add("resume zk --no-wait")?;
    output.fields.expect_compatible()
}

/// The fields that commands have printed, by the name of the command.
struct Output<'a> {
    shell: &'a Shell,
    fields: Interface,
}

impl Output<'_> {
    fn add(&mut self, command: &str) -> Result<Value> {
        let result = self.shell.json(&format!("zke {command}"))?;
        self.fields.add_json(command.split(' ').next().unwrap_or(command), &result);
        Ok(result)
    }

    /// Repeats a command until it succeeds with a complete result.
    fn add_when(&mut self, command: &str, is_complete: impl Fn(&Value) -> bool) -> Result<()> {
        wait_for(command, SERVE_LIMIT, || Ok(is_complete(&self.add(command)?).then_some(())))
    }

    /// Adds `top` and `watch`, which need a busy client.
    fn add_live_commands(&mut self, client: &mut Raw) -> Result<()> {
        std::thread::scope(|scope| {
            let commands = scope.spawn(|| {
                self.add("watch /app --count 1")?;
                self.add_when("top", |top| {
                    let has_latencies = |member: &Value| {
                        ["reads", "writes"].iter().all(|kind| !member[kind]["latencyMs"].is_null())
                    };
                    let has_rows = ["paths", "clients"].iter().all(|list| !top[list][0].is_null());
                    has_rows && top["members"].as_array().into_iter().flatten().any(has_latencies)
                })
            });
            while !commands.is_finished() {
                ensure!(client.call(raw::set("/app", "")).is_ok() && client.call(raw::get("/app")).is_ok());
            }
            commands.join().expect("it does not panic")
        })
    }
}
