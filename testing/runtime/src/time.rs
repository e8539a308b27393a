//! The virtual clock and its timers.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use openraft_rt::Instant;
use pin_project_lite::pin_project;

/// The first instant of a run. It is not zero, so that a duration can be subtracted from it.
const START: SimInstant = SimInstant(Duration::from_secs(1_000_000));

thread_local! {
    static CLOCK: RefCell<Clock> = const { RefCell::new(Clock { now: START, sleeps: 0, timers: BTreeMap::new() }) };
}

struct Clock {
    now: SimInstant,
    /// The number of sleeps that this thread has created.
    sleeps: u64,
    /// The sleeps that a task waits for, by their deadlines and numbers.
    timers: BTreeMap<(SimInstant, u64), Waker>,
}

pub(crate) fn reset() {
    let timers = CLOCK.with_borrow_mut(|clock| {
        clock.now = START;
        std::mem::take(&mut clock.timers)
    });
    drop(timers);
}

/// Fires the next timer. Returns whether that took time, or `None` if there is no timer.
pub(crate) fn advance() -> Option<bool> {
    let (is_later, waker) = CLOCK.with_borrow_mut(|clock| {
        let ((deadline, _), waker) = clock.timers.pop_first()?;
        Some((std::mem::replace(&mut clock.now, deadline) < deadline, waker))
    })?;
    waker.wake();
    Some(is_later)
}

/// A point in virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimInstant(Duration);

impl SimInstant {
    /// The time since the start of the run.
    pub fn since_start(self) -> Duration {
        self - START
    }
}

impl Instant for SimInstant {
    fn now() -> SimInstant {
        CLOCK.with_borrow(|clock| clock.now)
    }

    fn checked_add(&self, duration: Duration) -> Option<SimInstant> {
        self.0.checked_add(duration).map(SimInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<SimInstant> {
        self.0.checked_sub(duration).map(SimInstant)
    }
}

impl Add<Duration> for SimInstant {
    type Output = SimInstant;

    fn add(self, duration: Duration) -> SimInstant {
        SimInstant(self.0.saturating_add(duration))
    }
}

impl Sub<Duration> for SimInstant {
    type Output = SimInstant;

    fn sub(self, duration: Duration) -> SimInstant {
        SimInstant(self.0 - duration)
    }
}

impl Sub for SimInstant {
    type Output = Duration;

    fn sub(self, earlier: SimInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl AddAssign<Duration> for SimInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for SimInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// A future that is ready from its deadline on.
pub struct Sleep {
    timer: (SimInstant, u64),
}

impl Sleep {
    pub(crate) fn until(deadline: SimInstant) -> Sleep {
        CLOCK.with_borrow_mut(|clock| {
            clock.sleeps += 1;
            Sleep { timer: (deadline, clock.sleeps) }
        })
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if SimInstant::now() >= self.timer.0 {
            return Poll::Ready(());
        }
        CLOCK.with_borrow_mut(|clock| clock.timers.insert(self.timer, context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        // The clock is gone if the thread ends.
        let _ = CLOCK.try_with(|clock| clock.borrow_mut().timers.remove(&self.timer));
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the deadline has passed")]
pub struct TimedOut;

pin_project! {
    /// A future with a deadline. If both are ready, the future wins.
    pub struct Timeout<F> {
        #[pin]
        future: F,
        deadline: Sleep,
    }
}

impl<F> Timeout<F> {
    pub(crate) fn at(deadline: SimInstant, future: F) -> Timeout<F> {
        Timeout { future, deadline: Sleep::until(deadline) }
    }
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, TimedOut>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.future.poll(context) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => Pin::new(this.deadline).poll(context).map(|()| Err(TimedOut)),
        }
    }
}
