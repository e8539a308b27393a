//! Fills the tree of members with a memory limit until writes are refused, and operates the full ensemble.
//!
//! Each test prints a row for docs/reference/sizing.md. With 1Gi, tiny znodes and distinct ACLs need `ZKE_FULL=1`.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT, manifest, uids};
use zke_e2e::rules::Rules;
use zke_e2e::scenario::{Scenario, is_full};
use zke_e2e::{backups, document};
use zke_kit::wait::wait_for;

const NAME: &str = "zk";

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn large_znodes_fill_small_members() -> Result<()> {
    survive(128, "large")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn distinct_acls_fill_small_members() -> Result<()> {
    survive(128, "acls")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn tiny_znodes_fill_small_members() -> Result<()> {
    survive(128, "tiny")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn large_znodes_fill_larger_members() -> Result<()> {
    survive(1024, "large")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn distinct_acls_fill_larger_members() -> Result<()> {
    survive(if is_full() { 1024 } else { 256 }, "acls")
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only memory"]
fn tiny_znodes_fill_larger_members() -> Result<()> {
    survive(if is_full() { 1024 } else { 256 }, "tiny")
}

/// Runs all steps with a `kind` of znodes of fill.py.
fn survive(limit_mib: u32, kind: &str) -> Result<()> {
    let raised_mib = limit_mib * 3 / 2;
    let scenario =
        Scenario::under(&format!("memory-{limit_mib}-{kind}"), Rules::default().member_mib(raised_mib))?;
    let limits = |mib: u32| json!({"memory": format!("{mib}Mi")});
    let mut manifest = manifest(NAME, 3);
    manifest["spec"]["resources"]["limits"] = limits(limit_mib);
    manifest["spec"]["storage"]["size"] = json!(format!("{}Mi", limit_mib.max(256) * 5));
    let ensemble = Ensemble::of_manifest(&scenario, &manifest)?;
    let run = Run { scenario: &scenario, ensemble, kind };

    let nodes = run.client("fill")?;
    run.wait_for_metric("zkd_low_on_space", 1.0)?;
    let mib = |name| anyhow::Ok(run.metric(0, name)? as u32 >> 20);
    let (counted_mib, tree_mib) = (mib("zkd_tree_bytes")?, mib("zkd_tree_memory_bytes")?);
    println!("| {limit_mib}Mi | {kind} | {nodes} | {counted_mib} MiB | {tree_mib} MiB |");
    ensure!(tree_mib >= limit_mib / 2, "the tree has less than half of the memory");
    let status =
        document::typed(&scenario, &format!("zke --namespace {} status || true", scenario.namespace))?;
    ensure!(status.contains("too large for the memory"), "{status}");
    run.back_up()?;
    run.ensemble.wait_for_reason("LowOnSpace", "MemoryFull")?;

    run.renew(&format!("annotate zke {NAME} zkensemble.dev/restartedAt=now"), 3)?;
    run.renew(&format!("annotate pvc data-{NAME}-1 zkensemble.dev/replace=true"), 1)?;
    run.delete_kept_volumes()?;

    let left = run.client("trim")?;
    ensure!(left == nodes - nodes / 4, "{left} of {nodes} znodes are left");
    run.wait_for_metric("zkd_low_on_space", 0.0)?;
    ensure!(run.client("fill")? > left, "deletes have made no room");
    run.wait_for_metric("zkd_low_on_space", 1.0)?;

    let pods = run.unkilled_pods()?;
    run.ensemble.patch(&json!({"spec": {"resources": {"limits": limits(raised_mib)}}}))?;
    run.wait_for_metric("zkd_low_on_space", 0.0)?;
    scenario.script("seed.py").arg(run.ensemble.service_address()?).run()?;
    ensure!(run.unkilled_pods()? == pods, "the limit was not raised in place");
    Ok(())
}

struct Run<'a> {
    scenario: &'a Scenario,
    ensemble: Ensemble<'a>,
    kind: &'a str,
}

impl Run<'_> {
    /// Runs fill.py, and returns the number of its znodes afterwards.
    fn client(&self, verb: &str) -> Result<u64> {
        let script = self.scenario.script("fill.py").arg(self.ensemble.service_address()?);
        let said = script.arg(verb).arg(self.kind).output();
        self.unkilled_pods()?;
        Ok(said?.trim().parse()?)
    }

    fn metric(&self, ordinal: u32, name: &str) -> Result<f64> {
        let pod = format!("/api/v1/namespaces/{}/pods/{NAME}-{ordinal}", self.scenario.namespace);
        let text = self.scenario.kubectl.run(&format!("get --raw {pod}:8080/proxy/metrics"))?;
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("there is no {name}"))?.parse()?)
    }

    fn wait_for_metric(&self, name: &str, value: f64) -> Result<()> {
        (0..3).try_for_each(|ordinal| {
            let what = format!("{name} {value} on member {ordinal}");
            wait_for(&what, READY_LIMIT, || Ok((self.metric(ordinal, name)? == value).then_some(())))
        })
    }

    fn back_up(&self) -> Result<()> {
        backups::claim(self.scenario, "backups", "2Gi")?;
        self.scenario.apply(&json!({
            "apiVersion": "zkensemble.dev/v1alpha1", "kind": "ZkBackup", "metadata": {"name": "full"},
            "spec": {"ensembleRef": {"name": NAME}, "destination": {"persistentVolumeClaim": {"claimName": "backups"}}},
        }))?;
        let backup = backups::ended(self.scenario, "zkbackups/full")?;
        ensure!(backup["status"]["phase"] == "Succeeded", "{}", backups::why(&backup, "Ready"));
        Ok(())
    }

    /// Runs a command of kubectl that renews `count` pods, and waits for them. A new pod hides the restarts of the old
    /// one, so they are checked all the time.
    fn renew(&self, command: &str, count: usize) -> Result<()> {
        let before = self.unkilled_pods()?;
        self.scenario.run(command)?;
        for wanted in 1..=count {
            wait_for(&format!("{wanted} new pods"), READY_LIMIT, || {
                Ok(match self.unkilled_pods() {
                    Ok(pods) if pods.iter().filter(|pod| !before.contains(pod)).count() < wanted => None,
                    ended => Some(ended),
                })
            })??;
        }
        self.ensemble.wait_until_ready()?;
        self.unkilled_pods().map(drop)
    }

    /// Frees the disk of the machine: the volume of a replaced member outlives its namespace.
    fn delete_kept_volumes(&self) -> Result<()> {
        let patch = json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}}).to_string();
        let kept = self.ensemble.object()?["status"]["keptVolumes"].take();
        let mut names = kept.as_array().into_iter().flatten().filter_map(|name| name.as_str());
        names.try_for_each(|name| self.scenario.kubectl.call(["patch", "pv", name, "--patch", &patch]).run())
    }

    /// Returns the names and UIDs of the members' pods. Fails if a container in the namespace was killed or restarted.
    fn unkilled_pods(&self) -> Result<Vec<(String, String)>> {
        for pod in self.scenario.get("pods")?["items"].as_array().into_iter().flatten() {
            let container = &pod["status"]["containerStatuses"][0];
            let is_killed =
                container["restartCount"].as_u64() > Some(0) || container.to_string().contains("OOMKilled");
            ensure!(!is_killed, "{} was killed: {container:#}", pod["metadata"]["name"]);
        }
        Ok(uids(&self.ensemble.pods()?))
    }
}
