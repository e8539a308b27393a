//! The real controllers of Flux and a Git server, beside the running cluster. They listen on this machine's loopback
//! address, and write their logs to `target/test-logs/gitops`.

use std::fs::{self, File};

use anyhow::Result;
use tempfile::TempDir;
use zke_e2e::document::typed;
use zke_e2e::go;
use zke_e2e::scenario::Scenario;
use zke_kit::checkout::lock;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;

/// The controllers and their repository. Everything is removed from the cluster when this value is dropped.
pub struct Flux<'a> {
    /// The address of the Git server. It serves the repository `platform.git`.
    pub git: String,
    scenario: &'a Scenario,
    controllers: &'a [&'a str],
    namespaces: Vec<&'a str>,
    processes: Vec<Running>,
    folder: TempDir,
    /// A cluster can have only one Flux.
    _turn: File,
}

impl<'a> Flux<'a> {
    /// Starts controllers such as `source`. Name each one before those that need it.
    pub fn start(scenario: &'a Scenario, controllers: &'a [&'a str]) -> Result<Self> {
        let (checkout, progress) = (&scenario.checkout, Progress::default());
        let (programs, git_server) = (go::flux(checkout, &progress)?, go::git_server(checkout, &progress)?);
        let turn = lock(&scenario.cluster.state().join("flux.lock"))?;
        let ports = free_ports(2)?;
        let [git, storage] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
        let (namespaces, processes, folder) = (Vec::new(), Vec::new(), TempDir::new()?);
        let mut flux = Self { git, scenario, controllers, namespaces, processes, folder, _turn: turn };
        flux.create_namespace("flux-system")?;
        flux.run("kubectl config view --flatten >kubeconfig; git init --initial-branch main platform.git")?;
        flux.spawn("git", &format!("'{}' {}", git_server.display(), flux.git))?;
        for name in controllers {
            let sources = go::sources(checkout, go::FLUX, &format!("github.com/fluxcd/{name}-controller"))?;
            flux.run(&format!(
                "mkdir {name}-crds; cp '{}'/config/crd/bases/* {name}-crds
                kubectl apply --server-side -f {name}-crds; kubectl wait --for=condition=Established -f {name}-crds",
                sources.display()
            ))?;
            let mut options = "--metrics-addr=0 --health-addr=0 --requeue-dependency=2s".to_owned();
            if *name == "source" {
                options += &format!(
                    r#" --storage-path="$PWD" --storage-addr={storage} --storage-adv-addr={storage}"#
                );
            }
            flux.spawn(name, &format!("'{}/{name}-controller' {options}", programs.display()))?;
        }
        Ok(flux)
    }

    /// Creates a namespace that is deleted together with Flux. Fails if it exists.
    pub fn create_namespace(&mut self, name: &'a str) -> Result<()> {
        self.scenario.kubectl.run(&format!("create namespace {name}"))?;
        self.namespaces.push(name);
        Ok(())
    }

    /// Runs commands in the folder that contains the repository.
    pub fn run(&self, commands: &str) -> Result<String> {
        typed(self.scenario, &format!("cd '{}'\n{commands}", self.folder.path().display()))
    }

    /// Runs commands in the repository, commits their changes, and returns the revision.
    pub fn commit(&self, commands: &str) -> Result<String> {
        let commit =
            "git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign --message change";
        self.run(&format!("cd platform.git\n{commands}\ngit add --all; {commit}"))?;
        Ok(self.run("git -C platform.git rev-parse HEAD")?.trim().to_owned())
    }

    fn spawn(&mut self, name: &str, command: &str) -> Result<()> {
        let logs = self.scenario.checkout.path("target/test-logs/gitops");
        fs::create_dir_all(&logs)?;
        let log = File::create(logs.join(format!("{}-{name}.log", self.scenario.namespace)))?;
        let variables = r#"PATH="$PATH" HOME="$PWD" TMPDIR="$PWD" KUBECONFIG="$PWD/kubeconfig" RUNTIME_NAMESPACE=flux-system AWS_EC2_METADATA_DISABLED=true"#;
        let mut process = attached();
        process
            .args(["sh", "-c", &format!("exec env -i {variables} {command}")])
            .current_dir(self.folder.path());
        self.processes.push(Running(process.stdout(log.try_clone()?).stderr(log).spawn()?));
        Ok(())
    }
}

impl Drop for Flux<'_> {
    fn drop(&mut self) {
        // The controllers still run, so they remove their finalizers.
        let crds = self.controllers.iter().rev().map(|name| format!("--filename {name}-crds"));
        for objects in crds.chain(self.namespaces.iter().map(|name| format!("namespace {name}"))) {
            if let Err(error) = self.run(&format!("kubectl delete {objects} --ignore-not-found --timeout=2m"))
            {
                println!("cannot clean up: {error:#}");
            }
        }
    }
}
