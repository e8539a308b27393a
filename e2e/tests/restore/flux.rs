//! The real Flux applies `examples/gitops/zookeeper-bucket` again after its namespace was deleted.

use anyhow::{Result, ensure};
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::network::HOST;
use zke_e2e::scenario::Scenario;
use zke_kit::stores::{BUCKET, SECRET_KEY, Store};
use zke_kit::wait::wait_for;

use crate::flux::Flux;
use crate::restore::buckets::{destination, encryption};
use crate::restore::{text, zke};

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only git-ops"]
fn flux_brings_the_data_back_after_the_namespace_was_deleted() -> Result<()> {
    let (scenario, store) = (Scenario::visit("zookeeper")?, Store::s3_on(HOST)?);
    let flux = start(&scenario, &store)?;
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

fn start<'a>(scenario: &'a Scenario, store: &Store) -> Result<Flux<'a>> {
    let mut flux = Flux::start(scenario, &["source", "kustomize"])?;
    flux.create_namespace("zookeeper")?;
    let (examples, endpoint, git) = (scenario.checkout.path("examples/gitops"), store.endpoint(), &flux.git);
    // The operator is installed already. The quota has room for the members and one small Job.
    flux.commit(&format!(
        r#"cp -r '{0}/flux' .; cp -r '{0}/zookeeper-bucket' zookeeper
        rm flux/operator.yaml
        sed -i '/healthChecks/,$d; s,https://git.example.com,http://{git},; s/nterval: .*/nterval: 10s/; s/timeout: .*/timeout: 30s/' flux/*
        sed -i 's,zk-backups,{BUCKET},; s,region: .*,endpoint: "{endpoint}",' zookeeper/*
        echo '  resources: {{requests: {{memory: 64Mi}}, limits: {{memory: 512Mi}}}}' >>zookeeper/ensemble.yaml
        kubectl create quota team --hard=limits.memory=1792Mi --dry-run=client --output=yaml >zookeeper/quota.yaml"#,
        examples.display()
    ))?;
    flux.run("kubectl apply --filename platform.git/flux/root.yaml")?;
    Ok(flux)
}
