//! Runs other programs with a time limit, and with errors that show which program failed and why.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};

use crate::checkout::LINKS;
use crate::progress::Step;

/// The default time limit. Use [`Program::within`] for programs that need longer.
const USUAL_LIMIT: Duration = Duration::from_secs(300);

/// The number of last lines of output that an error shows, which is enough for a compiler error.
const TAIL_LINES: usize = 25;

/// A program with its arguments, before it is started.
#[derive(Debug)]
pub struct Program {
    command: Command,
    input: Vec<u8>,
    limit: Duration,
}

impl Program {
    pub fn new(program: impl AsRef<OsStr>) -> Self {
        Command::new(program).into()
    }

    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.command.arg(arg);
        self
    }

    pub fn args(mut self, args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.command.args(args);
        self
    }

    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    pub fn without_env(mut self, name: &str) -> Self {
        self.command.env_remove(name);
        self
    }

    pub fn directory(mut self, directory: &Path) -> Self {
        self.command.current_dir(directory);
        self
    }

    pub fn input(mut self, input: impl Into<Vec<u8>>) -> Self {
        self.input = input.into();
        self
    }

    /// Sets the time limit, after which the program is killed.
    pub fn within(mut self, limit: Duration) -> Self {
        self.limit = limit;
        self
    }

    /// Runs the program and returns its standard output.
    pub fn output(mut self) -> Result<String> {
        self.command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = self.start()?;
        let mut stdin = child.stdin.take();
        let input = std::mem::take(&mut self.input);
        let writer = thread::spawn(move || stdin.as_mut().map(|pipe| pipe.write_all(&input)));
        let stdout = collect(child.stdout.take());
        let stderr = collect(child.stderr.take());
        let status = self.finish(child)?;
        // A program may end without reading its input.
        let _ = writer.join();
        let stdout = stdout.join().unwrap_or_default();
        let stderr = stderr.join().unwrap_or_default();
        if !status.success() {
            let complaint = if stderr.trim().is_empty() { &stdout } else { &stderr };
            return Err(
                anyhow!("{}", tail(complaint)).context(format!("`{}` ended with {status}", self.line()))
            );
        }
        Ok(stdout)
    }

    /// Runs the program and ignores its output.
    pub fn run(self) -> Result<()> {
        self.output().map(drop)
    }

    /// Runs the program with all output in `log`. The last line is shown as the progress of `step`.
    /// An error shows more lines.
    pub fn logged(mut self, log: &Path, step: &Step) -> Result<()> {
        self.write_to(create(log)?)?;
        let child = self.start()?;
        let status = self.finish_with_progress(child, || step.flicker(&last_line(log)))?;
        if status.success() {
            return Ok(());
        }
        let text = fs::read_to_string(log).unwrap_or_default();
        let line = self.line();
        Err(anyhow!("{}", tail(&text))
            .context(format!("`{line}` ended with {status}; see {}", log.display())))
    }

    /// Runs the program with all output in `log`, and returns whether it succeeded.
    pub fn recorded(mut self, log: &Path) -> Result<bool> {
        self.write_to(create(log)?)?;
        let child = self.start()?;
        Ok(self.finish(child)?.success())
    }

    /// Runs the program on this terminal and returns whether it succeeded.
    pub fn shown(mut self) -> Result<bool> {
        self.command.stdin(Stdio::null());
        let child = self.start()?;
        Ok(self.finish(child)?.success())
    }

    /// Returns whether the program succeeds, and ignores its output.
    pub fn succeeds(mut self) -> bool {
        self.command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.start().and_then(|child| self.finish(child)).is_ok_and(|status| status.success())
    }

    /// Starts the program without waiting for it. All output is appended to `log`.
    pub fn spawn(mut self, log: &Path) -> Result<Child> {
        self.write_to(append(log)?)?;
        self.start()
    }

    fn write_to(&mut self, log: File) -> Result<()> {
        let copy = log.try_clone().context("share the log between two streams")?;
        self.command.stdin(Stdio::null()).stdout(log).stderr(copy);
        Ok(())
    }

    fn start(&mut self) -> Result<Child> {
        self.command.spawn().with_context(|| format!("start `{}`", self.line()))
    }

    fn finish(&self, child: Child) -> Result<ExitStatus> {
        self.finish_with_progress(child, || {})
    }

    /// Waits for the program, and calls `tell` about once a second.
    fn finish_with_progress(&self, mut child: Child, mut tell: impl FnMut()) -> Result<ExitStatus> {
        let end = Instant::now() + self.limit;
        let mut told = Instant::now();
        let mut pause = Duration::from_millis(1);
        loop {
            if let Some(status) = child.try_wait().with_context(|| format!("wait for `{}`", self.line()))? {
                return Ok(status);
            }
            if Instant::now() >= end {
                // The program may end by itself at this moment.
                let _ = child.kill();
                let _ = child.wait();
                let limit = self.limit.as_secs();
                return Err(anyhow!("`{}` was still running after {limit} s and was killed", self.line()));
            }
            if told.elapsed() > Duration::from_secs(1) {
                tell();
                told = Instant::now();
            }
            thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_millis(50));
        }
    }

    fn line(&self) -> String {
        let words = std::iter::once(self.command.get_program()).chain(self.command.get_args());
        let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        line.chars().take(300).collect()
    }
}

