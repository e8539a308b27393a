//! The real controllers of cert-manager, for the namespace of one test.
//!
//! They sign with Issuers of the kinds `selfSigned` and `ca`. There are no ClusterIssuers and no webhook. The CRDs stay
//! installed, because another test may be using them.

use std::fs::File;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::ensemble::READY_LIMIT;
use crate::go;
use crate::kubectl::condition;
use crate::scenario::Scenario;

/// cert-manager in a scenario's namespace. It is stopped when this value is dropped.
#[derive(Debug)]
pub struct CertManager<'a> {
    scenario: &'a Scenario,
    _controllers: Running,
}

impl<'a> CertManager<'a> {
    /// Installs the CRDs, starts the controllers, and creates the Issuer `selfsigned`.
    pub fn start(scenario: &'a Scenario) -> Result<Self> {
        let mut controllers = attached();
        controllers.arg(go::cert_manager(&scenario.checkout, &Progress::default())?);
        controllers
            .args(["--namespace", &scenario.namespace, "--kubeconfig"])
            .arg(scenario.cluster.kubeconfig());
        // cert-manager resolves the paths in a kubeconfig against the working directory.
        controllers.current_dir(scenario.cluster.state());
        let crds = go::cert_manager_crds(&scenario.checkout)?;
        scenario.kubectl.call(["apply", "--server-side", "--filename"]).arg(crds).run()?;
        let issuer = json!({
            "apiVersion": "cert-manager.io/v1", "kind": "Issuer", "metadata": {"name": "selfsigned"},
            "spec": {"selfSigned": {}},
        });
        wait_for("the kinds of cert-manager", READY_LIMIT, || scenario.apply(&issuer).map(Some))?;
        let log = scenario.file("cert-manager.log");
        let started =
            Self { scenario, _controllers: Running(controllers.stderr(File::create(&log)?).spawn()?) };
        started
            .wait_until_ready("issuer/selfsigned", |_| true)
            .with_context(|| format!("see {}", log.display()))?;
        Ok(started)
    }

    /// Renews a Certificate as `cmctl renew` does, and waits until its Secret has the new one.
    pub fn renew(&self, certificate: &str) -> Result<()> {
        let object = format!("certificate/{certificate}");
        let before = self.wait_until_ready(&object, Value::is_number)?;
        let issuing = json!({"type": "Issuing", "status": "True", "reason": "ManuallyTriggered"});
        let patch = json!([{"op": "add", "path": "/status/conditions/-", "value": issuing}]);
        self.scenario.run(&format!("patch {object} --subresource=status --type=json --patch={patch}"))?;
        self.wait_until_ready(&object, |revision| *revision != before).map(drop)
    }

    /// Waits until an object is Ready with a revision that `is_wanted` accepts, and returns the revision.
    fn wait_until_ready(&self, object: &str, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
        wait_for(&format!("a Ready {object}"), READY_LIMIT, || {
            let found = self.scenario.json(&format!("get {object}"))?;
            let is_ready =
                condition(&found, "Ready") == Some("True") && condition(&found, "Issuing").is_none();
            Ok(is_ready.then(|| found["status"]["revision"].clone()).filter(&is_wanted))
        })
    }
}
