//! Debian's Prometheus as a process of the test, on the loopback address.

use std::fs;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tempfile::TempDir;
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::packages::install_without_services;
use zke_e2e::scenario::Scenario;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::monitoring::objects::{list, text};

pub fn install() -> Result<()> {
    let progress = Progress::default();
    install_without_services(&[("prometheus", "prometheus"), ("curl", "curl")], &progress)?;
    // Only some releases of Debian include `promtool` in the package `prometheus`.
    install_without_services(&[("promtool", "promtool")], &progress)
}

pub struct Prometheus {
    _process: Running,
    _folder: TempDir,
    address: String,
    /// The start time, in seconds since the Unix epoch.
    pub started_s: u64,
}

impl Prometheus {
    /// Starts Prometheus with rules that wait for seconds instead of minutes, and waits until it has scraped every
    /// target.
    pub fn start(scenario: &Scenario, scrape_configs: &Value, rules: &[Value]) -> Result<Self> {
        let mut rules = rules.to_vec();
        for rule in &mut rules {
            rule["for"] = json!("2s");
            rule["expr"] =
                json!(text(&rule["expr"]).replace("offset 1m", "offset 6s").replace("[2m]", "[6s]"));
        }
        let folder = TempDir::new()?;
        let group = json!({"name": "zkensemble", "interval": "1s", "rules": rules});
        fs::write(folder.path().join("rules.yml"), json!({"groups": [group]}).to_string())?;
        let config = json!({"rule_files": ["rules.yml"], "scrape_configs": scrape_configs});
        fs::write(folder.path().join("config.yml"), config.to_string())?;
        let (address, log) = (format!("127.0.0.1:{}", free_ports(1)?[0]), scenario.file("prometheus.log"));
        let process = attached()
            .args(["prometheus", "--config.file=config.yml", "--storage.tsdb.path=data"])
            .args(["--web.listen-address", &address])
            .current_dir(folder.path())
            .stderr(fs::File::create(&log)?)
            .spawn()?;
        let started_s = UNIX_EPOCH.elapsed()?.as_secs();
        let prometheus = Self { _process: Running(process), _folder: folder, address, started_s };
        let scraped = || Ok((prometheus.query("up == 1")?.len() == 4).then_some(()));
        wait_for("three members and the operator in Prometheus", READY_LIMIT, scraped)
            .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
        Ok(prometheus)
    }

    pub fn query(&self, query: &str) -> Result<Vec<Value>> {
        Ok(list(&self.get("query", &[format!("query={query}")])?["result"]).to_vec())
    }

    /// Returns the series from the start of Prometheus until `end_s`.
    pub fn history(&self, query: &str, end_s: u64) -> Result<Vec<Value>> {
        let start = format!("start={}", self.started_s);
        let parameters = [format!("query={query}"), start, format!("end={end_s}"), "step=2".to_owned()];
        Ok(list(&self.get("query_range", &parameters)?["result"]).to_vec())
    }

    pub fn get(&self, path: &str, parameters: &[String]) -> Result<Value> {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let call = Program::new("curl").args(["--silent", "--show-error", "--noproxy", "*", "--get", &url]);
        let call = call.args(parameters.iter().flat_map(|parameter| ["--data-urlencode", parameter]));
        let mut answer: Value = serde_json::from_str(&call.output()?)?;
        ensure!(answer["status"] == "success", "{parameters:?}: {answer}");
        Ok(answer["data"].take())
    }
}
