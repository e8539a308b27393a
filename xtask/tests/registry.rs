//! A real image registry on a loopback address, without TLS.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use zke_e2e::packages::install_without_services;
use zke_kit::ports::free_ports;
use zke_kit::process::{Running, attached};
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

/// Installs a registry and skopeo. Serves the same images at the returned address here and in each of these network
/// namespaces.
pub fn start(folder: &Path, networks: &[String]) -> Result<(Vec<Running>, String)> {
    install_without_services(
        &[("skopeo", "skopeo"), ("docker-registry", "docker-registry")],
        &Progress::default(),
    )?;
    let (address, config) = (format!("127.0.0.1:{}", free_ports(1)?[0]), folder.join("registry.yml"));
    let storage = json!({"filesystem": {"rootdirectory": folder.join("registry")}});
    fs::write(&config, json!({"version": "0.1", "storage": storage, "http": {"addr": address}}).to_string())?;
    let mut servers = Vec::new();
    for network in networks.iter().map(Some).chain([None]) {
        let mut serve = attached();
        if let Some(network) = network {
            serve.args(["nsenter", &format!("--net={network}")]);
        }
        serve.args(["docker-registry", "serve"]).arg(&config).stdout(Stdio::null()).stderr(Stdio::null());
        servers.push(Running(serve.spawn()?));
    }
    wait_for("the registry", Duration::from_secs(120), || Ok(Some(TcpStream::connect(&address)?)))?;
    Ok((servers, address))
}
