//! Kubeconfigs with a plugin that counts its runs.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zke_kit::server::SERVE_LIMIT;
use zke_kit::wait::wait_for;
use zke_test_ca::{Certified, for_hosts};

use crate::zke::shell::Shell;

/// Prints the credential, with the number of this run in place of `%`.
const PLUGIN: &str = r#"echo >>runs; printf %s "$OUTPUT" | sed "s/%/$(wc -l <runs)/""#;

/// Returns the headers of the first request, and how often the plugin ran before it.
fn first_request(status: &Value) -> Result<(Vec<String>, usize)> {
    let (shell, listener) = (Shell::new("", "--kubeconfig config")?, TcpListener::bind("127.0.0.1:0")?);
    let variable = json!({"name": "OUTPUT", "value": json!({"status": status}).to_string()});
    let config = json!({
        "clusters": [{"name": "c", "cluster": {"server": format!("http://{}", listener.local_addr()?)}}],
        "users": [{"name": "u", "user": {"exec": {"command": "sh", "args": ["-c", PLUGIN], "env": [variable]}}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    });
    shell.write("config", &config.to_string())?;
    let _zke = shell.start("output", "status")?;
    listener.set_nonblocking(true)?;
    let (stream, _) = wait_for("a request", SERVE_LIMIT, || Ok(listener.accept().ok()))?;
    let headers = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    Ok((headers.collect(), shell.run("cat runs")?.len()))
}

#[test]
fn a_plugin_runs_again_only_when_its_token_has_expired() -> Result<()> {
    for (end, expected) in [(None, 1), (Some("2999-01-01T00:00:00Z"), 1), (Some("2001-01-01T00:00:00Z"), 2)] {
        let (headers, runs) = first_request(&json!({"token": "token-%", "expirationTimestamp": end}))?;
        ensure!(runs == expected, "{runs} runs for a token until {end:?}");
        ensure!(headers.contains(&format!("authorization: Bearer token-{expected}")), "{headers:?}");
    }
    Ok(())
}

#[test]
fn a_plugin_that_returns_a_certificate_runs_once() -> Result<()> {
    let own = Certified::self_signed(for_hosts(&[]));
    let key = own.pem_with_key().replace(&own.pem(), "");
    let (_, runs) = first_request(&json!({"clientCertificateData": own.pem(), "clientKeyData": key}))?;
    ensure!(runs == 1, "{runs} runs");
    Ok(())
}
