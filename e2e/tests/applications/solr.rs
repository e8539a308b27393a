//! A real node of SolrCloud in a pod.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_e2e::clients::PYTHON;
use zke_e2e::document;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::old_servers::OldServers;
use zke_e2e::scenario::{Scenario, python_pod_spec};
use zke_kit::wait::wait_for;

use super::{Application, PAGE, start_pod};

/// The four-letter words that the manual allows for Solr's status page.
pub const WORDS: [&str; 4] = ["ruok", "srvr", "mntr", "conf"];

const GET: &str = "
import sys
from urllib.request import Request, urlopen
request = Request('http://127.0.0.1:8983/solr/' + sys.argv[1], sys.argv[2].encode() or None, {'Content-Type': 'application/json'})
print(urlopen(request).read().decode())";

pub struct Solr<'a> {
    scenario: &'a Scenario,
    steps: usize,
}

impl<'a> Solr<'a> {
    pub fn start(scenario: &'a Scenario, hosts: &str, secret: Option<&str>) -> Result<Self> {
        // Solr's start script sets this property for `ZK_CREATE_CHROOT`.
        let mut pod =
            OldServers::prepare(scenario, "")?.pod("SolrNode", &["-Xmx400m", "-DcreateZkChroot=true"]);
        if let Some(last) = pod["containers"][0]["args"].as_array_mut().and_then(|args| args.last_mut()) {
            *last = json!(format!("{hosts}/solr"));
        }
        scenario.import_clients()?;
        start_pod(scenario, "solr", with_client(pod), secret)?;
        solr(scenario, "admin/collections?action=CREATE&name=orders&numShards=2", "")?;
        Ok(Self { scenario, steps: 0 })
    }

    pub fn expect_green_status(&self) -> Result<()> {
        ensure!(document::read(self.scenario, PAGE)?.contains(&format!("[{}]", WORDS.join(", "))));
        let status = solr(self.scenario, "admin/zookeeper/status", "")?["zkStatus"].take();
        let is_green = status["status"] == "green" && status["errors"].is_null();
        ensure!(is_green && status["ensembleSize"] == 3, "{status:#}");
        Ok(())
    }
}

impl Application for Solr<'_> {
    /// A new collection needs the overseer, and so the node's session.
    fn works(&mut self, step: &str) -> Result<()> {
        solr(self.scenario, &format!("admin/collections?action=CREATE&name={step}&numShards=1"), "")?;
        solr(self.scenario, "orders/update?commit=true", &json!([{"id": step}]).to_string())?;
        self.steps += 1;
        let found = solr(self.scenario, "orders/select?q=*:*", "")?;
        ensure!(found["response"]["numFound"] == self.steps, "{found}");
        Ok(())
    }
}

/// Adds the container from which [`solr`] sends its requests.
pub fn with_client(mut pod: Value) -> Value {
    let client = python_pod_spec(&["-c", "import time; time.sleep(1e6)"]);
    pod["containers"] = json!([pod["containers"][0], client["containers"][0]]);
    pod["restartPolicy"] = json!("Never");
    pod
}

/// Repeats a request until the pod `solr` accepts it.
pub fn solr(scenario: &Scenario, request: &str, body: &str) -> Result<Value> {
    let exec =
        ["--namespace", &scenario.namespace, "exec", "solr", "--container=python", "--", PYTHON, "-c", GET];
    wait_for(request, READY_LIMIT, || {
        Ok(Some(serde_json::from_str(&scenario.kubectl.call(exec).args([request, body]).output()?)?))
    })
}
