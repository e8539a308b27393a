//! The life of the Debian package on three hosts, with the commands of the manual: as an administrator with sudo, for
//! servers with a service user and a `dataLogDir`.

mod machines;

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow, ensure};
use zke_kit::build;
use zke_kit::checkout::Checkout;
use zke_kit::document::{blocks, commands, section};
use zke_kit::program::Program;
use zke_test_client::raw::{Raw, same_session};
use zke_torture::checked_load::CheckedLoad;

use self::machines::{Host, with_hosts};

const ZKE: &str = "sudo zke --config /etc/zkd/zoo.cfg";
const STATUS: &str = "sudo zkd status --config /etc/zkd/zoo.cfg";
const METRICS: &str = "curl -s localhost:8181/metrics";
/// The versions of two packages with the same programs.
const OLD: &str = "1.0.0";
const NEW: &str = "1.0.1";

#[test]
#[ignore = "needs root, and downloads Debian: cargo xtask test --only hosts"]
fn the_package_replaces_zookeeper_and_is_operated_as_the_manual_says() -> Result<()> {
    with_hosts(|hosts| {
        start_zookeeper(hosts).context("start ZooKeeper")?;
        install(hosts).context("install")?;
        let addresses: Vec<_> = hosts.iter().map(|host| host.clients).collect();
        let load = CheckedLoad::start(addresses.clone(), 1)?;
        take_over(hosts, &load).context("take over")?;
        hosts[1].reboot()?;
        wait_serving(hosts)?;
        hosts[1].expect("! systemctl is-active zookeeper", "inactive")?;
        load.wait_for_writes(20)?;
        println!("checked {} operations", load.finish(&addresses)?);

        hosts[0].run(&format!("{ZKE} create /kept backed-up"))?;
        back_up(&hosts[0]).context("back up")?;
        upgrade(hosts).context("upgrade")?;
        hosts[0].run(&format!("{ZKE} set /kept latest"))?;
        replace_disk(&hosts[2]).context("replace a disk")?;
        recover(hosts).context("recover")?;
        restore(hosts).context("restore")?;
        archive_log(&hosts[1]).context("archive the log")?;
        remove_and_use_archive(&hosts[2]).context("remove")?;
        export_and_import(hosts).context("export and import")
    })
}

fn page(name: &str) -> Result<String> {
    Ok(fs::read_to_string(Checkout::find()?.path(&format!("docs/tasks/{name}.md")))?)
}

/// Returns the commands below a heading.
fn steps<const N: usize>(name: &str, heading: &str) -> Result<[String; N]> {
    let found = commands(section(&page(name)?, heading).with_context(|| format!("{name} lacks {heading}"))?);
    found.try_into().map_err(|found| anyhow!("{name} has other commands: {found:?}"))
}

fn on_each(hosts: &[Host], script: &str) -> Result<()> {
    hosts.iter().try_for_each(|host| host.run(script).map(drop))
}

fn wait_serving(hosts: &[Host]) -> Result<()> {
    hosts.iter().try_for_each(|host| host.eventually(STATUS, "Mode: "))
}

/// Checks the data on each host, and that no command has left a file to root.
fn expect_data(hosts: &[Host], data: &str) -> Result<()> {
    wait_serving(hosts)?;
    hosts.iter().try_for_each(|host| host.eventually(&format!("{ZKE} get /kept"), data))?;
    on_each(hosts, "! sudo find /var/lib/zkd /var/lib/zkd-log /var/backups/zkd ! -user zkd | grep .")
}

/// Makes a package the only one in the home directory.
fn deliver(host: &Host, format: &str, version: &str) -> Result<()> {
    let programs = tempfile::tempdir()?;
    let zke = Path::new(env!("CARGO_BIN_EXE_zke"));
    std::os::unix::fs::symlink(zke, programs.path().join("zke"))?;
    std::os::unix::fs::symlink(build::zkd_or(zke.with_file_name("zkd")), programs.path().join("zkd"))?;
    host.run("rm -f zkensemble*")?;
    Program::new(Checkout::find()?.path("packaging/pack.sh"))
        .args([format, version, zke_e2e::image::architecture()?])
        .args([programs.path(), &host.root.join("home/admin")])
        .env("DPKG_DEB_COMPRESSOR_TYPE", "none")
        .run()
}

fn start_zookeeper(hosts: &[Host]) -> Result<()> {
    on_each(
        hosts,
        "echo $N | sudo tee /etc/zookeeper/conf/myid
        for n in 1 2 3; do echo server.$n=zk$n:2888:3888; done | sudo tee -a /etc/zookeeper/conf/zoo.cfg
        printf '%s\\n' dataDir=/var/lib/zookeeper maxSessionTimeout=120000 | sudo tee -a /etc/zookeeper/conf/zoo.cfg
        sudo systemctl enable zookeeper; sudo systemctl start zookeeper",
    )?;
    hosts.iter().try_for_each(|host| host.eventually("echo srvr | curl -s telnet://localhost:2181", "Mode: "))
}

