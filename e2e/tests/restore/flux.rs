//! The real Flux applies `examples/gitops/zookeeper-bucket` again after its namespace was deleted. Its controllers and
//! the Git server run on this machine's loopback address.

use std::fs::{self, File};

use anyhow::{Result, ensure};
use tempfile::TempDir;
use zke_e2e::document::typed;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::go;
use zke_e2e::network::HOST;
use zke_e2e::scenario::Scenario;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;
use zke_kit::stores::{BUCKET, SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::restore::buckets::{destination, encryption};
use crate::restore::{text, zke};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only git-ops"]
fn flux_brings_the_data_back_after_the_namespace_was_deleted() -> Result<()> {
    let (scenario, store) = (Scenario::visit("zookeeper")?, Store::s3_on(HOST)?);
    let flux = Flux::start(&scenario, &store)?;
    let ensemble = Ensemble::existing(&scenario, "main");
    let waits_for = |cause: &str| {
        wait_for(cause, READY_LIMIT, || {
            let conditions = ensemble.object()?["status"]["conditions"].to_string();
            ensure!(conditions.contains(cause), "{conditions}");
            Ok(Some(()))
        })?;
        ensure!(scenario.run("get statefulsets,pvc --output=name")?.is_empty(), "members were started");
        Ok(())
    };
    let begins_with = |source: &str| {
        let origin =
            ensemble.wait_for_status("the start", |status| status["origin"].is_object())?["origin"].take();
        println!("{}", text(&origin["message"]));
        ensure!(origin["source"] == source, "{origin}");
        ensemble.wait_until_ready()?;
        flux.run("kubectl -n zookeeper wait --for=condition=Verified zkbs/nightly --timeout=5m")?;
        flux.run("kubectl -n flux-system wait --for=condition=Ready kustomization/zookeeper --timeout=5m")
    };
    waits_for("there is no Secret")?;
    destination(&scenario, &store, "bucket-keys", SECRET_KEY)?;
    encryption(&scenario, "backup-key")?;
    flux.run(
        "kubectl -n zookeeper get secret backup-key --output=jsonpath='{.data.*}' | base64 --decode >key.txt",
    )?;
    begins_with("Empty")?;
    zke(&scenario, "--zk-user app create /orders paid")?;
    zke(&scenario, "backup")?;

    flux.run("kubectl delete namespace zookeeper --timeout=5m")?;
    waits_for("there is no Secret")?;
    flux.run("kubectl -n zookeeper create secret generic backup-key --from-file=key.txt")?;
    destination(&scenario, &store, "bucket-keys", "wrong")?;
    waits_for("AccessDenied")?;
    scenario.run("delete secret bucket-keys")?;
    destination(&scenario, &store, "bucket-keys", SECRET_KEY)?;
    begins_with("Backup")?;
    ensure!(zke(&scenario, "--zk-user app get /orders")?.trim() == "paid");
    Ok(())
}

/// The controllers and their repository. Everything is removed from the cluster when this value is dropped.
struct Flux<'a> {
    scenario: &'a Scenario,
    processes: Vec<Running>,
    folder: TempDir,
}

impl<'a> Flux<'a> {
    fn start(scenario: &'a Scenario, store: &Store) -> Result<Self> {
        let (checkout, progress) = (&scenario.checkout, Progress::default());
        let (programs, git_server) = (go::flux(checkout, &progress)?, go::git_server(checkout, &progress)?);
        let ports = free_ports(2)?;
        let [git, storage] = [0, 1].map(|index| format!("127.0.0.1:{}", ports[index]));
        // A namespace that the test has not created must not be deleted.
        scenario.kubectl.run("create namespace zookeeper")?;
        scenario.kubectl.run("create namespace flux-system")?;
        let mut flux = Self { scenario, processes: Vec::new(), folder: TempDir::new()? };
        let (examples, endpoint) = (checkout.path("examples/gitops"), store.endpoint());
        // The operator is installed already. The quota has room for the members and one small Job.
        flux.run(&format!(
            r#"kubectl config view --flatten >kubeconfig
            mkdir crds platform.git; cd platform.git; cp -r '{0}/flux' .; cp -r '{0}/zookeeper-bucket' zookeeper
            rm flux/operator.yaml
            sed -i '/healthChecks/,$d; s,https://git.example.com,http://{git},; s/nterval: .*/nterval: 10s/; s/timeout: .*/timeout: 30s/' flux/*
            sed -i 's,zk-backups,{BUCKET},; s,region: .*,endpoint: "{endpoint}",' zookeeper/*
            echo '  resources: {{requests: {{memory: 64Mi}}, limits: {{memory: 512Mi}}}}' >>zookeeper/ensemble.yaml
            kubectl create quota team --hard=limits.memory=1792Mi --dry-run=client --output=yaml >zookeeper/quota.yaml
            git init --initial-branch main; git add --all
            git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign --message install"#,
            examples.display()
        ))?;
        flux.spawn("git", &format!("'{}' {git}", git_server.display()))?;
        let of_source =
            format!(r#"--storage-path="$PWD" --storage-addr={storage} --storage-adv-addr={storage}"#);
        for (name, options) in [("source-controller", of_source.as_str()), ("kustomize-controller", "")] {
            let sources = go::sources(checkout, go::FLUX, &format!("github.com/fluxcd/{name}"))?;
            flux.run(&format!(
                "cp '{}'/config/crd/bases/* crds; kubectl apply --server-side -f crds; kubectl wait --for=condition=Established -f crds",
                sources.display()
            ))?;
            let common = "--metrics-addr=0 --health-addr=0 --requeue-dependency=2s";
            flux.spawn(name, &format!("'{}/{name}' {common} {options}", programs.display()))?;
        }
        flux.run("kubectl apply --filename platform.git/flux/root.yaml")?;
        Ok(flux)
    }

    fn run(&self, commands: &str) -> Result<()> {
        typed(self.scenario, &format!("cd '{}'\n{commands}", self.folder.path().display())).map(drop)
    }

    fn spawn(&mut self, name: &str, command: &str) -> Result<()> {
        let logs = self.scenario.checkout.path("target/test-logs/gitops");
        fs::create_dir_all(&logs)?;
        let log = File::create(logs.join(format!("rebuild-{name}.log")))?;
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
        for objects in ["--filename crds", "namespace flux-system zookeeper"] {
            if let Err(error) = self.run(&format!("kubectl delete {objects} --ignore-not-found --timeout=2m"))
            {
                println!("cannot clean up: {error:#}");
            }
        }
    }
}
