//! Debian hosts with a real systemd, on a network of their own.
//!
//! Their processes, mounts and changed files end with the namespaces of the test. Their cgroups are below one new cgroup,
//! which is removed even if the test is killed.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use zke_kit::checkout::{cache, key, make_once};
use zke_kit::packages::install_programs;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;
use zke_torture::isolation;
use zke_torture::network::Network;

pub const LIMIT: Duration = Duration::from_secs(180);
/// Time limit for downloading and installing 150 MB, and again for the test.
const WHOLE_LIMIT: Duration = Duration::from_secs(1_500);
const NEEDS: [(&str, &str); 3] = [
    ("debootstrap", "debootstrap"),
    ("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
    ("ip", "iproute2"),
];
const SYSTEM: &str = include_str!("system.sh");
const BOOT: &str = include_str!("boot.sh");
/// The variable with the cgroup of the hosts. It is set only in the namespaces.
const CGROUP: &str = "ZKE_HOSTS_CGROUP";
/// Removes the cgroup `$0` after the end of its input, as soon as the processes in it have ended.
const GUARD: &str = r#"cat; for _ in $(seq 60); do find "$0" -type d -delete && exit; sleep 1; done; exit 1"#;

pub struct Host {
    pub number: usize,
    pub clients: SocketAddr,
    pub root: PathBuf,
    /// The command that enters the network of the host.
    network: [String; 3],
    /// The parent of its systemd.
    process: Option<Running>,
}

/// Runs the calling test again in new namespaces, where `test` gets the booted hosts zk1, zk2 and zk3.
pub fn with_hosts(test: impl FnOnce(&mut [Host]) -> Result<()>) -> Result<()> {
    let system = system()?;
    if env::var_os(CGROUP).is_none() {
        return run_isolated();
    }
    isolation::settle()?;
    let network = Network::build(3)?;
    let mut hosts = (0..3).map(|index| Host::create(&system, &network, index)).collect::<Result<Vec<_>>>()?;
    hosts.iter_mut().try_for_each(Host::boot)?;
    test(&mut hosts).inspect_err(|_| {
        for host in &hosts {
            let _ = host.run("sudo journalctl --lines 30 --unit 'zkd*' --unit zookeeper");
        }
    })
}

/// Returns the files of a new host, which are downloaded once.
fn system() -> Result<PathBuf> {
    let (progress, folder) =
        (Progress::default(), cache()?.join(format!("debian-{}", key([SYSTEM.as_bytes()]))));
    install_programs(&NEEDS, &progress)?;
    make_once(&folder, |root| {
        let unshare = ["unshare", "--mount-proc", "--pid", "--uts", "--kill-child"];
        let install = Program::from(attached()).args(unshare).args(["sh", "-c", SYSTEM, "sh"]).arg(root);
        progress.step("install Debian", |step| {
            install.within(WHOLE_LIMIT).logged(&folder.with_extension("log"), step)
        })
    })?;
    Ok(folder)
}

fn run_isolated() -> Result<()> {
    let mounts =
        Program::new("findmnt").args(["--first-only", "--noheadings", "--types=cgroup2", "--output=TARGET"]);
    let mount = mounts.output().context("systemd needs cgroups of version 2")?;
    let own = fs::read_to_string("/proc/self/cgroup")?;
    let own =
        own.lines().find_map(|line| line.strip_prefix("0::/")).context("find the cgroup of the test")?;
    let cgroup = Path::new(mount.trim()).join(own).join(format!("zke-hosts-{}", std::process::id()));
    fs::create_dir(&cgroup).with_context(|| format!("create {}", cgroup.display()))?;
    let mut guard =
        Command::new("sh").args(["-c", GUARD]).arg(&cgroup).stdin(Stdio::piped()).process_group(0).spawn()?;
    let name = thread::current().name().context("find the name of the test")?.to_owned();
    let again = Program::from(isolation::isolated()?).args([&name, "--exact", "--ignored", "--nocapture"]);
    let passed = again.env(CGROUP, &cgroup).within(WHOLE_LIMIT).shown();
    let has_booted = cgroup.join("zk1").exists();
    ensure!(guard.wait()?.success(), "cannot remove {}", cgroup.display());
    ensure!(passed? && has_booted, "the test failed in its namespaces: see above");
    Ok(())
}

impl Host {
    fn create(system: &Path, network: &Network, index: usize) -> Result<Host> {
        let number = index + 1;
        let [root, upper, work] = ["root", "upper", "work"].map(|name| format!("/run/zk{number}/{name}"));
        Program::new("install").args(["-d", &root, &upper, &work]).run()?;
        let layers = format!("lowerdir={},upperdir={upper},workdir={work}", system.display());
        Program::new("mount").args(["-t", "overlay", "-o", &layers, "overlay", &root]).run()?;
        let names =
            [0, 1, 2].map(|other| format!("{} zk{}\n", network.client_address(other).ip(), other + 1));
        fs::write(format!("{root}/etc/hosts"), format!("127.0.0.1 localhost\n{}", names.concat()))?;
        Ok(Host {
            number,
            clients: network.client_address(index),
            root: root.into(),
            network: network.inside(index),
            process: None,
        })
    }

    pub fn boot(&mut self) -> Result<()> {
        let (name, log) = (format!("zk{}", self.number), self.root.with_extension("log"));
        // After systemd has used a cgroup, it may no longer accept processes.
        let cgroup = Path::new(&env::var(CGROUP)?).join(&name).join(rand::random::<u64>().to_string());
        fs::create_dir_all(&cgroup)?;
        let boot = Program::new("sh")
            .args(["-ec", r#"echo 0 >"$0/cgroup.procs"; exec "$@""#])
            .arg(cgroup)
            .args(&self.network)
            .args(["unshare", "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child"])
            .args(["sh", "-c", BOOT, "sh", &name])
            .arg(&self.root);
        self.process = Some(Running(boot.spawn(&log)?));
        let booted = self.eventually("systemctl is-active multi-user.target", "active");
        booted.with_context(|| fs::read_to_string(&log).unwrap_or_default())
    }

    pub fn reboot(&mut self) -> Result<()> {
        self.run("sudo systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot")?;
        let mut process = self.process.take().context("the host is off")?;
        wait_for("the end of the shutdown", LIMIT, || Ok(process.try_wait()?))?;
        self.boot()
    }

    /// Kills all processes of the host.
    pub fn switch_off(&mut self) {
        self.process = None;
    }

    /// Runs a script as the user admin, with the number of the host in `$N`. Returns all output.
    pub fn run(&self, script: &str) -> Result<String> {
        let parent = self.process.as_ref().context("the host is off")?.id();
        let systemd = fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"))?;
        let systemd = systemd.trim();
        // Until then, the namespace still shows the files of this machine.
        ensure!(
            fs::read_to_string(format!("/proc/{systemd}/comm"))? == "systemd\n",
            "systemd has not started"
        );
        let output = Program::new("nsenter")
            .args(["--all", "--target", systemd, "/usr/bin/setpriv"])
            .args(["--reuid=admin", "--regid=admin", "--init-groups", "--reset-env", "/bin/sh", "-ec"])
            .arg(format!("exec 2>&1; cd; N={}\n{script}", self.number))
            .within(LIMIT)
            .output()?;
        println!("zk{}$ {script}\n{output}", self.number);
        Ok(output)
    }

    pub fn expect(&self, script: &str, part: &str) -> Result<()> {
        ensure!(self.run(script)?.contains(part), "zk{}: `{script}` did not print {part:?}", self.number);
        Ok(())
    }

    pub fn eventually(&self, script: &str, part: &str) -> Result<()> {
        wait_for(script, LIMIT, || self.expect(script, part).map(Some))
    }
}
