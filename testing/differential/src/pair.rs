//! Runs a program on ZooKeeper and on zkd, finds the first difference, and searches for the
//! shortest program that shows it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::generate;
use crate::members::Members;
use crate::program::{Action, Program};
use crate::run::{LEFT_OPEN, Observation, run};

/// Time limit for the search for the shortest program. The difference is reported in any case.
const SHRINKING: Duration = Duration::from_secs(120);
/// Maximum number of elections in a row. A program runs again after an election, because zxids of different epochs
/// cannot be compared by distance. A busy machine causes only occasional elections.
const ELECTIONS_MAX: usize = 10;

pub struct Pair {
    zookeeper: Members,
    zkd: Members,
    /// The number of runs so far, which gives each program its own root.
    runs: u64,
}

/// The first place at which the results of the two servers differ.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub program: Program,
    pub zookeeper: Option<Observation>,
    pub zkd: Option<Observation>,
}

/// The result of one program.
pub struct Outcome {
    pub program: Program,
    /// The number of replies, events and closed connections.
    pub seen: usize,
    pub difference: Option<Difference>,
}

impl Pair {
    pub fn connect(zookeeper: &[SocketAddr], zkd: &[SocketAddr]) -> Result<Pair> {
        ensure!(zookeeper.len() == zkd.len(), "both sides need the same number of members");
        Ok(Pair {
            zookeeper: Members::connect(zookeeper).context("begin a session with ZooKeeper")?,
            zkd: Members::connect(zkd).context("begin a session with zkd")?,
            runs: 0,
        })
    }

    /// Runs the program of a seed, or only some of its steps.
    pub fn run(&mut self, seed: u64, only: Option<&BTreeSet<usize>>) -> Result<Outcome> {
        for _ in 0..ELECTIONS_MAX {
            let epochs = self.epochs()?;
            let outcome = self.run_once(seed, only)?;
            if self.epochs()? == epochs {
                return Ok(outcome);
            }
            println!("a new leader was elected: the program of seed {seed} runs again");
        }
        bail!("a new leader was elected in each of {ELECTIONS_MAX} runs of the program of seed {seed}")
    }

    fn epochs(&mut self) -> Result<[u32; 2]> {
        Ok([self.zookeeper.newest_zxid()?.epoch(), self.zkd.newest_zxid()?.epoch()])
    }

    fn run_once(&mut self, seed: u64, only: Option<&BTreeSet<usize>>) -> Result<Outcome> {
        self.runs += 1;
        let whole = generate::program(seed, &format!("/d{:07}", self.runs), self.zkd.count());
        let program = only.map_or_else(|| whole.clone(), |numbers| whole.only(numbers));
        let (zookeeper, zkd) = thread::scope(|scope| {
            let zookeeper = scope.spawn(|| run(&mut self.zookeeper, &program));
            let zkd = run(&mut self.zkd, &program);
            (zookeeper.join(), zkd)
        });
        let zookeeper = zookeeper.map_err(|_| anyhow!("the thread of ZooKeeper's side panicked"))?;
        let zookeeper = zookeeper.with_context(|| format!("run the program of seed {seed} on ZooKeeper"))?;
        let zkd = zkd.with_context(|| format!("run the program of seed {seed} on zkd"))?;
        let difference = first_difference(&zookeeper, &zkd).map(|(zookeeper, zkd)| Difference {
            program: program.clone(),
            zookeeper,
            zkd,
        });
        Ok(Outcome { program, seen: zookeeper.len(), difference })
    }

    /// Leaves out all steps that are not needed for a difference.
    pub fn shrink(&mut self, mut smallest: Difference) -> Result<Difference> {
        let begun = Instant::now();
        let seed = smallest.program.seed;
        let mut size = smallest.program.steps.len().div_ceil(2).max(1);
        loop {
            let mut from = 0;
            while from < smallest.program.steps.len() && begun.elapsed() < SHRINKING {
                let steps = smallest.program.steps.iter().enumerate();
                let kept =
                    steps.filter(|(at, _)| !(from..from + size).contains(at)).map(|(_, (number, _))| *number);
                let kept: BTreeSet<usize> = kept.collect();
                match self.run(seed, Some(&kept))?.difference {
                    Some(difference) => smallest = difference,
                    None => from += size,
                }
            }
            if size == 1 {
                return Ok(smallest);
            }
            size = size.div_ceil(2);
        }
    }
}

type Sides = (Option<Observation>, Option<Observation>);

fn first_difference(zookeeper: &[Observation], zkd: &[Observation]) -> Option<Sides> {
    // ZooKeeper has a race that sometimes leaves a connection open, see docs/reference/differences.md. zkd
    // must not do this.
    let is_race = |seen: &&Observation| seen.text == LEFT_OPEN && !zkd.contains(seen);
    let zookeeper: Vec<_> = zookeeper.iter().filter(|seen| !is_race(seen)).collect();
    let longer = zookeeper.len().max(zkd.len());
    let at = (0..longer).find(|at| zookeeper.get(*at).copied() != zkd.get(*at))?;
    Some((zookeeper.get(at).copied().cloned(), zkd.get(at).cloned()))
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "DIFFERENCE below {}", self.program.root)?;
        for (number, step) in &self.program.steps {
            write!(f, "  {number:>3} {step}")?;
            if matches!(step.action, Action::Connect { .. } | Action::Reconnect { .. }) {
                write!(f, " to member {}", self.program.member(*number, step.client))?;
            }
            writeln!(f)?;
        }
        for (name, seen) in [("ZooKeeper", &self.zookeeper), ("zkd", &self.zkd)] {
            match seen {
                Some(Observation { step: Some(step), client, text }) => {
                    writeln!(f, "{name:>10}: after step {step}, client {client}: {text}")?;
                }
                Some(Observation { step: None, client, text }) => {
                    writeln!(f, "{name:>10}: at the end, client {client}: {text}")?;
                }
                None => writeln!(f, "{name:>10}: nothing more")?,
            }
        }
        let numbers: Vec<String> = self.program.steps.iter().map(|(number, _)| number.to_string()).collect();
        let Program { members, seed, .. } = self.program;
        write!(f, "again: --members {members} --seed {seed} --steps {}", numbers.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(texts: &[&str]) -> Vec<Observation> {
        texts.iter().map(|text| Observation { step: None, client: 0, text: (*text).to_owned() }).collect()
    }

    #[test]
    fn the_first_difference_may_be_the_end_of_one_side() {
        assert_eq!(first_difference(&seen(&["a", "b"]), &seen(&["a", "b"])), None);
        let (zookeeper, zkd) = first_difference(&seen(&["a", "b", "c"]), &seen(&["a", "x", "y"])).unwrap();
        assert_eq!((zookeeper.unwrap().text, zkd.unwrap().text), ("b".to_owned(), "x".to_owned()));
        let (zookeeper, zkd) = first_difference(&seen(&["a"]), &seen(&["a", "b"])).unwrap();
        assert_eq!((zookeeper, zkd.unwrap().text), (None, "b".to_owned()));
    }

    #[test]
    fn only_zookeeper_may_leave_an_old_connection_open() {
        assert_eq!(first_difference(&seen(&["a", LEFT_OPEN, "b"]), &seen(&["a", "b"])), None);
        assert_eq!(first_difference(&seen(&["a", LEFT_OPEN]), &seen(&["a", LEFT_OPEN])), None);
        let (_, zkd) = first_difference(&seen(&["a", "b"]), &seen(&["a", LEFT_OPEN, "b"])).unwrap();
        assert_eq!(zkd.unwrap().text, LEFT_OPEN);
    }
}
