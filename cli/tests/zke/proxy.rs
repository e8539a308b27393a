//! The proxy for the API server.

use anyhow::Result;

use crate::zke::shell::Shell;

/// A proxy with this scheme is refused by name, so the output shows the choice without a network.
const PROXY: &str = "ftp://proxy.invalid";
const DIRECT: &str = "cannot list zkensembles";

#[test]
fn no_proxy_is_compared_with_the_api_server() -> Result<()> {
    let shell = Shell::new("", "--kubeconfig config --request-timeout 1s")?;
    for (cluster, no_proxy, expected) in [
        ("server: 'https://0.0.0.0:1'", "0.0.0.0/8", DIRECT),
        ("server: 'https://127.0.0.1:1'", "other", DIRECT),
        ("server: 'https://0.0.0.0:1'", "proxy.invalid", PROXY),
        ("server: 'https://127.0.0.1:1', proxy-url: 'ftp://own.invalid'", "*", "ftp://own.invalid"),
    ] {
        let clusters = format!("clusters: [{{name: c, cluster: {{{cluster}}}}}]");
        let contexts = "contexts: [{name: x, context: {cluster: c}}]";
        shell.write("config", &format!("{clusters}\n{contexts}\ncurrent-context: x\n"))?;
        let line = format!("export HTTPS_PROXY={PROXY} NO_PROXY='{no_proxy}'; zke status");
        shell.expect(&line, &[expected, "[exit"])?;
    }
    Ok(())
}
