//! Real clients that use the Secrets of an ensemble.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use zke_e2e::document;
use zke_e2e::ensemble::{Ensemble, READY_LIMIT};
use zke_e2e::scenario::Scenario;
use zke_kit::document::{blocks, section};
use zke_kit::java::Java;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

/// The folder in which the manual mounts a Secret.
pub const MOUNT: &str = "/etc/zookeeper";

/// A copy of a Secret, as a pod would mount it.
pub struct Mounted(PathBuf);

impl Mounted {
    /// Copies a Secret. Each version gets its own folder.
    pub fn secret(scenario: &Scenario, name: &str) -> Result<Self> {
        let secret = wait_for(name, READY_LIMIT, || scenario.get(&format!("secrets/{name}")).map(Some))?;
        let folder = scenario.file(secret["metadata"]["resourceVersion"].as_str().context("no version")?);
        fs::create_dir_all(&folder)?;
        for (key, value) in secret["data"].as_object().context("the Secret is empty")? {
            let decode = Program::new("base64").arg("--decode").input(value.as_str().unwrap_or_default());
            fs::write(folder.join(key), decode.output()?)?;
        }
        Ok(Self(folder))
    }

    pub fn file(&self, key: &str) -> PathBuf {
        self.0.join(key)
    }

    pub fn text(&self, key: &str) -> Result<String> {
        Ok(fs::read_to_string(self.file(key))?)
    }

    /// Replaces the folder in which the manual mounts a Secret with this copy.
    pub fn here(&self, text: &str) -> String {
        text.replace(MOUNT, &self.0.to_string_lossy())
    }

    /// The manual's system properties for this kind of user, as options for Java in a pod.
    pub fn java_options(&self, scenario: &Scenario) -> Result<Vec<String>> {
        let page = document::read(scenario, crate::security::PAGE)?;
        let properties =
            blocks(section(&page, crate::security::FIRST_SECTION).unwrap_or_default(), "properties")
                .join("\n");
        let applies = |line: &&str| {
            line.split_once('=')
                .is_some_and(|(_, value)| !value.starts_with('/') || Path::new(&self.here(value)).exists())
        };
        Ok(properties.lines().filter(applies).map(|line| format!("-D{line}")).collect())
    }
}

/// The settings of a kazoo client.
#[derive(Clone)]
pub struct Kazoo<'a> {
    scenario: &'a Scenario,
    pub hosts: String,
    pub options: Value,
}

impl<'a> Kazoo<'a> {
    pub fn new(scenario: &'a Scenario, ensemble: &Ensemble<'_>, port: u16) -> Result<Self> {
        let hosts = ensemble.member_addresses()?.replace(":2181", &format!(":{port}"));
        Ok(Self { scenario, hosts, options: json!({}) })
    }

    pub fn trusting(&self, secret: &Mounted) -> Self {
        self.with("use_ssl", json!(true)).with("ca", json!(secret.file("ca.crt")))
    }

    pub fn showing(&self, secret: &Mounted) -> Self {
        self.with("certfile", json!(secret.file("tls.crt"))).with("keyfile", json!(secret.file("tls.key")))
    }

    pub fn auth(&self, scheme: &str, credentials: &str) -> Self {
        self.with("auth_data", json!([[scheme, credentials]]))
    }

    fn with(&self, option: &str, value: Value) -> Self {
        let mut changed = self.clone();
        changed.options[option] = value;
        changed
    }

    /// Checks the output of `login.py`.
    pub fn is(&self, expected: &str) -> Result<()> {
        let found =
            self.scenario.script("login.py").arg(&self.hosts).arg(self.options.to_string()).output()?;
        ensure!(found.trim() == expected, "{} at {} is {found}, not {expected}", self.options, self.hosts);
        Ok(())
    }
}

/// Runs ZooKeeper's command line with the properties of the documentation. It checks the members' host names.
pub fn java(scenario: &Scenario, ensemble: &Ensemble<'_>, secret: &Mounted, typed: &str) -> Result<String> {
    let (hosts, addresses) = (secret.text("hosts")?, ensemble.member_addresses()?);
    let lines =
        addresses.split(',').zip(hosts.split(',')).map(|(address, host)| format!("{address} {host}\n"));
    let dns = scenario.file("hosts");
    fs::write(&dns, lines.collect::<String>().replace(":2181", "").replace(":2281", ""))?;
    let project = Java::build(&scenario.checkout.path("e2e/java"), &Progress::default())?;
    Program::new("java")
        .arg(format!("-Djdk.net.hosts.file={}", dns.display()))
        .args(secret.java_options(scenario)?.iter().map(|option| secret.here(option)))
        .args(&project.command("org.apache.zookeeper.ZooKeeperMain")[1..])
        .args(["-timeout", "120000", "-waitforconnection", "-server", &hosts])
        .input(format!("{typed}\nquit\n"))
        .within(READY_LIMIT)
        .output()
}

/// Returns what OpenSSL prints about a connection with this client certificate.
pub fn handshake(address: &str, secret: &Mounted) -> Result<String> {
    let command = format!(
        "echo srvr | openssl s_client -ign_eof -connect {address} -cert tls.crt -key tls.key 2>&1 || true"
    );
    Program::new("sh").args(["-c", &command]).directory(&secret.0).output()
}
