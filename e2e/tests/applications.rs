//! Real applications keep working while their ensemble changes. Each gets only the settings of the manual.
//!
//! Solr and Curator's recipes run in pods. The others run on this machine, which reaches the Service but cannot resolve
//! the names of the members.

pub mod curator;
mod flink;
mod go;
pub mod host;
mod kafka;
pub mod solr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, uids};
use zke_e2e::rules::{LARGE_MIB, Rules, SMALL_MIB};
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, section};

use crate::security::client::{MOUNT, Mounted};
use curator::{Outside, Recipes};
use flink::Flink;
use host::Host;
use kafka::Broker;
use solr::Solr;

const PAGE: &str = "docs/tasks/kafka-solr.md";

pub trait Application {
    /// Waits until the application has done new work. Fails if one of its processes has ended.
    fn works(&mut self, step: &str) -> Result<()>;
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only applications"]
fn with_only_the_connection_string() -> Result<()> {
    let scenario = open("applications")?;
    document::run_commands(&scenario, &["kubectl apply --filename examples/quickstart.yaml".to_owned()])?;
    let ensemble = Ensemble::existing(&scenario, "quickstart");
    ensemble.wait_until_ready()?;
    let host = Host::new(&scenario, &["quickstart-client"])?;
    let members = scenario.get("configmaps/quickstart-discovery")?["data"]["ZOOKEEPER"].take();
    let mut solr = Solr::start(&scenario, members.as_str().context("no hosts")?, None)?;
    let mut recipes = Recipes::start(&scenario, "quickstart-client:2181", None)?;
    let mut outside = Outside::start(&host, &[], "quickstart-client:2181")?;
    let mut flink = Flink::start(&host, None)?;
    let mut kafka = Broker::plain(&host)?;
    change(&ensemble, &mut [&mut outside, &mut flink, &mut kafka, &mut solr, &mut recipes])?;
    solr.expect_green_status()?;
    kafka.expect_acl("-e quickstart", "world:anyone:cdrwa")?;
    flink.restores_after_a_kill()?;
    recipes.finish()
}

#[test]
#[ignore = "needs the local cluster: cargo xtask test --only applications"]
fn with_tls_and_a_login() -> Result<()> {
    let scenario = open("secure-applications")?;
    document::run(&scenario, crate::security::PAGE)?;
    let ensemble = Ensemble::existing(&scenario, "secure");
    let host = Host::new(&scenario, &["secure-client"])?;
    let (app, admin) =
        (Mounted::secret(&scenario, "secure-app")?, Mounted::secret(&scenario, "secure-admin")?);
    let options = Vec::from_iter(app.java_options(&scenario)?.iter().map(|option| app.here(option)));
    let mut solr = Solr::start(&scenario, &admin.text("hosts")?, Some("secure-admin"))?;
    let mut recipes = Recipes::start(&scenario, &app.text("hosts")?, Some("secure-app"))?;
    let mut outside = Outside::start(&host, &options, "secure-client:2281")?;
    let mut flink = Flink::start(&host, Some(&app))?;
    let (mut kafka, mut second) =
        (Broker::with_certificate(&host, &app)?, Broker::with_password(&host, &admin)?);
    change(&ensemble, &mut [&mut outside, &mut flink, &mut kafka, &mut second, &mut solr, &mut recipes])?;
    kafka.expect_acl("-e secure --super", "x509:CN=app")?;
    second.expect_acl("-e secure --super", "sasl:admin")?;
    recipes.finish()
}

/// Opens a namespace for five members, two pods with Java, and Solr's client.
fn open(name: &str) -> Result<Scenario> {
    Scenario::under(name, Rules::for_ensembles(&[5]).room_for(2, LARGE_MIB).room_for(1, SMALL_MIB))
}

/// Updates the ensemble, kills its leader, and scales it from three members to five and back.
fn change(ensemble: &Ensemble<'_>, applications: &mut [&mut dyn Application]) -> Result<()> {
    let mut after = |step: &str| {
        ensemble.wait_until_ready()?;
        applications
            .iter_mut()
            .try_for_each(|application| application.works(step))
            .context(step.to_owned())?;
        println!("all applications work after the {step}");
        anyhow::Ok(())
    };
    after("start")?;
    let pods = uids(&ensemble.pods()?);
    ensemble.patch(&json!({"spec": {
        "podTemplate": {"metadata": {"labels": {"updated": "yes"}}},
        "server": {"fourLetterWords": solr::WORDS},
    }}))?;
    after("update")?;
    ensure!(uids(&ensemble.pods()?).iter().all(|pod| !pods.contains(pod)), "a member was not restarted");
    ensemble.kill_leader()?;
    after("kill")?;
    for (step, members) in [("growth", 5), ("shrink", 3)] {
        ensemble.scale(members)?;
        ensemble.wait_for_pods(members as usize)?;
        after(step)?;
    }
    Ok(())
}

/// Returns the code blocks of a section of the page.
fn blocks_of<const N: usize>(scenario: &Scenario, heading: &str, language: &str) -> Result<[String; N]> {
    let page = document::read(scenario, PAGE)?;
    let found = blocks(section(&page, heading).unwrap_or_default(), language);
    found.try_into().ok().with_context(|| format!("{heading} of {PAGE} must have {N} blocks of {language}"))
}

/// Starts a pod whose first container runs Java. With the Secret of a ZkUser, it gets the manual's settings for it.
fn start_pod(scenario: &Scenario, name: &str, mut spec: Value, secret: Option<&str>) -> Result<()> {
    if let Some(secret) = secret {
        let options = Mounted::secret(scenario, secret)?.java_options(scenario)?.join(" ");
        spec["volumes"] = json!([{"name": "user", "secret": {"secretName": secret}}]);
        spec["containers"][0]["volumeMounts"] = json!([{"name": "user", "mountPath": MOUNT}]);
        spec["containers"][0]["env"] = json!([{"name": "JAVA_TOOL_OPTIONS", "value": options}]);
    }
    spec["restartPolicy"] = json!("Never");
    let metadata = json!({"name": name, "labels": {"zookeeper-client": "true"}});
    scenario.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})).map(drop)
}