fn install(hosts: &[Host]) -> Result<()> {
    let ([install, configure], [start, _]) = (steps("systemd", "## Install")?, steps("systemd", "## Start")?);
    let follow = &blocks(&page("take-over")?, "properties")[0];
    for host in hosts {
        deliver(host, "deb", OLD)?;
        host.run(&install)?;
        host.expect("! systemctl is-active zkd zkd-backup.timer", "inactive\ninactive")?;
        host.expect("! systemctl is-enabled zkd zkd-backup.timer", "disabled\ndisabled")?;
        host.run(&configure)?;
        host.run(&format!("echo '{follow}\nmaxSessionTimeout=120000' | sudo tee -a /etc/zkd/zoo.cfg"))?;
        // The first server has no quorum.
        host.run(&start)?;
    }
    ensure!(hosts[0].run("sudo systemd-analyze verify /usr/lib/systemd/system/zkd*")?.is_empty());
    hosts[0]
        .run("systemd-analyze security --threshold=20 zkd zkd-backup zkd-archive-log >report; grep Overall report")
        .map(drop)
}

fn take_over(hosts: &[Host], load: &CheckedLoad) -> Result<()> {
    let [status, compare, variables, rehearsal, last] = &commands(&page("take-over")?)[..] else {
        panic!("the page has other commands")
    };
    let [prelude] = steps("systemd", "## Take over from ZooKeeper")?;
    let variables = variables.replace("ssh $HOST", "ssh $SUDO_USER@$HOST");
    hosts[0].run("eval $(ssh-agent -a $HOME/agent); ssh-add")?;
    let typed =
        |command: &str| format!("export SSH_AUTH_SOCK=$HOME/agent\n{prelude}\n{variables}\n{command}");
    hosts[0].eventually(&typed(status), "Following, lag")?;
    hosts[0].expect(&typed(compare), "equal after each of")?;
    hosts[0].expect(&typed(rehearsal), "nothing was stopped")?;
    // The random clients let some sessions expire on purpose. These ones must survive.
    let open = |host: &Host| Raw::dial(host.clients).ask_session(&zke_client::new_session(120_000));
    let sessions: Vec<_> = hosts.iter().map(open).collect();
    load.wait_for_writes(20)?;
    hosts[0].expect(&typed(last), "zkd has taken over at")?;
    wait_serving(hosts)?;
    for (host, session) in hosts.iter().zip(&sessions) {
        host.expect(STATUS, "zkd")?;
        ensure!(Raw::dial(host.clients).ask_session(&same_session(session)).session_id == session.session_id);
    }
    on_each(hosts, "sudo sed -i /^zke.follow=/d /etc/zkd/zoo.cfg")?;
    load.wait_for_writes(20)
}

fn back_up(host: &Host) -> Result<()> {
    let [enable, now] = steps("systemd", "## Back up")?;
    let time = format!("{METRICS} | sed -n 's/^zkd_last_backup_timestamp_seconds //p'");
    ensure!(host.run(&time)? == "0\n");
    // The timer must be able to use the folder that root creates here.
    host.run("sudo zkd backup --config /etc/zkd/zoo.cfg --name by-hand --to /var/backups/zkd")?;
    let first = host.run(&time)?;
    host.run(&now)?;
    host.run(
        "sudo sed -i 's/^KEEP_LAST=.*/KEEP_LAST=2/; s/^KEEP_WITHIN=.*/KEEP_WITHIN=1s/' /etc/zkd/backup.env
        printf '[Timer]\\nOnCalendar=*:*:0/5\\nRandomizedDelaySec=0\\nAccuracySec=1\\n' | sudo systemctl edit --stdin zkd-backup.timer",
    )?;
    host.expect("sudo find /var/backups/zkd", "by-hand.zks")?;
    host.run(&enable)?;
    host.eventually("! sudo find /var/backups/zkd | grep by-hand", "")?;
    host.run("sudo systemctl disable --now zkd-backup.timer")?;
    host.eventually("! systemctl is-active zkd-backup", "inactive")?;
    ensure!(host.run("sudo find /var/backups/zkd -name '*.zks'")?.lines().count() == 2);
    ensure!(host.run(&time)? > first);
    Ok(())
}

fn upgrade(hosts: &[Host]) -> Result<()> {
    let ([install, _], [change, hold, finish]) =
        (steps("systemd", "## Install")?, steps("systemd", "## Upgrade")?);
    let process = || hosts[0].run("systemctl show --property=MainPID zkd");
    let before = process()?;
    deliver(&hosts[0], "deb", NEW)?;
    hosts[0].run(&format!("sudo systemctl kill --signal=HUP zkd\n{install}"))?;
    ensure!(process()? == before, "SIGHUP or the new package has ended the server");
    on_each(hosts, &hold)?;
    for version in [NEW, OLD] {
        for host in hosts {
            deliver(host, "deb", version)?;
            host.run(&change)?;
            host.expect("dpkg-query --show zkensemble", version)?;
        }
    }
    on_each(hosts, &finish)?;
    expect_data(hosts, "backed-up")
}

fn empty(host: &Host) -> Result<()> {
    let [empty] = steps("replace-disk-zoo-cfg", "## Empty the directories")?;
    host.run(&empty).map(drop)
}