impl From<Command> for Program {
    fn from(command: Command) -> Self {
        Self { command, input: Vec::new(), limit: USUAL_LIMIT }
    }
}

/// The path of a program on this machine. The folders with system tools are searched even if PATH
/// does not contain them.
pub fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let system = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    find_in(std::env::split_paths(&path).chain(system), program)
}

/// Searches `folders`, except for the links that `target/local/env` of any checkout adds to PATH. Those links are the
/// result of an earlier search, and are deleted with their cluster.
fn find_in(folders: impl Iterator<Item = PathBuf>, program: &str) -> Option<PathBuf> {
    folders
        .filter(|folder| !folder.ends_with(LINKS))
        .map(|folder| folder.join(program))
        .find(|file| file.is_file())
}

fn collect(pipe: Option<impl Read + Send + 'static>) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            // Data that arrived before an error is still useful.
            let _ = pipe.read_to_end(&mut bytes);
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

fn tail(text: &str) -> String {
    let lines: Vec<_> = text.trim_end().lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

/// The last line of a log. Only the end of the file is read.
fn last_line(log: &Path) -> String {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(log)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(400)))?;
        let mut end = Vec::new();
        file.read_to_end(&mut end)?;
        Ok(String::from_utf8_lossy(&end).into_owned())
    };
    read().unwrap_or_default().lines().last().unwrap_or_default().trim().to_owned()
}

fn create(log: &Path) -> Result<File> {
    make_parent(log)?;
    File::create(log).with_context(|| format!("create the log {}", log.display()))
}

fn append(log: &Path) -> Result<File> {
    make_parent(log)?;
    let file = File::options().create(true).append(true).open(log);
    file.with_context(|| format!("open the log {}", log.display()))
}

fn make_parent(file: &Path) -> Result<()> {
    let Some(folder) = file.parent() else { return Ok(()) };
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_and_input_pass_through() {
        assert_eq!(Program::new("cat").input("hello").output().unwrap(), "hello");
    }

    #[test]
    fn a_failure_shows_the_output_of_the_program() {
        let error =
            Program::new("sh").args(["-c", "echo broken pipe fitting >&2; exit 3"]).run().unwrap_err();
        let text = format!("{error:#}");
        assert!(text.contains("exit status: 3") && text.contains("broken pipe fitting"), "{text}");
    }

    #[test]
    fn program_lookup_skips_the_links_folder_of_a_sourced_env() {
        let base = tempfile::tempdir().unwrap();
        let folders = [base.path().join(LINKS), base.path().join("usr/bin")];
        for folder in &folders {
            fs::create_dir_all(folder).unwrap();
            fs::write(folder.join("kubectl"), "").unwrap();
        }
        let found = find_in(folders.iter().cloned(), "kubectl");
        assert_eq!(found, Some(folders[1].join("kubectl")));
        assert_eq!(find_in(folders.iter().take(1).cloned(), "kubectl"), None);
    }

    #[test]
    fn a_program_is_killed_after_its_time_limit() {
        let error = Program::new("sleep").arg("30").within(Duration::from_millis(50)).run().unwrap_err();
        assert!(error.to_string().contains("still running"), "{error}");
    }
}
