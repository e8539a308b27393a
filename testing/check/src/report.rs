//! The results of the checks.

use std::fmt;

use crate::live::Gaps;

/// Parameters of the checks.
#[derive(Debug, Clone)]
pub struct Options {
    /// The maximum time without an acknowledged write, while clients were sending writes.
    pub max_gap_ms: Option<u64>,
    /// Maximum number of steps in the search for one group of operations with unknown outcome. A search of the default
    /// length takes a few seconds.
    pub search_steps: u64,
    /// Maximum number of findings per check. The first ones are the most useful.
    pub max_findings: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options { max_gap_ms: None, search_steps: 2_000_000, max_findings: 10 }
    }
}

/// The checks, named as in the test plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Oracle {
    Lin,
    Seq,
    Zx,
    Ses,
    Wat,
    Dur,
    Eq,
    Live,
}

impl Oracle {
    pub const ALL: [Oracle; 8] = [
        Oracle::Lin,
        Oracle::Seq,
        Oracle::Zx,
        Oracle::Ses,
        Oracle::Wat,
        Oracle::Dur,
        Oracle::Eq,
        Oracle::Live,
    ];
}

impl fmt::Display for Oracle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Oracle::Lin => "LIN",
            Oracle::Seq => "SEQ",
            Oracle::Zx => "ZX",
            Oracle::Ses => "SES",
            Oracle::Wat => "WAT",
            Oracle::Dur => "DUR",
            Oracle::Eq => "EQ",
            Oracle::Live => "LIVE",
        })
    }
}

/// Something that a correct server would not have done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub oracle: Oracle,
    pub message: String,
}

/// Whether a correct server could have produced the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Every check can explain the history.
    Right,
    /// At least one check cannot explain the history.
    Wrong,
    /// No check found an error, but a search was aborted.
    Undecided,
}

/// The result of [`check`](crate::check).
#[derive(Debug, Clone)]
pub struct Report {
    pub findings: Vec<Finding>,
    /// Descriptions of the searches that were aborted.
    pub too_hard: Vec<String>,
    pub figures: Figures,
}

/// The size of the history. A history without operations proves nothing.
#[derive(Debug, Clone, Default)]
pub struct Figures {
    pub operations: usize,
    pub acknowledged_writes: usize,
    pub unknown_writes: usize,
    pub reads: usize,
    pub watch_events: usize,
    pub gaps: Gaps,
}

impl Report {
    pub fn verdict(&self) -> Verdict {
        match (self.findings.is_empty(), self.too_hard.is_empty()) {
            (false, _) => Verdict::Wrong,
            (true, false) => Verdict::Undecided,
            (true, true) => Verdict::Right,
        }
    }

    /// The findings of one check.
    pub fn of(&self, oracle: Oracle) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(move |finding| finding.oracle == oracle)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let figures = &self.figures;
        writeln!(
            f,
            "{} operations: {} writes acknowledged, {} of unknown outcome, {} reads; {} watch events",
            figures.operations,
            figures.acknowledged_writes,
            figures.unknown_writes,
            figures.reads,
            figures.watch_events
        )?;
        write!(f, "{}", figures.gaps)?;
        for oracle in Oracle::ALL {
            let mut found = self.of(oracle).peekable();
            if found.peek().is_none() {
                writeln!(f, "{oracle}: nothing wrong")?;
            }
            for finding in found {
                writeln!(f, "{oracle}: {}", finding.message)?;
            }
        }
        for what in &self.too_hard {
            writeln!(f, "too hard: {what}")?;
        }
        write!(f, "verdict: {}", format!("{:?}", self.verdict()).to_lowercase())
    }
}