fn replace_disk(host: &Host) -> Result<()> {
    let [start] = steps("replace-disk-zoo-cfg", "## Start the server")?;
    empty(host)?;
    host.run(&start)?;
    expect_data(std::slice::from_ref(host), "latest")
}

fn recover(hosts: &mut [Host]) -> Result<()> {
    let [look, recover] = steps("back-up-machines", "## Recover from quorum loss")?;
    on_each(&hosts[1..], "sudo systemctl disable zkd")?;
    hosts[1..].iter_mut().for_each(Host::switch_off);
    hosts[0].eventually(&format!("! {STATUS}"), "does not accept writes")?;
    hosts[0].expect(&look, "Nothing was changed")?;
    hosts[0].expect(&format!("{ZKE} recover --dry-run"), "nodes up to zxid")?;
    hosts[0].run(&recover)?;
    hosts[1..].iter_mut().try_for_each(Host::boot)?;
    hosts[1..].iter().try_for_each(empty)?;
    on_each(&hosts[1..], "sudo systemctl enable --now zkd")?;
    expect_data(hosts, "latest")
}

fn restore(hosts: &[Host]) -> Result<()> {
    let file = "FILE=$(sudo find /var/backups/zkd -name '*.zks' | head -1)";
    let typed = |heading: &str| -> Result<String> {
        let page = page("back-up-machines")?;
        let found = blocks(section(&page, heading).context("find the section")?, "bash");
        ensure!(!found.is_empty(), "{heading} has no command");
        Ok(format!("{file}\n{}", found.join("\n")))
    };
    hosts.iter().try_for_each(empty)?;
    // A terminal continues after a failed command. That must not start an empty server.
    let mistyped = typed("## Restore the whole tree")?.replace(file, "set +e; FILE=missing.zks");
    hosts[0].expect(&format!("{mistyped}\n! systemctl is-active zkd"), "inactive")?;
    hosts[0].run(&typed("## Restore the whole tree")?)?;
    on_each(&hosts[1..], "sudo systemctl start zkd")?;
    expect_data(hosts, "backed-up")?;
    hosts[0].run(&format!("{ZKE} rm /kept"))?;
    hosts[0].run(&typed("## Restore one subtree")?.replace("/shop", "/kept"))?;
    hosts[0].run(&typed("## Make a backup")?)?;
    expect_data(hosts, "backed-up")
}

fn archive_log(host: &Host) -> Result<()> {
    const PUBLIC_KEY: &str = "age1yu3h2v066p027pny5hxjxk8fg2k0v20d3etl5xr0qtq2e0zducds9l5u6z";
    let [enable, periods] = steps("systemd", "## Archive the log")?;
    host.run(&format!("PUBLIC_KEY={PUBLIC_KEY}\n{enable}"))?;
    host.eventually(&periods, "RESTORABLE FROM")?;
    host.run("sudo systemctl disable --now zkd-archive-log")?;
    host.eventually("sudo journalctl -u zkd-archive-log", "the log is archived up to")
}

fn remove_and_use_archive(host: &Host) -> Result<()> {
    let [remove] = steps("systemd", "## Remove")?;
    host.run(&format!(
        "sudo systemctl start zkd-backup; cp /etc/zkd/zoo.cfg .\n{remove}\nsudo dpkg --purge zkensemble"
    ))?;
    host.expect("! systemctl is-active zkd", "inactive")?;
    host.run("sudo -u zkd sh -c 'ls /var/lib/zkd/identity /var/lib/zkd-log/log-* /var/backups/zkd/*/*.zks'")?;
    deliver(host, "tar", NEW)?;
    host.run(
        "sudo install -D -m 644 -t /etc/zkd zoo.cfg; tar -xmf zkensemble-*.tar.gz
        sudo zkensemble-*/install.sh; sudo systemctl start zkd",
    )?;
    expect_data(std::slice::from_ref(host), "backed-up")
}

/// Moves the data to a standalone ZooKeeper, and from there into all servers again.
fn export_and_import(hosts: &[Host]) -> Result<()> {
    let [export] = steps("migrate", "## 3. The way back")?;
    let [import] = steps("migrate", "## 2. Move: 10 minutes")?;
    on_each(hosts, "sudo systemctl stop zkd")?;
    hosts[0].run(&format!("{} --accept-missing-writes", export.trim_end()))?;
    hosts[0].run(
        "sudo rm -r /var/lib/zookeeper; sudo mv /var/lib/zookeeper-back /var/lib/zookeeper
        sudo sed -i /^server/d /etc/zookeeper/conf/zoo.cfg; sudo systemctl start zookeeper",
    )?;
    hosts[0].eventually("zke --hosts zk1 get /kept", "backed-up")?;
    hosts[0].run("zke --hosts zk1 set /kept imported; sudo systemctl stop zookeeper")?;
    hosts.iter().try_for_each(empty)?;
    hosts[0].run(&import)?;
    on_each(hosts, "sudo systemctl start zkd")?;
    expect_data(hosts, "imported")
}
