//! Tests `zke` with servers that are configured by a `zoo.cfg`.

use std::net::TcpListener;
use std::{env, thread};

use anyhow::{Result, ensure};
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::ports::free_ports;
use zke_kit::progress::Progress;
use zke_kit::server::{self, Server};
use zke_test_ca::{Certified, for_hosts};
use zke_test_client::raw::{self, Raw};

use crate::zke::clients::{self, Client, reading};
use crate::zke::jobs;
use crate::zke::shell::Shell;

/// The serving lease is a third of `minSessionTimeout`: long enough for a busy machine.
const SETTINGS: &str = "minSessionTimeout=10000\naudit.enable=true";
/// DIGEST-MD5 hashes this password as ISO 8859-1, not as UTF-8.
const JAAS: &str =
    "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob=\"größe\"; };";

pub fn zkd() -> Result<Vec<String>> {
    Ok(server::zkd(zke_kit::build::zkd(&Checkout::find()?, &Progress::default())?))
}

#[test]
fn each_command_works_with_the_servers_of_a_zoo_cfg() -> Result<()> {
    let mut servers = Ensemble::start(&zkd()?, SETTINGS)?;
    let dirs: Vec<_> =
        servers.iter().map(|server| format!("--data-dir {}", server.data().display())).collect();
    let hosts = format!("--hosts {}", servers.hosts());
    let (remote, local) = (Shell::new("", &hosts)?, Shell::new("", &format!("{hosts} {}", dirs[0]))?);
    remote.eventually("zke status", &["is healthy: 3 of 3", "server.2"])?;
    remote.use_znodes()?;
    let expired =
        clients::observe_and_balance(&local, &servers.iter().map(|one| one.address).collect::<Vec<_>>())?;
    remote.write("log", &(servers[0].log() + &servers[1].log()))?;
    clients::report(&remote, "--log log", &expired)?;

    remote.expect("zke move-leader", &["--data-dir", "[exit 2]"])?;
    remote.expect("zke hibernate", &["service manager", "[exit 2]"])?;
    remote.expect("zke console --no-browser --port 9", &["http://127.0.0.1:9/console"])?;
    let next = (servers.leader()? + 1) % 3 + 1;
    // The move is retried, because a busy machine may cause another election.
    let moved = format!("zke move-leader --to server.{next} {} && zke status", dirs.join(" "));
    remote.eventually(&moved, &[&format!("server.{next}  leader")])?;
    let reason = "handed over because an administrator or the operator asked for it";
    remote.expect("zke status -o json || true", &["leaderChanges", reason])?;
    servers[next - 1].wait_logged(reason, 1)?;
    let _watch = remote.start("later", "watch /app")?;
    remote.eventually("cat later", &["watching"])?;
    remote.expect(&format!("zke restart {}", dirs.join(" ")), &["restarted server."])?;
    servers.iter().try_for_each(|server| server.wait_logged("waiting for clients", 2))?;
    ensure!(servers.iter().all(|server| server.log().matches("waiting for clients").count() == 2));
    remote
        .eventually("zke set /app new && cat later", &["Disconnected", "Reconnected", "NodeDataChanged"])?;

    let one = format!("command zke sessions --ended {}", dirs[0]);
    remote.eventually(&one, &["Started recently: server.1 ", "server.2, server.3 are not shown"])?;

    let archive = local.json("zke backup --to backups")?["file"].take();
    local.expect(&format!("command zke restore {archive} --data-dir restored"), &["restored"])?;
    let mut restored =
        Server::alone(zkd()?, &local.folder.path().join("restored"), "4lw.commands.whitelist=ruok")?;
    restored.start()?;
    local.expect("command zke --data-dir restored get /app/a/b", &["world"])?;
    local.expect("command zke --data-dir restored sessions", &["Connected"])?;
    local.expect(&format!("command zke --hosts {} sessions", restored.address), &["add cons", "[exit 4]"])?;
    let end = format!("command zke --hosts {} end-session 0x1", restored.address);
    local.expect(&end, &["only an administrator", "[exit 4]"])?;
    local.expect(&format!("command zke --hosts {} top", restored.address), &["add cons", "add wchp"])?;

    servers[2].kill()?;
    remote.eventually("zke status", &["is degraded: 2 of 3", "[exit 6]"])?;
    local.expect("zke restart", &["was not restarted", "[exit 7]"])?;
    local.expect("zke recover --dry-run", &["No recovery is needed"])?;
    servers[0].kill()?;
    remote.eventually("zke status", &["has no quorum", "[exit 5]"])?;
    local.expect("zke recover --dry-run", &["(term ", "server.2 runs", "--accept-data-loss"]).map(drop)
}

#[test]
fn a_port_without_a_server_is_not_reported_as_an_ended_session() -> Result<()> {
    // Like the forwarded port of a pod in which zkd does not run.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let shell = Shell::new("", &format!("--hosts {}", listener.local_addr()?))?;
    thread::spawn(move || listener.incoming().for_each(drop));
    let output = shell.expect("zke get /app", &["see zke status", "before a server answered", "[exit 5]"])?;
    ensure!(!output.contains("--ended"), "{output}");
    Ok(())
}

