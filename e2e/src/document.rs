//! Runs the commands of a documentation page, in order, as a reader would.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use zke_kit::document::{commands, section};
use zke_kit::program::Program;

use crate::scenario::Scenario;

/// Time limit for one command. The longest wait in the documentation is five minutes.
const COMMAND_LIMIT: Duration = Duration::from_secs(330);

/// Runs every command of a page. Stops at the first one that fails.
pub fn run(scenario: &Scenario, path: &str) -> Result<()> {
    let commands = commands(&read(scenario, path)?);
    ensure!(!commands.is_empty(), "{path} has no commands");
    run_commands(scenario, &commands).with_context(|| path.to_owned())
}

/// Like [`run`], for the part of a page below a heading such as `## Ports`.
pub fn run_section(scenario: &Scenario, path: &str, heading: &str) -> Result<()> {
    let page = read(scenario, path)?;
    let commands = commands(section(&page, heading).with_context(|| format!("find {heading} in {path}"))?);
    ensure!(!commands.is_empty(), "{heading} in {path} has no commands");
    run_commands(scenario, &commands).with_context(|| path.to_owned())
}

/// The text of a page of the checkout.
pub fn read(scenario: &Scenario, path: &str) -> Result<String> {
    fs::read_to_string(scenario.checkout.path(path)).with_context(|| format!("read {path}"))
}

/// Runs commands of a page, with the scenario's namespace in place of `default`, and with examples that meet its rules.
pub fn run_commands(scenario: &Scenario, commands: &[String]) -> Result<()> {
    let kubeconfig = scenario.file("kubeconfig");
    fs::copy(scenario.cluster.kubeconfig(), &kubeconfig).context("copy the kubeconfig")?;
    let namespace = &scenario.namespace;
    let context = format!("config set-context --current --namespace={namespace}");
    Program::new(scenario.kubectl.program()).env("KUBECONFIG", &kubeconfig).args(context.split(' ')).run()?;
    for command in commands {
        let command = with_completed_examples(scenario, command)?
            .replace("/namespaces/default/", &format!("/namespaces/{namespace}/"))
            .replace(".default.svc", &format!(".{namespace}.svc"));
        println!("$ {command}");
        let begun = Instant::now();
        let set = format!("export KUBECONFIG='{}'\n{command}", kubeconfig.display());
        let said = typed(scenario, &set).with_context(|| command.clone())?;
        println!("{}\n({:.1} s)", said.trim_end(), begun.elapsed().as_secs_f32());
    }
    fs::remove_file(&kubeconfig).context("remove the copied kubeconfig")
}

/// Replaces each example of a ZkEnsemble in a command with a completed copy.
fn with_completed_examples(scenario: &Scenario, command: &str) -> Result<String> {
    let mut changed = command.to_owned();
    for path in
        command.split_whitespace().filter(|word| word.starts_with("examples/") && word.ends_with(".yaml"))
    {
        let (example, copy) = (read(scenario, path)?, scenario.file(&path.replace('/', "-")));
        if example.contains("kind: ZkEnsemble") {
            fs::write(&copy, scenario.completed_yaml(&example)?).with_context(|| format!("copy {path}"))?;
            changed = changed.replace(path, &format!("'{}'", copy.display()));
        }
    }
    Ok(changed)
}

/// Runs a command in the checkout, in a shell with the local cluster's programs, and returns its
/// output.
pub fn typed(scenario: &Scenario, command: &str) -> Result<String> {
    let env = scenario.cluster.state().join("env");
    Program::new("sh")
        .directory(scenario.checkout.root())
        .args(["-e", "-c", &format!(". '{}'\n{command}", env.display())])
        .within(COMMAND_LIMIT)
        .output()
}
