//! Shows the running step and its duration, and records the duration of all steps.
//!
//! On a terminal, the running step is one line that is updated each second. In a pipe or a CI log,
//! a step writes a line at its start, one every 30 seconds, and one at its end.

use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

/// The interval for lines about a long step if the output is not a terminal.
const HEARTBEAT: Duration = Duration::from_secs(30);

/// The steps of one command.
#[derive(Debug)]
pub struct Progress {
    terminal: bool,
    ledger: Mutex<Vec<(String, Duration)>>,
}

/// The running step. [`Step::detail`] sets its progress.
#[derive(Clone, Debug)]
pub struct Step {
    name: String,
    started: Instant,
    terminal: bool,
    detail: Arc<Mutex<String>>,
}

impl Default for Progress {
    fn default() -> Self {
        Self { terminal: std::io::stderr().is_terminal(), ledger: Mutex::default() }
    }
}

impl Progress {
    /// Runs one step and shows it. Returns its error unchanged.
    pub fn step<T>(&self, name: &str, work: impl FnOnce(&Step) -> Result<T>) -> Result<T> {
        let step = Step {
            name: name.to_owned(),
            started: Instant::now(),
            terminal: self.terminal,
            detail: Arc::default(),
        };
        let running = Arc::new(AtomicBool::new(true));
        let ticker = thread::spawn({
            let (step, running) = (step.clone(), Arc::clone(&running));
            move || step.tick(&running)
        });
        step.show("…");
        let outcome = work(&step);
        running.store(false, Ordering::Release);
        ticker.thread().unpark();
        // The ticker only prints. If it panics, the result of the step is still valid.
        let _ = ticker.join();
        step.close(if outcome.is_ok() { "✓" } else { "✗" });
        self.enter(&step.name, step.started);
        outcome
    }

    /// Records the duration of work that shows its own progress.
    pub fn timed<T>(&self, name: &str, work: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        let outcome = work();
        self.enter(name, started);
        outcome
    }

    fn enter(&self, name: &str, started: Instant) {
        let entry = (name.to_owned(), started.elapsed());
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
    }

    /// Prints a line between steps.
    pub fn say(&self, line: &str) {
        eprintln!("{line}");
    }

    /// The duration of every step, in the order in which they ended.
    pub fn ledger(&self) -> Vec<(String, Duration)> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Step {
    /// Sets the progress of this step. Repeated values are not printed again.
    pub fn detail(&self, detail: impl Into<String>) {
        let detail = detail.into();
        let mut current = self.detail.lock().unwrap_or_else(PoisonError::into_inner);
        if *current == detail {
            return;
        }
        *current = detail;
        drop(current);
        self.show("…");
    }

    /// Like [`Step::detail`], for values that change often. Only a terminal shows every value.
    pub fn flicker(&self, detail: &str) {
        if self.terminal {
            self.detail(detail);
        } else {
            detail.clone_into(&mut self.detail.lock().unwrap_or_else(PoisonError::into_inner));
        }
    }

    /// Prints text while this step is running. It is written to standard output, because it is the output of other
    /// programs.
    pub fn print(&self, text: &str) {
        let mut line = std::io::stderr().lock();
        // If an output is closed, there is no way to report it.
        let _ = if self.terminal { write!(line, "\r\x1b[2K").and_then(|()| line.flush()) } else { Ok(()) };
        let _ = std::io::stdout().lock().write_all(text.as_bytes());
    }

    fn show(&self, mark: &str) {
        let detail = self.detail.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let colon = if detail.is_empty() { "" } else { ": " };
        let line = format!("{mark} {:>7} {}{colon}{detail}", clock(self.started.elapsed()), self.name);
        let mut out = std::io::stderr().lock();
        // If standard error is closed, there is no way to report it.
        let _ = if self.terminal {
            let cut: String = line.chars().take(terminal_columns()).collect();
            write!(out, "\r\x1b[2K{cut}").and_then(|()| out.flush())
        } else {
            writeln!(out, "{line}")
        };
    }

    fn close(&self, mark: &str) {
        self.detail.lock().unwrap_or_else(PoisonError::into_inner).clear();
        self.show(mark);
        if self.terminal {
            eprintln!();
        }
    }

    fn tick(&self, running: &AtomicBool) {
        let every = if self.terminal { Duration::from_secs(1) } else { HEARTBEAT };
        let mut next = self.started + every;
        while running.load(Ordering::Acquire) {
            thread::park_timeout(next.saturating_duration_since(Instant::now()));
            if running.load(Ordering::Acquire) && Instant::now() >= next {
                self.show("…");
                next += every;
            }
        }
    }
}

/// Formats a duration: `0.4 s`, `12 s`, `5 m 20 s`.
pub fn clock(elapsed: Duration) -> String {
    match elapsed.as_secs() {
        0..10 => format!("{:.1} s", elapsed.as_secs_f64()),
        seconds @ 10..60 => format!("{seconds} s"),
        seconds => format!("{} m {:02} s", seconds / 60, seconds % 60),
    }
}

fn terminal_columns() -> usize {
    match rustix::termios::tcgetwinsize(std::io::stderr()) {
        // Some terminals report a size of zero.
        Ok(size) if size.ws_col >= 20 => usize::from(size.ws_col) - 1,
        _ => 79,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_minutes_and_seconds() {
        assert_eq!(clock(Duration::from_millis(440)), "0.4 s");
        assert_eq!(clock(Duration::from_secs(12)), "12 s");
        assert_eq!(clock(Duration::from_secs(320)), "5 m 20 s");
    }

    #[test]
    fn the_ledger_keeps_failed_steps_too() {
        let progress = Progress::default();
        progress.step("first", |_| Ok(())).unwrap();
        progress.step::<()>("second", |_| anyhow::bail!("no")).unwrap_err();
        let names: Vec<_> = progress.ledger().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["first", "second"]);
    }
}
