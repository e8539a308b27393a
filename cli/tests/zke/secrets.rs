//! An error names the fault of a file with credentials, and quotes none of them.

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zke_kit::ports::free_ports;
use zke_test_ca::{Certified, for_hosts};

use crate::zke::shell::Shell;

const KEY: &str = "-----BEGIN PRIVATE KEY----- sesame";

fn expect_refusal(shell: &Shell, line: &str, cause: &str) -> Result<()> {
    let output = shell.expect(line, &[cause, "[exit"])?;
    ensure!(!output.contains("sesame") && !output.contains("115, 101, 115"), "{output}");
    Ok(())
}

#[test]
fn a_faulty_kubeconfig_is_not_quoted() -> Result<()> {
    let (shell, port) = (Shell::new("", "--kubeconfig config")?, free_ports(1)?[0]);
    let certificate = STANDARD.encode(Certified::self_signed(for_hosts(&[])).pem());
    let with_key = |key: &str| format!("client-certificate-data: {certificate}, {key}");
    let plugin = |script: &str| {
        format!("exec: {{command: sh, args: [-c, '{script}'], env: [{{name: A, value: sesame}}]}}")
    };
    for (cluster, user, cause) in [
        ("", "token: sesame ]".to_owned(), "at line 4"),
        ("", "exec: sesame".to_owned(), "at line 4"),
        ("", "tokenFile: sesame".to_owned(), "tokenFile"),
        ("", plugin("echo $A; exit 3"), "exit status: 3"),
        ("", plugin("echo $A"), "no valid credential"),
        ("", with_key(&format!("client-key-data: {}", STANDARD.encode(KEY))), "not valid PEM"),
        ("", with_key("client-key: sesame"), "client-key"),
        ("proxy-url: 'ftp://al:sesame@127.0.0.1'", String::new(), "ftp://127.0.0.1"),
    ] {
        let config = format!(
            "clusters: [{{name: c, cluster: {{server: 'https://127.0.0.1:{port}', {cluster}}}}}]\n\
             contexts: [{{name: x, context: {{cluster: c, user: u}}}}]\ncurrent-context: x\n\
             users: [{{name: u, user: {{{user}}}}}]\n"
        );
        shell.write("config", &config)?;
        expect_refusal(&shell, "zke status", cause)?;
    }
    expect_refusal(&shell, "command zke status --kubeconfig \"$(cat config)\"", "its path is needed")
}

#[test]
fn a_faulty_pem_file_is_not_quoted() -> Result<()> {
    let shell = Shell::new("", &format!("--hosts 127.0.0.1:{}", free_ports(1)?[0]))?;
    shell.write("key", KEY)?;
    shell.write("own", &format!("\u{feff}{}", Certified::self_signed(for_hosts(&[])).pem()))?;
    for (options, cause) in [
        ("--ca key", "cannot use key: there is no certificate"),
        ("--ca own --cert own", "use --key"),
        ("--ca own --cert own --key key", "cannot use key: the PEM block at line 1 has no matching END"),
        ("--ca own --cert own --key \"$(cat key)\"", "its path is needed"),
    ] {
        expect_refusal(&shell, &format!("zke ls / {options}"), cause)?;
    }
    Ok(())
}
