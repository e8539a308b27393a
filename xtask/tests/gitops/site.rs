//! A published release, a Git repository with `examples/gitops`, and the processes of a controller.
//!
//! The processes run in the network of a node, which has no route out of this machine. So their ports are fixed.

use std::fs::{self, File};

use anyhow::Result;
use zke_e2e::go;
use zke_e2e::network::NODES;
use zke_e2e::rules::{LABEL, Rules};
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;

use crate::empty_cluster::{EmptyCluster, PACK};

pub const GIT: &str = "127.0.0.1:7000";

pub struct Site<'a> {
    pub empty: &'a EmptyCluster<'a>,
    processes: Vec<Running>,
}

impl<'a> Site<'a> {
    pub fn new(empty: &'a EmptyCluster<'a>) -> Result<Self> {
        let (registry, version) = (&empty.registry, env!("CARGO_PKG_VERSION"));
        let image = format!("docker://{registry}/zkensemble/zkd:{version}");
        empty.shell(&format!(
            r#"{PACK}
            "$XTASK" publish --folder "$RELEASE" --registry {registry}/zkensemble --plain-http
            skopeo copy --src-tls-verify=false --dest-tls-verify=false {image} {image}-next
            tar --extract --file "$RELEASE"/zke-*-linux-* --directory "$FOLDER/bin" zke
            kubectl config view --flatten >"$FOLDER/kubeconfig"
            cp -r examples/gitops "$FOLDER/platform.git"
            cp examples/argocd-cm.yaml "$FOLDER/platform.git"
            cd "$FOLDER/platform.git"
            git init --initial-branch main
            sed -i 's,registry.example.com,{registry},; s,https://git.example.com,http://{GIT},' */*.yaml
            echo '  updatePolicy: {{minReadySeconds: 1}}' >>zookeeper/ensemble.yaml"#
        ))?;
        let mut site = Self { empty, processes: Vec::new() };
        site.set_rules()?;
        site.start(
            "git",
            &format!("'{}' {GIT}", go::git_server(&empty.checkout, &Progress::default())?.display()),
        )?;
        Ok(site)
    }

    /// Creates the namespace as a platform team would, and edits the examples to meet its rules.
    fn set_rules(&self) -> Result<()> {
        let rules = Rules::for_ensembles(&[5]).member_mib(512);
        rules.create_namespace(&self.empty.cluster.kubectl(), "zookeeper")?;
        let labels = labels();
        self.run(&format!(
            r"cd zookeeper
            sed -i 's/^metadata:$/&\n  {labels}/' backups.yaml ensemble.yaml user.yaml
            sed -i 's/^  storage: {{/&claimMetadata: {{{labels}}}, /' ensemble.yaml
            echo '  inheritedMetadata: {{{labels}}}' >>ensemble.yaml
            echo '  podTemplate: {{metadata: {{{labels}}}}}' >>ensemble.yaml
            echo '  resources: {{limits: {{memory: 512Mi}}}}' >>ensemble.yaml"
        ))
        .map(drop)
    }

    /// Starts a command, which may begin with variables. Its output goes to `target/test-logs/gitops`.
    pub fn start(&mut self, name: &str, command: &str) -> Result<()> {
        let (folder, logs) = (self.empty.folder, self.empty.checkout.path("target/test-logs/gitops"));
        fs::create_dir_all(&logs)?;
        let log = File::create(logs.join(format!("{name}.log")))?;
        let mut process = attached();
        process.args(["nsenter", &format!("--net={}", self.empty.cluster.network_of(NODES[0])?), "sh", "-c"]);
        let variables = r#"PATH="$PWD/bin:$PATH" HOME="$PWD" TMPDIR="$PWD" KUBECONFIG="$PWD/kubeconfig" AWS_EC2_METADATA_DISABLED=true"#;
        process.arg(format!("exec env -i {variables} {command}")).current_dir(folder);
        self.processes.push(Running(process.stdout(log.try_clone()?).stderr(log).spawn()?));
        Ok(())
    }

    /// Runs commands in the repository. `k` and `z` are kubectl and zke for the ensemble.
    pub fn run(&self, commands: &str) -> Result<String> {
        let prelude = r#"cd "$FOLDER/platform.git"; k() { kubectl -n zookeeper "$@"; }; z() { zke -n zookeeper --zk-user app "$@"; }"#;
        Ok(self.empty.shell(&format!("{prelude}\n{commands}"))?.trim().to_owned())
    }

    /// Commits the changes of these commands, and returns the revision.
    pub fn commit(&self, commands: &str) -> Result<String> {
        let commit =
            "git -c user.name=test -c user.email=test@example.com commit --no-gpg-sign --message change";
        self.run(&format!("{commands}\ngit add --all; {commit}"))?;
        self.run("git rev-parse HEAD")
    }
}

/// Returns the field that each manifest for the namespace needs, as YAML.
pub fn labels() -> String {
    format!("labels: {{{}: {}}}", LABEL.0, LABEL.1)
}
