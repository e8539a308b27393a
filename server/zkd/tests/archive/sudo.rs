//! Commands that root runs for a server with a service user and a `dataLogDir`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use tempfile::TempDir;
use zke_kit::build::zkd_or;
use zke_kit::server::Server;
use zke_test_client::raw::{self, Raw};

use crate::archive::import::zookeeper;
use crate::archive::program::{text, turn};

const AS_USER: &str = "setpriv --reuid=4711 --regid=4711 --clear-groups --pdeathsig=KILL";

/// A folder of root. `old` has ZooKeeper's data, and `home` belongs to the service user.
struct Machine {
    server: Server,
    dir: TempDir,
}

impl Machine {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        let path = |name| dir.path().join(name);
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        fs::copy(zkd_or(env!("CARGO_BIN_EXE_zkd")), path("zkd")).unwrap();
        fs::create_dir(path("home")).unwrap();
        zookeeper(&path("old"));
        let command = AS_USER.split(' ').chain([text(&path("zkd")), "--config"]).map(str::to_owned).collect();
        let server =
            Server::alone(command, &path("home/data"), &format!("dataLogDir={}", text(&path("log"))))
                .unwrap();
        let machine = Self { server, dir };
        machine.expect("chown 4711:4711 home", "");
        machine
    }

    /// Runs a script as root. `$CONFIG` is the option for the server, and `$AS_USER` runs a command as its user.
    #[track_caller]
    fn expect(&self, script: &str, part: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("exec 2>&1; PATH=$PWD:$PATH\n{script}")]).current_dir(&self.dir);
        shell.env("AS_USER", AS_USER).env("CONFIG", format!("--config={}", text(&self.server.config())));
        let output = shell.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && printed.contains(part), "$ {script}\n{printed}");
    }

    /// Starts the server, checks its data, runs the script, and stops it.
    #[track_caller]
    fn serve(&mut self, script: &str) {
        self.server.start().unwrap();
        Raw::connect(self.server.address).0.call(raw::get("/kept")).unwrap();
        self.expect(script, "");
        self.server.shut_down().unwrap();
        self.expect("! find home/*/ log -mindepth 1 ! -user 4711 | grep .", "");
    }
}

#[test]
#[ignore = "needs root: cargo xtask test --only disks"]
fn each_command_leaves_files_that_the_server_can_use() {
    let (_turn, mut machine) = (turn(), Machine::new());
    machine.expect(
        "echo dataDir=old >old.cfg; echo 1 >old/myid; zkd verify --config old.cfg",
        "can be imported",
    );
    machine.expect("zkd tail --config old.cfg --after 0x500000010", "\"server\":1");
    machine.expect("zkd import --from old $CONFIG", "");
    machine.serve("zkd backup $CONFIG --name a --to home/backups");
    machine.expect("zkd export $CONFIG --to home/back; zkd inspect $CONFIG", "no damage found");
    machine.expect("zkd export $CONFIG --to back", "chown -R USER: back");
    for command in ["recover --data-dir", "export --to other --data-dir", "inspect"] {
        machine.expect(&format!("! zkd {command} home/data"), "has a dataLogDir");
    }
    for server in ["$CONFIG", "--data-dir home/data --log-dir log"] {
        machine.expect(&format!("rm -r home/data log; zkd restore home/backups/*/a.zks {server}"), "");
        machine.serve("");
        machine.expect(&format!("rm log/lock; zkd recover {server} --accept-data-loss"), "");
        machine.serve("");
    }
    machine.expect(
        "rm -r home/data log/*; zkd restore home/backups/*/a.zks --data-dir home/data",
        "move the files home/data/log-*",
    );
    machine.expect("mv home/data/log-* log", "");
    machine.serve("");
    machine.expect("chown root home/data; chmod 770 home/data; zkd recover $CONFIG --accept-data-loss", "");
    machine.serve("");
    machine.expect(
        "echo {} >users; chmod 600 users; zkd check $CONFIG -Dzke.usersFile=users",
        "WARNING: as user 4711",
    );
    machine.expect("zkd check $CONFIG", "can start with this file\n");
    for change in ["chown root log; chmod 700 log", "chmod 755 log"] {
        machine.expect(&format!("{change}; zkd check $CONFIG"), "who owns the dataDir: cannot write to");
    }
    machine.expect("rm -r log; zkd check $CONFIG", "log-* is missing");
}

#[test]
#[ignore = "needs root: cargo xtask test --only disks"]
fn root_follows_only_its_own_links() {
    let (_turn, machine) = (turn(), Machine::new());
    machine.expect("zkd import --from old $CONFIG; mkdir private; ln -s home/link chain", "");
    for (link, target, command) in [
        ("link", "../private", "import --from old --data-dir home/link"),
        ("link", "../private", "import --from old --data-dir home/new --log-dir chain/below"),
        ("link", "../private", "export $CONFIG --to home/link/"),
        ("link", "../old", "verify --from home/link"),
        ("link", "data", "recover --data-dir home/link --log-dir log"),
        ("link", "data", "inspect chain --log log"),
        ("data/admin.sock", "../../private/socket", "backup $CONFIG --name a --to home"),
        ("data/myid", "../../private/file", "status $CONFIG"),
        (
            "data/myid",
            "../../private/file",
            "check $CONFIG -DstandaloneEnabled=false -Dserver.1=127.0.0.1:1:2",
        ),
        ("data/lock", "../../private/file", "recover $CONFIG"),
        ("data/lock", "../../private/file", "inspect $CONFIG"),
    ] {
        machine.expect(&format!("$AS_USER ln -sfn {target} home/{link}; ! zkd {command}"), "symbolic link");
    }
    machine
        .expect("rm home/data/lock; chown -h root home/link; zkd inspect chain --log log", "no damage found");
    machine.expect(
        "$AS_USER ln -s ../../private/file home/data/identity.tmp; zkd recover $CONFIG --accept-data-loss",
        "",
    );
    machine.expect("test -O private; rmdir private", "");
}
