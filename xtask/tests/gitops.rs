//! The real Argo CD and Flux install a packed release from `examples/gitops`, and operate an ensemble by commits alone.
//!
//! Each step waits only for the controller. The checks after it therefore show whether the reported health is true.

mod argo_cd;
mod flux;
mod site;
mod swap;

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use zke_e2e::ensemble::READY_LIMIT;
use zke_kit::document::{commands, section};
use zke_kit::wait::wait_for;

use crate::gitops::site::{Site, labels};

const REVERT: &str = "git revert --no-commit HEAD";
const ENSEMBLE: &str = "zookeeper/ensemble.yaml";

struct Controller {
    /// Its section in docs/tasks/gitops.md.
    heading: &'static str,
    start: fn(&mut Site<'_>) -> Result<()>,
    /// Fails unless the folder `zookeeper` is synced to this revision, with this health.
    expect: fn(&Site<'_>, &str, Health) -> Result<()>,
    expect_no_drift: fn(&Site<'_>) -> Result<()>,
}

#[derive(Clone, Copy)]
enum Health {
    Good,
    Failed,
}

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only git-ops"]
fn argo_cd_operates_an_ensemble() -> Result<()> {
    run(&argo_cd::ARGO_CD)
}

#[test]
#[ignore = "starts and ends the local cluster: cargo xtask test --only git-ops"]
fn flux_operates_an_ensemble() -> Result<()> {
    run(&flux::FLUX)
}

fn run(controller: &Controller) -> Result<()> {
    crate::empty_cluster::with(|empty| {
        let mut site = Site::new(empty)?;
        (controller.start)(&mut site)?;
        let story = Story { site, controller };
        [Story::install, Story::change, Story::restore, Story::prune]
            .iter()
            .try_for_each(|part| part(&story))
            .with_context(|| {
                story.site.run("k get zke,zku,zkbs,zkb,zkr,pods,pvc; k get events").unwrap_or_default()
            })
    })
}

struct Story<'a> {
    site: Site<'a>,
    controller: &'a Controller,
}

impl Story<'_> {
    fn install(&self) -> Result<()> {
        let revision = self.site.commit("")?;
        let page = fs::read_to_string(self.site.empty.checkout.path("docs/tasks/gitops.md"))?;
        self.site.run(
            &commands(section(&page, self.controller.heading).context("the section is missing")?).concat(),
        )?;
        self.wait("install", &revision, Health::Good)?;
        self.site.run("z create /state saved")?;
        (self.controller.expect_no_drift)(&self.site)
    }

    fn change(&self) -> Result<()> {
        let voters = "k get zke main -o jsonpath={.status.voters}";
        self.sync("scale up", &format!("sed -i 's/replicas: 3/replicas: 5/' {ENSEMBLE}"))?;
        self.check(voters, "5")?;
        self.sync("scale down", REVERT)?;
        self.check(voters, "3")?;

        let updated =
            "k get pods main-0 main-1 main-2 -o custom-columns=:spec.containers[0].image | grep -c next$";
        self.sync("update", &format!("sed -i 's/ version: .*/&-next/' {ENSEMBLE}"))?;
        self.check(updated, "3")?;
        let bad = self.site.commit(&format!(
            "sed -i 's/-next/-missing/' {ENSEMBLE}; echo '  progressDeadlineSeconds: 15' >>{ENSEMBLE}"
        ))?;
        self.wait("bad update", &bad, Health::Failed)?;
        self.check("z get /state", "saved")?;
        self.sync("revert", REVERT)?;
        self.check(updated, "3")
    }

    fn restore(&self) -> Result<()> {
        let add = |kind: &str, fields: &str| {
            let head = format!(
                "apiVersion: zkensemble.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: by-commit, {}}}",
                labels()
            );
            self.sync(
                kind,
                &format!(
                    "echo '{head}\nspec: {{ensembleRef: {{name: main}}, {fields}}}' >zookeeper/{kind}.yaml"
                ),
            )
        };
        add("ZkBackup", "destination: {persistentVolumeClaim: {claimName: backups}}")?;
        self.site.run("z set /state damaged")?;
        let id = self.site.run("k get zke main -o jsonpath={.status.ensembleID}")?;
        add("ZkRestore", &format!("backupRef: {{name: by-commit}}, confirmEnsembleID: \"{id}\""))?;
        self.check("z get /state", "saved")?;
        (self.controller.expect_no_drift)(&self.site)?;
        self.sync("end of the restore", REVERT)
    }

    fn prune(&self) -> Result<()> {
        self.site.run("z set /state latest")?;
        let kept = "{ k get pvc; k get zkb -l zkensemble.dev/schedule; k get zkb -l zkensemble.dev/restore; } | grep -E 'Bound|Succeeded' | cut -d' ' -f1";
        let before = self.site.run(kept)?;
        ensure!(["data-main-0", "backups", "nightly"].iter().all(|name| before.contains(name)), "{before}");
        let other = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: other, {}}}", labels());
        self.sync(
            "prune",
            &format!("git rm zookeeper/*; mkdir -p zookeeper; echo '{other}' >zookeeper/other.yaml"),
        )?;
        wait_for("the end of the ensemble", READY_LIMIT, || {
            self.check(
                "k get zke,zku,zkbs,zkr -o name; k get pods main-0 main-1 main-2 --ignore-not-found",
                "",
            )
            .map(Some)
        })?;
        // The schedule's backup after the restore can succeed meanwhile, so the list may grow.
        let after = self.site.run(kept)?;
        let lost: Vec<_> = before.lines().filter(|name| after.lines().all(|other| other != *name)).collect();
        ensure!(lost.is_empty(), "pruning has deleted {lost:?}");
        self.sync("return", REVERT)?;
        self.check("z get /state", "latest")
    }

    fn sync(&self, step: &str, commands: &str) -> Result<()> {
        self.wait(step, &self.site.commit(commands)?, Health::Good)
    }

    fn wait(&self, step: &str, revision: &str, health: Health) -> Result<()> {
        let begun = Instant::now();
        wait_for(step, READY_LIMIT, || (self.controller.expect)(&self.site, revision, health).map(Some))?;
        println!("{step}: {} s", begun.elapsed().as_secs());
        Ok(())
    }

    fn check(&self, command: &str, expected: &str) -> Result<()> {
        let said = self.site.run(command)?;
        ensure!(said == expected, "`{command}` said {said:?} instead of {expected:?}");
        Ok(())
    }
}
