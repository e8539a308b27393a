//! Runs several programs in parallel and records all of their output in order.
//!
//! They share one pipe and write whole lines, so the order is that of their writes, and does not
//! depend on when the test reads. The actions of the test are recorded between their lines.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, PipeWriter, Write as _};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use zke_kit::process::{Running, attached};

/// Time limit for an election, the expiry of a session and the start of a JVM, one after the other, on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
/// The interval for checking whether a program has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct Group {
    title: &'static str,
    programs: BTreeMap<String, Running>,
    pipe: PipeWriter,
    transcript: Arc<Transcript>,
}

#[derive(Debug, Default)]
struct Transcript {
    lines: Mutex<Vec<String>>,
    news: Condvar,
}

/// A position in the transcript. The default is its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mark(usize);

impl Group {
    pub fn new(title: &'static str) -> Result<Self> {
        let (reader, pipe) = std::io::pipe().context("make a pipe")?;
        let transcript = Arc::new(Transcript::default());
        let writer = Arc::clone(&transcript);
        // The thread ends when all writers have closed the pipe. The writers are this group and its programs.
        thread::spawn(move || {
            for line in BufReader::new(reader).lines() {
                let Ok(line) = line else { return };
                writer.lock().push(line);
                writer.news.notify_all();
            }
        });
        Ok(Self { title, programs: BTreeMap::new(), pipe, transcript })
    }

    /// Starts a program with a name in this group.
    pub fn start(&mut self, name: &str, program: &[String]) -> Result<()> {
        let pipe = || self.pipe.try_clone().context("share the pipe");
        let child = attached()
            .args(program)
            // With this variable, Python writes each argument of `print` alone, so that lines get mixed.
            .env_remove("PYTHONUNBUFFERED")
            .stdin(Stdio::null())
            .stdout(pipe()?)
            .stderr(pipe()?)
            .spawn()
            .with_context(|| format!("start {name}"))?;
        self.programs.insert(name.to_owned(), Running(child));
        Ok(())
    }

    pub fn kill(&mut self, name: &str) -> Result<()> {
        let mut child = self.programs.remove(name).with_context(|| format!("{name} does not run"))?;
        child.kill().with_context(|| format!("kill {name}"))?;
        child.wait().with_context(|| format!("wait for {name}"))?;
        self.note(name, "is killed")
    }

    /// Suspends a program, as if its machine had no CPU time for it.
    pub fn pause(&mut self, name: &str) -> Result<()> {
        self.signal(name, Signal::STOP)?;
        self.note(name, "is paused")
    }

    pub fn resume(&mut self, name: &str) -> Result<()> {
        self.note(name, "is resumed")?;
        self.signal(name, Signal::CONT)
    }

    pub fn mark(&self) -> Mark {
        Mark(self.transcript.lock().len())
    }

    /// Waits until `found` accepts the lines after `since`.
    pub fn wait<T>(&self, since: Mark, what: &str, found: impl Fn(&[String]) -> Option<T>) -> Result<T> {
        let end = Instant::now() + PATIENCE;
        let mut lines = self.transcript.lock();
        loop {
            if let Some(found) = found(&lines[since.0..]) {
                return Ok(found);
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                bail!("{}: no line shows that {what}\n{}", self.title, transcript(&lines));
            }
            let waited = self.transcript.news.wait_timeout(lines, left);
            lines = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Waits for this line.
    pub fn wait_line(&self, since: Mark, line: &str) -> Result<()> {
        self.wait(since, line, |lines| lines.iter().any(|said| said == line).then_some(()))
    }

    /// Waits until a program writes another line or ends. Returns the exit status if it has ended.
    pub fn more_or_end(&mut self, name: &str, since: Mark) -> Result<Option<ExitStatus>> {
        let end = Instant::now() + PATIENCE;
        loop {
            let child = self.programs.get_mut(name).with_context(|| format!("{name} does not run"))?;
            if let Some(status) = child.try_wait().with_context(|| format!("look after {name}"))? {
                return Ok(Some(status));
            }
            let lines = self.transcript.lock();
            if lines.len() > since.0 {
                return Ok(None);
            }
            ensure!(
                Instant::now() < end,
                "{}: {name} prints nothing more\n{}",
                self.title,
                transcript(&lines)
            );
            let waited = self.transcript.news.wait_timeout(lines, POLL_INTERVAL);
            drop(waited.unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// All lines so far.
    pub fn lines(&self) -> Vec<String> {
        self.transcript.lock().clone()
    }

    fn signal(&self, name: &str, signal: Signal) -> Result<()> {
        let child = self.programs.get(name).with_context(|| format!("{name} does not run"))?;
        kill_process(Pid::from_child(child), signal).with_context(|| format!("send {name} a signal"))
    }

    fn note(&mut self, name: &str, what: &str) -> Result<()> {
        // Use a single write, as the programs do.
        self.pipe.write_all(format!("{name} {what}\n").as_bytes()).context("write into the transcript")
    }
}

impl Transcript {
    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Formats a transcript for people.
pub fn transcript(lines: &[String]) -> String {
    lines.iter().fold(String::new(), |mut text, line| {
        let _ = writeln!(text, "    {line}");
        text
    })
}
