//! The interface of a running zkd: metrics, HTTP routes with their JSON fields, and its own keys in `zoo.cfg`.

use std::net::SocketAddr;
use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::NamedTempFile;
use zke_kit::ensemble::Ensemble;
use zke_kit::ports::free_ports;
use zke_kit::program::Program;
use zke_kit::server;
use zke_releases::Interface;
use zke_test_client::raw::{self, Raw};

use crate::answers::call;

/// The requests to try. A router cannot list its routes, so add new ones here before a release.
const REQUESTS: &str = include_str!("requests.txt");
/// Configurations with all keys that begin with `zke.`, except `zke.keytab`, which only the build with Kerberos accepts.
/// Empty lines separate them, because some keys have no effect beside others.
const OWN_KEYS: &str = include_str!("own-keys.cfg");
/// The serving lease is a third of `minSessionTimeout`: long enough for a busy machine.
const SETTINGS: &str = "minSessionTimeout=30000\nzke.console=write\nadmin.serverAddress=127.0.0.1";

#[test]
fn released_metrics_routes_and_own_keys_still_exist() -> Result<()> {
    describe(&crate::present_zkd()?)?.iter().try_for_each(Interface::expect_compatible)
}

#[test]
fn released_metrics_and_fields_of_following_still_exist() -> Result<()> {
    crate::fixtures::describe_following(&crate::present_zkd()?)?.expect_compatible()
}

/// Describes all three members of an ensemble, because the leader and the followers report different figures.
pub fn describe(zkd: &Path) -> Result<[Interface; 3]> {
    let mut servers = Ensemble::configure(&server::zkd(zkd), 3, SETTINGS, &env::temp_dir())?;
    let ports = free_ports(3)?;
    for (server, port) in servers.iter().zip(&ports) {
        server.edit(|text| text.replace("admin.enableServer=false", &format!("admin.serverPort={port}")))?;
    }
    // The command `environment` has fields for these variables only if they are set.
    servers.iter_mut().try_for_each(|server| server.launch_in(&[("HOME", "/"), ("USER", "zkd")]))?;
    servers.wait_serving()?;
    let (mut metrics, mut routes) = (Interface::new("zkd-metrics"), Interface::new("zkd-http"));
    for (number, (server, port)) in servers.iter().zip(ports).enumerate() {
        let (mut client, _) = Raw::connect(server.address);
        let path = format!("/app{number}");
        call(&mut client, raw::create(&path, "data", 1))?;
        call(&mut client, raw::watching(raw::get(&path)))?;
        let address = SocketAddr::new(server.address.ip(), port);
        metrics.add_metrics(&fetch(address, "GET /metrics")?.1);
        for request in REQUESTS.lines() {
            add_route(&mut routes, address, request)?;
        }
    }
    Ok([metrics, routes, own_keys(zkd)?])
}

fn add_route(routes: &mut Interface, address: SocketAddr, request: &str) -> Result<()> {
    let (mut status, mut body) = fetch(address, request)?;
    // The console has its own port since 0.7.0, and its former address names it.
    if let Some(port) = body.split("open http://localhost:").nth(1).and_then(|rest| rest.split('/').next()) {
        (status, body) = fetch(SocketAddr::new(address.ip(), port.parse()?), request)?;
    }
    if [404, 405].contains(&status) || body.contains("Unknown command") {
        return Ok(());
    }
    routes.add(request.to_owned());
    if let Ok(Value::Object(mut fields)) = serde_json::from_str(&body) {
        // A command that failed in a release may succeed now.
        fields.entry("error").and_modify(|error| *error = Value::Null);
        // These names contain the names of znodes.
        fields.retain(|name, _| !name.ends_with("_per_namespace"));
        let answer = Value::Object(fields);
        // A short name of a command has the same fields as its full name.
        let command = answer["command"].as_str().unwrap_or(request);
        routes.add(format!("{request}: answers {command}"));
        routes.add_json(command, &answer);
    }
    Ok(())
}

/// Returns the status and the body. `request` is a method and a path.
pub fn fetch(address: SocketAddr, request: &str) -> Result<(u16, String)> {
    let mut raw = Raw::dial(address);
    let headers = format!("Host: {address}\r\nOrigin: http://{address}\r\nSec-Fetch-Site: same-origin");
    raw.write(format!("{request} HTTP/1.0\r\n{headers}\r\nContent-Length: 0\r\n\r\n").as_bytes());
    let answer = raw.rest();
    let (head, body) = answer.split_once("\r\n\r\n").with_context(|| format!("{request} has no answer"))?;
    Ok((head.split(' ').nth(1).unwrap_or_default().parse()?, body.to_owned()))
}

fn own_keys(zkd: &Path) -> Result<Interface> {
    let file = NamedTempFile::new()?;
    let check = |configuration| {
        fs::write(&file, configuration)?;
        Program::new(zkd).arg("check").arg(file.path()).output()
    };
    let report = OWN_KEYS.split("\n\n").map(check).collect::<Result<String>>()?;
    let used = report.lines().filter(|line| !line.contains("NO EFFECT") && !line.contains("UNKNOWN"));
    let mut keys = Interface::new("zoo-cfg-own-keys");
    for (key, _) in used.filter_map(|line| line.split_once(": zke.")?.1.split_once('=')) {
        keys.add(format!("zke.{key}"));
    }
    Ok(keys)
}
