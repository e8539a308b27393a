//! Chooses the proxy for the API server, as kubectl does.
//!
//! The choice of kube 5.0 is not used, because it compares `NO_PROXY` with the proxy instead of the API server.

use std::env;
use std::net::IpAddr;

use anyhow::{Context as _, Result};
use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::config::Kubeconfig;

/// Returns the proxy for `server`, the API server of `context` or of the current context.
pub fn choose(kubeconfig: &Kubeconfig, context: Option<&str>, server: &Uri) -> Result<Option<Uri>> {
    let from_variables = || {
        let no_proxy = variable("NO_PROXY").unwrap_or_default();
        variable("HTTPS_PROXY").filter(|_| !is_direct(server, &no_proxy))
    };
    let Some(proxy) = of_cluster(kubeconfig, context).or_else(from_variables) else { return Ok(None) };
    let proxy = if proxy.contains("://") { proxy } else { format!("http://{proxy}") };
    proxy.parse::<Uri>().map(Some).context("cannot read the URL of the proxy")
}

fn of_cluster(kubeconfig: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let name = context.or(kubeconfig.current_context.as_deref())?;
    let context = kubeconfig.contexts.iter().find(|one| one.name == name)?.context.as_ref()?;
    let cluster = kubeconfig.clusters.iter().find(|one| one.name == context.cluster)?.cluster.as_ref()?;
    cluster.proxy_url.clone().filter(|url| !url.is_empty())
}

fn variable(name: &str) -> Option<String> {
    let read = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
    read(name).or_else(|| read(&name.to_lowercase()))
}

/// Whether `HTTPS_PROXY` does not apply to `server`.
fn is_direct(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    if host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
        return true;
    }
    // The matcher accepts no ports and no `*.`, and its `*` matches no IP address.
    let port = format!(":{}", server.port_u16().unwrap_or(443));
    let entries = no_proxy.split(',').map(|entry| match entry.trim() {
        "*" => host,
        entry => entry.strip_suffix(port.as_str()).unwrap_or(entry).trim_start_matches('*'),
    });
    let matcher = Matcher::builder().https("proxy").no(entries.collect::<Vec<_>>().join(",")).build_lossy();
    matcher.intercept(server).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_has_the_forms_that_kubectl_accepts() {
        for (server, no_proxy, expected) in [
            ("https://rancher.corp.example/k8s/clusters/c-1", "other, corp.example", true),
            ("https://api.corp.example:6443", "*.corp.example", true),
            ("https://api.corp.example:6443", "api.corp.example:6443", true),
            ("https://api.corp.example:6443", "api.corp.example:443", false),
            ("https://api.corp.example:6443", "", false),
            ("https://10.0.0.1:6443", "*", true),
            ("https://[::1]:6443", "", true),
            ("http://api.corp.example:8001", "", true),
        ] {
            assert_eq!(is_direct(&server.parse().unwrap(), no_proxy), expected, "{server}: {no_proxy}");
        }
    }
}
