//! Controls the local cluster from outside: starts it, finds it, loads images, and stops it.
//!
//! There is no pid file that could be outdated. The command line of the cluster's first process contains this
//! checkout's state folder, which identifies it. If `up` is killed at any point, it leaves either a cluster that the
//! next `up` can use, or leftovers that the next `up` or `down` removes.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::os::unix::ffi::OsStrExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use zke_kit::checkout::Checkout;
use zke_kit::program::Program;
use zke_kit::progress::{Progress, Step};
use zke_kit::wait::wait_for;

use crate::control_plane::{self, ADMIN_KUBECONFIG};
use crate::image::Image;
use crate::inside::{Machine, PAUSE, VOLUMES};
use crate::kubectl::{Kubectl, condition};
use crate::network::{NODES, NodeNumber};
use crate::node::{self, containerd_socket};
use crate::pki::Pki;
use crate::{cgroup, host_link};

/// The argument that makes a program run as the cluster's first process. The next argument is the state folder.
pub const INSIDE: &str = "cluster-inside";

/// Time limit for the start, which takes about 5 s, but much longer on a busy machine with a cold disk cache.
const START_LIMIT: Duration = Duration::from_secs(180);

/// Time limit for stopping the cluster. The kernel needs a moment to remove mounts and loop devices.
const END_LIMIT: Duration = Duration::from_secs(30);

const STORAGE: &str = include_str!("../../kubernetes/storage.yaml");

/// The local cluster of a checkout, whether it is running or not.
#[derive(Clone, Debug)]
pub struct Cluster {
    checkout: Checkout,
    state: PathBuf,
    kubectl: PathBuf,
}

