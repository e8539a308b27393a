//! Runs jobs side by side.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs `work` for each job in a thread of its own, and calls `ended` with its duration and result.
///
/// `next` gets the waiting and the running jobs, and returns the position of the waiting job that
/// may start now. It must return one if none is running. `show` gets the running jobs.
pub fn run<T: Clone + Send + Sync>(
    mut waiting: Vec<T>,
    next: impl Fn(&[T], &[T]) -> Option<usize>,
    work: impl Fn(&T) -> Result<()> + Sync,
    mut ended: impl FnMut(&T, Duration, Result<()>),
    show: impl Fn(&[T]),
) {
    let work = &work;
    thread::scope(|scope| {
        let (mut running, mut threads) = (Vec::new(), Vec::new());
        loop {
            while let Some(at) = next(&waiting, &running) {
                let job = waiting.remove(at);
                running.push(job.clone());
                threads.push((Instant::now(), scope.spawn(move || work(&job))));
            }
            if running.is_empty() {
                return;
            }
            show(&running);
            match threads.iter().position(|(_, thread)| thread.is_finished()) {
                Some(at) => {
                    let (started, thread) = threads.remove(at);
                    let outcome = thread.join();
                    let outcome = outcome.unwrap_or_else(|_| Err(anyhow!("the thread of the job panicked")));
                    ended(&running.remove(at), started.elapsed(), outcome);
                }
                None => thread::sleep(POLL_INTERVAL),
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    use anyhow::bail;

    use super::*;

    #[test]
    fn every_job_finishes_once_and_at_most_two_run_at_a_time() {
        let (running, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let work = |job: &u32| {
            most.fetch_max(running.fetch_add(1, SeqCst) + 1, SeqCst);
            thread::sleep(Duration::from_millis(20));
            running.fetch_sub(1, SeqCst);
            if *job == 3 { bail!("three") } else { Ok(()) }
        };
        let next = |waiting: &[u32], running: &[u32]| (running.len() < 2 && !waiting.is_empty()).then_some(0);
        let mut ended = Vec::new();
        run((0..5).collect(), next, work, |job, _, outcome| ended.push((*job, outcome.is_ok())), |_| {});
        ended.sort_unstable();
        assert_eq!(ended, [(0, true), (1, true), (2, true), (3, false), (4, true)]);
        assert_eq!(most.into_inner(), 2);
    }
}
