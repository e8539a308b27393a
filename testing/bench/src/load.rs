//! Runs the clients of a workload and measures them, in the same way for every protocol.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::timeout;
use zke_bench_results::Measurement;
use zke_client::ClientError;

use crate::arguments::Arguments;
use crate::outcome::Tally;
use crate::schedule::Schedule;
use crate::sessions::PATIENCE;
use crate::window::Window;
use crate::workload::{Pending, Requests, Workload};

/// The state that all clients share.
pub struct Load {
    pub workload: Workload,
    pub tally: RefCell<Tally>,
    window: Window,
    schedule: Option<Schedule>,
    run: u64,
}

impl Load {
    /// Calls `drive` for each client, with its number, and returns when all calls have ended.
    pub async fn measure<C: 'static>(
        arguments: &Arguments,
        workload: Workload,
        clients: Vec<C>,
        drive: impl AsyncFn(&Load, usize, C) -> Result<()> + Copy + 'static,
    ) -> Result<Measurement> {
        let load = Rc::new(Load {
            workload,
            tally: RefCell::new(Tally::new()),
            window: Window::begin(arguments),
            schedule: arguments.rate.map(Schedule::begin).transpose().context("cannot create a timer")?,
            run: SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64),
        });
        let mut tasks = JoinSet::new();
        for (number, client) in clients.into_iter().enumerate() {
            let load = load.clone();
            tasks.spawn_local(async move {
                if let Err(error) = drive(&load, number, client).await {
                    let mut tally = load.tally.borrow_mut();
                    if matches!(error.downcast_ref(), Some(ClientError::OutOfOrder { .. })) {
                        tally.order_faults += 1;
                    }
                    tally.failed(|| format!("{error:#}"));
                }
            });
        }
        let usage = spawn_local(load.window.usage(arguments.pids.clone()));
        let usage = usage.await.context("measuring failed")??;
        let ended = timeout(PATIENCE, async { while tasks.join_next().await.is_some() {} });
        ended.await.context("some requests were not answered within a minute")?;
        let tally = Rc::into_inner(load).context("a connection is still in use")?.tally.into_inner();
        Ok(tally.finish(arguments.measure(), &usage))
    }

    pub fn requests(&self, number: usize) -> Requests<'_> {
        self.workload.requests(number, self.run)
    }

    /// Waits until a client that is idle since `now` has to send. Returns the due time, or `None` if the run is over.
    pub async fn next_due(&self, now: Instant) -> Result<Option<Instant>> {
        let due = match &self.schedule {
            Some(schedule) => schedule.next().await?,
            None => now,
        };
        Ok((!self.window.is_over(due.max(now))).then_some(due))
    }

    /// Counts an operation that consists of several requests.
    pub fn completed(&self, due: Instant, now: Instant) {
        if self.window.contains(now) {
            self.tally.borrow_mut().answered(now - due);
        }
    }

    pub fn answered(&self, asked: Pending, due: Instant, now: Instant) {
        let (mut tally, is_write) = (self.tally.borrow_mut(), !matches!(asked, Pending::Get { .. }));
        tally.writes += u64::from(is_write);
        if self.window.contains(now) {
            if is_write { tally.written(now - due) } else { tally.answered(now - due) }
        }
    }
}