/// The lock that a command holds while it changes the cluster, so that two commands do not conflict.
#[derive(Debug)]
pub struct Lock(#[expect(dead_code, reason = "closing the file releases the lock")] File);

impl Cluster {
    pub fn new(checkout: Checkout, kubectl: PathBuf) -> Self {
        let state = checkout.local();
        Self { checkout, state, kubectl }
    }

    /// Locks the cluster for one command.
    pub fn lock(&self) -> Result<Lock> {
        let path = self.state.with_extension("lock");
        fs::create_dir_all(self.checkout.path("target")).context("create target/")?;
        let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        match file.try_lock() {
            Ok(()) => Ok(Lock(file)),
            Err(TryLockError::WouldBlock) => {
                bail!("another `cargo xtask` command is running in this checkout; wait for it or stop it")
            }
            Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("lock {}", path.display())),
        }
    }

    pub fn kubectl(&self) -> Kubectl {
        Kubectl::new(self.kubectl.clone(), self.kubeconfig())
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.state.join(ADMIN_KUBECONFIG)
    }

    pub fn state(&self) -> &Path {
        &self.state
    }

    pub fn is_running(&self) -> Result<bool> {
        Ok(self.first_process()?.is_some())
    }

    /// Whether the cluster was started and not removed since. Unlike the other methods, this works on every system.
    pub fn has_state(&self) -> bool {
        self.state.join("machine.json").exists()
    }

    /// Fails if something else on this machine has the addresses that a start needs.
    pub fn check_addresses(&self) -> Result<()> {
        if let Some(other) = self.other_checkouts_process()? {
            bail!(
                "the local cluster of another checkout is running (process {}, state in {}); \
                 stop it there with `cargo xtask down`: both would use the same addresses",
                other.pid.as_raw_nonzero(),
                other.state.display()
            );
        }
        if self.is_running()? { Ok(()) } else { host_link::check_range_is_free() }
    }

    /// Starts the cluster unless it is running, and waits until three nodes are Ready. The
    /// cluster's first process is a copy of the calling program, which must therefore call
    /// [`crate::inside::main`] if its first argument is [`INSIDE`].
    pub fn up(&self, machine: &Machine, progress: &Progress) -> Result<()> {
        self.check_addresses()?;
        if self.is_running()? {
            self.warn_if_started_from_other_parts(machine, progress);
        } else {
            progress.step("start the cluster", |_| self.start(machine))?;
        }
        let pid = self.wait_for_first_process()?;
        host_link::ensure(pid)?;
        progress.step("wait for the API server", |_| self.wait_for_api())?;
        self.kubectl().apply(STORAGE).context("set up the storage classes")?;
        let pause = Image::pause(&machine.programs.join(PAUSE))?;
        self.import(&pause)?;
        progress.step("wait for three nodes", |step| self.wait_for_nodes(step))
    }

    /// Ends all processes of the cluster and removes what it created. Logs are kept until the next
    /// start.
    pub fn down(&self, progress: &Progress) -> Result<()> {
        progress.step("stop the cluster", |_| self.kill())?;
        progress.step("remove its mounts, links and cgroups", |_| self.sweep())
    }

    /// Kills all processes at once, as a crash would. Removes nothing.
    pub fn kill(&self) -> Result<()> {
        for process in processes()?.iter().filter(|process| process.state == self.state) {
            // The process may have ended already.
            let _ = kill_process(process.pid, Signal::KILL);
        }
        let gone = || Ok(processes()?.iter().all(|process| process.state != self.state).then_some(()));
        wait_for("the end of the cluster's processes", END_LIMIT, gone)
    }

    /// Descriptions of everything that a local cluster has left on this machine. Empty after
    /// [`Cluster::down`].
    pub fn leftovers(&self) -> Result<Vec<String>> {
        let mut found: Vec<_> = processes()?
            .iter()
            .map(|process| format!("process {} of {}", process.pid.as_raw_nonzero(), process.state.display()))
            .collect();
        if host_link::exists() {
            found.push("its network link".to_owned());
        }
        if cgroup::exists()? {
            found.push("its cgroups".to_owned());
        }
        found.extend(loop_devices_of(&self.state.join("volumes"))?);
        let mounts = fs::read_to_string("/proc/self/mounts").context("read the mounts")?;
        let ours = |line: &&str| line.starts_with("zke-") || line.contains(&*self.state.to_string_lossy());
        found.extend(mounts.lines().filter(ours).map(|line| format!("mount {line}")));
        if let Ok(entries) = fs::read_dir(&self.state) {
            let files = entries.flatten().map(|entry| entry.path());
            found.extend(files.filter(|path| !path.ends_with("logs")).map(|path| path.display().to_string()));
        }
        Ok(found)
    }

    /// Imports an image on every node that does not have exactly this image yet.
    pub fn import(&self, image: &Image) -> Result<()> {
        let archive = image.archive()?;
        let import = |node: NodeNumber| {
            let known = self.ctr(node)?.args(["images", "ls", &format!("name=={}", image.name())]).output();
            if known.is_ok_and(|list| list.contains(&archive.digest)) {
                return Ok(());
            }
            self.load(node, archive.bytes.clone()).with_context(|| format!("import {}", image.name()))
        };
        thread::scope(|scope| {
            let imports = NODES.map(|node| scope.spawn(move || import(node)));
            imports
                .into_iter()
                .try_for_each(|import| import.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Gives a node the images of an archive, in the format of OCI or of `docker save`.
    pub fn load(&self, node: NodeNumber, archive: Vec<u8>) -> Result<()> {
        self.ctr(node)?
            .args(["images", "import", "--snapshotter", &self.snapshotter()?, "-"])
            .input(archive)
            .run()
    }

    /// Gives an imported image another name, like another tag in a registry.
    pub fn tag(&self, image: &str, name: &str) -> Result<()> {
        for node in NODES {
            self.ctr(node)?.args(["images", "tag", "--force", image, name]).run()?;
        }
        Ok(())
    }

    /// A command that runs in a node's network, and in the cluster's mount and PID namespaces.
    pub fn enter(&self, node: NodeNumber) -> Result<Program> {
        let pid = self.wait_for_first_process()?.to_string();
        let enter = Program::new("nsenter").args(["--target", &pid, "--mount", "--root", "--pid", "--"]);
        Ok(enter.arg("nsenter").arg(format!("--net={}", node.namespace())).arg("--"))
    }

    /// The path of a node's network namespace, for processes outside the cluster.
    pub fn network_of(&self, node: NodeNumber) -> Result<String> {
        Ok(format!("/proc/{}/root{}", self.wait_for_first_process()?, node.namespace()))
    }

    /// A `ctr` command that connects to a node's containerd.
    pub fn ctr(&self, node: NodeNumber) -> Result<Program> {
        let socket = containerd_socket(node);
        Ok(self.enter(node)?.args(["ctr", "--address", &socket, "--namespace", "k8s.io"]))
    }

    pub fn snapshotter(&self) -> Result<String> {
        Ok(self.started_with()?.snapshotter)
    }

    fn started_with(&self) -> Result<Machine> {
        let text = fs::read(self.state.join("machine.json")).context("read target/local/machine.json")?;
        serde_json::from_slice(&text).context("parse target/local/machine.json")
    }

    fn start(&self, machine: &Machine) -> Result<()> {
        self.sweep()?;
        let logs = self.state.join("logs");
        if logs.exists() {
            fs::remove_dir_all(&logs).context("remove the last run's logs")?;
        }
        fs::create_dir_all(&logs).context("create target/local/logs")?;
        Pki::create(&self.state.join("pki"))?;
        control_plane::configure(&self.state)?;
        for node in NODES {
            node::configure(&self.state, node, machine)?;
        }
        let text = serde_json::to_vec_pretty(machine).context("encode machine.json")?;
        fs::write(self.state.join("machine.json"), text).context("write machine.json")?;
        // Use copies, because Cargo may replace the originals at any time.
        fs::copy(machine.programs.join(VOLUMES), self.state.join(VOLUMES))
            .context("copy the volume driver")?;
        let program = self.state.join("supervisor");
        fs::copy("/proc/self/exe", &program).context("copy this program for the cluster's first process")?;
        // Use a separate session, so that an interrupt from this terminal does not end the cluster.
        Program::new("setsid")
            .args(["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--"])
            .args([program.as_os_str(), OsStr::new(INSIDE), self.state.as_os_str()])
            .spawn(&logs.join("cluster.log"))?;
        Ok(())
    }

    fn warn_if_started_from_other_parts(&self, machine: &Machine, progress: &Progress) {
        if self.started_with().is_ok_and(|started| started != *machine) {
            progress.say("the running cluster uses older parts; run `cargo xtask down` first to update them");
        }
    }

    fn other_checkouts_process(&self) -> Result<Option<Process>> {
        Ok(processes()?.into_iter().find(|process| process.state != self.state))
    }

    fn first_process(&self) -> Result<Option<u32>> {
        let ours = |process: &Process| process.is_first && process.state == self.state;
        let found = processes()?.into_iter().find(ours);
        Ok(found.map(|process| process.pid.as_raw_nonzero().get().unsigned_abs()))
    }

    fn wait_for_first_process(&self) -> Result<u32> {
        wait_for("the cluster's first process", END_LIMIT, || match self.first_process()? {
            None => self.fail_if_ended().map(|()| None),
            found => Ok(found),
        })
    }

    fn wait_for_api(&self) -> Result<()> {
        let kubectl = self.kubectl();
        wait_for("an API server that is ready", START_LIMIT, || {
            self.fail_if_ended()?;
            kubectl.run("get --raw /readyz --request-timeout=5s").map(Some)
        })?;
        Ok(())
    }

    fn wait_for_nodes(&self, step: &Step) -> Result<()> {
        let kubectl = self.kubectl();
        wait_for("three Ready nodes", START_LIMIT, || {
            self.fail_if_ended()?;
            let nodes = kubectl.items("get nodes --request-timeout=5s")?;
            let ready = nodes.iter().filter(|node| condition(node, "Ready") == Some("True")).count();
            step.detail(format!("{ready} of {}", NODES.len()));
            Ok((ready == NODES.len()).then_some(()))
        })
    }

    /// Fails at once if the first process of the cluster has ended, because the cluster will then
    /// never be ready.
    fn fail_if_ended(&self) -> Result<()> {
        if processes()?.iter().any(|process| process.state == self.state) {
            return Ok(());
        }
        let log = self.state.join("logs/cluster.log");
        let text = fs::read_to_string(&log).unwrap_or_default();
        bail!("the cluster ended during its start; {} contains:\n{text}", log.display())
    }

    /// Removes the remains of a cluster that is not running, except for its logs.
    fn sweep(&self) -> Result<()> {
        // The names of the link and the cgroups are machine-wide, so another checkout's cluster may be using them.
        if self.other_checkouts_process()?.is_none() {
            host_link::remove()?;
            let look = || cgroup::remove().map(Some);
            wait_for("the removal of the cluster's cgroups", END_LIMIT, look)?;
        }
        let volumes = self.state.join("volumes");
        let detached = || Ok(loop_devices_of(&volumes)?.is_empty().then_some(()));
        if wait_for("the release of the volumes", END_LIMIT / 3, detached).is_err() {
            for device in loop_devices_of(&volumes)? {
                Program::new("losetup").args(["--detach", &device]).run()?;
            }
        }
        self.remove_state()
    }

    fn remove_state(&self) -> Result<()> {
        let mounts = fs::read_to_string("/proc/self/mounts").context("read the mounts")?;
        let below = |line: &&str| {
            line.split(' ').nth(1).is_some_and(|point| Path::new(point).starts_with(&self.state))
        };
        if let Some(mount) = mounts.lines().find(below) {
            bail!("something is mounted below {}: `{mount}`; unmount it first", self.state.display());
        }
        let Ok(entries) = fs::read_dir(&self.state) else { return Ok(()) };
        for entry in entries {
            let path = entry.context("read target/local")?.path();
            if path.file_name() == Some(OsStr::new("logs")) {
                continue;
            }
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.with_context(|| format!("remove {}", path.display()))?;
        }
        Ok(())
    }
}

/// A process of a local cluster, of any checkout.
struct Process {
    pid: Pid,
    /// Whether this is the first process of the cluster's PID namespace, not the `unshare` that
    /// created it.
    is_first: bool,
    state: PathBuf,
}

fn processes() -> Result<Vec<Process>> {
    let entries = fs::read_dir("/proc").context("list the processes")?;
    Ok(entries.flatten().filter_map(|entry| process(&entry.path())).collect())
}

fn process(folder: &Path) -> Option<Process> {
    let number = folder.file_name()?.to_str()?.parse().ok()?;
    let line = fs::read(folder.join("cmdline")).ok()?;
    let words: Vec<_> = line.split(|byte| *byte == 0).collect();
    let marker = words.iter().position(|word| *word == INSIDE.as_bytes())?;
    let state = PathBuf::from(OsStr::from_bytes(words.get(marker + 1)?));
    Some(Process { pid: Pid::from_raw(number)?, is_first: marker == 1, state })
}

/// The loop devices for files in `folder`. The kernel shows their paths as in a mount namespace
/// that no longer exists, so only the file name can be compared. It contains a UUID.
fn loop_devices_of(folder: &Path) -> Result<Vec<String>> {
    let Ok(files) = fs::read_dir(folder) else { return Ok(Vec::new()) };
    let names: Vec<_> = files.flatten().map(|file| file.file_name()).collect();
    let mut devices = Vec::new();
    for device in fs::read_dir("/sys/block").context("list the block devices")?.flatten() {
        let Ok(backing) = fs::read_to_string(device.path().join("loop/backing_file")) else { continue };
        let backing = Path::new(backing.trim_end());
        if backing.file_name().is_some_and(|name| names.iter().any(|known| known == name)) {
            devices.push(format!("/dev/{}", device.file_name().to_string_lossy()));
        }
    }
    Ok(devices)
}
