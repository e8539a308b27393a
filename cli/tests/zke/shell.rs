//! Runs shell commands in which `zke` is bound to one ensemble.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;

pub const LIMIT: Duration = Duration::from_secs(600);

pub struct Shell {
    pub folder: TempDir,
    /// Lines that run before each command.
    setup: String,
    /// The arguments that name the ensemble.
    place: String,
}

impl Shell {
    pub fn new(setup: &str, place: &str) -> Result<Self> {
        let programs = Path::new(env!("CARGO_BIN_EXE_zke")).parent().context("find the programs")?;
        let setup = format!("exec 2>&1; unset ZKE_HOSTS; PATH='{}':$PATH; {setup}", programs.display());
        Ok(Self { folder: TempDir::new()?, setup, place: place.to_owned() })
    }

    /// Returns all output, followed by `[exit N]` after a failure.
    pub fn run(&self, line: &str) -> Result<String> {
        let script =
            format!("zke() {{ command zke {} \"$@\"; }}\n{{ {line}\n}} || echo \"[exit $?]\"", self.place);
        self.program(&script).within(LIMIT).output()
    }

    /// Checks that the output contains all `parts`. The command must fail exactly if one part contains `[exit`.
    pub fn expect(&self, line: &str, parts: &[&str]) -> Result<String> {
        let output = self.run(line)?;
        let fails_as_expected = output.contains("[exit") == parts.iter().any(|part| part.contains("[exit"));
        ensure!(
            fails_as_expected && parts.iter().all(|part| output.contains(part)),
            "$ {line}\n{output}\nexpected: {parts:?}"
        );
        println!("$ {line}\n{output}");
        Ok(output)
    }

    pub fn eventually(&self, line: &str, parts: &[&str]) -> Result<String> {
        wait_for(line, LIMIT / 3, || self.expect(line, parts).map(Some))
    }

    pub fn json(&self, line: &str) -> Result<Value> {
        let output = self.run(&format!("{line} -o json 2>notes || cat notes"))?;
        serde_json::from_str(&output).with_context(|| format!("$ {line}\n{output}"))
    }

    /// Starts `zke` with its output in the file `name`.
    pub fn start(&self, name: &str, arguments: &str) -> Result<Running> {
        self.start_program(name, &format!("zke {} {arguments}", self.place))
    }

    pub fn start_program(&self, name: &str, line: &str) -> Result<Running> {
        let program = self.program(&format!("exec {line}"));
        Ok(Running(program.spawn(&self.folder.path().join(name))?))
    }

    pub fn write(&self, name: &str, content: &str) -> Result<()> {
        Ok(fs::write(self.folder.path().join(name), content)?)
    }

    /// Runs each line of `script` that begins with `$`, and compares its output with the lines after it.
    pub fn follow(&self, script: &str) -> Result<()> {
        for step in script.split("\n$ ").skip(1) {
            let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
            let output = self.run(line)?;
            ensure!(output.trim() == expected.trim(), "$ {line}\n{output}\nexpected:\n{expected}");
        }
        Ok(())
    }

    /// Runs the commands of `znodes.txt`. Then tests `watch`.
    pub fn use_znodes(&self) -> Result<()> {
        self.follow(include_str!("znodes.txt"))?;
        let _watch = self.start("events", "watch -r /app")?;
        self.eventually("cat events", &["watching /app"])?;
        self.expect("zke set /app/a/new 1 && zke rm /app/a/new", &[])?;
        self.eventually("cat events", &["NodeCreated          /app/a/new", "NodeDeleted"]).map(drop)
    }

    fn program(&self, script: &str) -> Program {
        Program::from(attached())
            .args(["sh", "-c", &format!("{}\n{script}", self.setup)])
            .directory(self.folder.path())
    }
}