#[test]
fn restore_refuses_the_name_of_an_ensemble() -> Result<()> {
    let shell = Shell::new("", "--kubeconfig absent")?;
    shell.expect("zke -e zk restore first --to second", &["does not use -e", "[exit 2]"]).map(drop)
}

#[test]
fn zke_logs_in_with_a_certificate_and_with_sasl() -> Result<()> {
    let port = free_ports(1)?[0];
    let shell = Shell::new("", &format!("--hosts localhost:{port}"))?;
    let identity = Certified::self_signed(for_hosts(&["localhost"]));
    shell.write("ca.pem", &identity.pem())?;
    shell.write("both.pem", &identity.pem_with_key())?;
    let dir = shell.folder.path().display();
    let settings = format!(
        "secureClientPort={port}\nssl.keyStore.location={dir}/both.pem\nssl.trustStore.location={dir}/ca.pem"
    );
    let mut server = Server::alone(with_sasl(zkd()?, &shell)?, &shell.folder.path().join("data"), &settings)?;
    server.start()?;
    shell.expect("zke ls", &["[exit 5]"])?;
    shell.expect("zke ls --cert both.pem", &["TLS failed", "[exit 5]"])?;
    let zke = "zke --ca ca.pem --cert both.pem";
    shell.expect(
        &format!("{zke} status && {zke} set /x 1 --acl auth::r && {zke} stat /x"),
        &["healthy", "x509:CN="],
    )?;
    log_in_with_sasl(&shell, zke)
}

#[test]
#[ignore = "needs Java: cargo xtask test --all"]
fn zke_commands_work_with_apache_zookeeper() -> Result<()> {
    let java = Java::build(&Checkout::find()?.path("e2e/java"), &Progress::default())?;
    let files = Shell::new("", "")?;
    let mut servers = Ensemble::configure(
        &with_sasl(java.command(QUORUM_PEER), &files)?,
        1,
        jobs::SETTINGS,
        &env::temp_dir(),
    )?;
    servers.start_all()?;
    let shell = Shell::new("", &format!("--hosts {}", servers.hosts()))?;
    shell.expect("zke status", &["is healthy", "standalone", " 3.9.6 ", "5 znodes"])?;
    shell.use_znodes()?;
    jobs::run_all(&shell)?;
    log_in_with_sasl(&shell, "zke")?;
    let client = Client::connect(servers[0].address, 40_000);
    let id = client.id();
    reading(&mut [client], &[servers[0].address], || {
        shell.expect("zke sessions", &[&id, "40s", "do not report why"])?;
        shell.eventually("zke top", &[&id, "no paths"])
    })?;
    shell.expect("zke report -f report.tgz && tar tzf report.tgz", &["mntr.txt"]).map(drop)
}

fn with_sasl(mut command: Vec<String>, shell: &Shell) -> Result<Vec<String>> {
    shell.write("jaas.conf", JAAS)?;
    // In FIPS mode, which is its default, ZooKeeper refuses DIGEST-MD5.
    command.insert(1, "-Dzookeeper.fips-mode=false".to_owned());
    command
        .insert(1, format!("-Djava.security.auth.login.config={}/jaas.conf", shell.folder.path().display()));
    command.insert(
        1,
        "-Dzookeeper.authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider".to_owned(),
    );
    Ok(command)
}

fn log_in_with_sasl(shell: &Shell, zke: &str) -> Result<()> {
    shell
        .expect(&format!("{zke} set /bob his --acl sasl:bob:r && {zke} get /bob"), &["NoAuth", "[exit 4]"])?;
    shell.expect(&format!("export ZKE_PASSWORD=größe; {zke} --sasl -u bob get /bob"), &["his"])?;
    shell.expect(&format!("{zke} --sasl -u bob:wrong get /bob"), &["cannot log in", "[exit"]).map(drop)
}

#[test]
fn an_import_does_not_overwrite_an_ephemeral_node() -> Result<()> {
    let mut servers = Ensemble::configure(&zkd()?, 1, "", &env::temp_dir())?;
    servers.start_all()?;
    let (mut owner, _) = Raw::connect(servers[0].address);
    assert_eq!(owner.call(raw::create("/lock", "", 1)), raw::created("/lock"));
    let shell = Shell::new("", &format!("--hosts {}", servers.hosts()))?;
    shell.write("lock.yaml", "root: /lock\nnodes: [{path: /lock, data: new}]")?;
    shell.expect("zke import lock.yaml --overwrite", &["/lock is an ephemeral node", "[exit "]).map(drop)
}

#[test]
fn no_message_advises_an_option_that_was_given() -> Result<()> {
    let shell = Shell::new("", "--data-dir data")?;
    let settings = "4lw.commands.whitelist=ruok\nsessionRequireClientSASLAuth=true";
    let mut server = Server::alone(with_sasl(zkd()?, &shell)?, &shell.folder.path().join("data"), settings)?;
    server.start()?;
    ensure!(!shell.expect("zke report", &["add mntr to 4lw.commands.whitelist"])?.contains("--data-dir"));
    shell.expect("zke ls", &["add --user", "[exit 4]"])?;
    ensure!(!shell.expect("zke ls --user bob:größe", &["--sasl", "[exit 4]"])?.contains("--user"));
    Ok(())
}
