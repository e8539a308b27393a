//! Measures the steps of a connection's task, and holds the task back while its account pauses.
//!
//! [`ThreadTime`] decides on the pauses.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use parking_lot::Mutex;
use pin_project_lite::pin_project;
use zke_front::admission::account::{Account, Accounts, UserAccount};
use zke_front::admission::thread_time::ThreadTime;
use zke_front::connection::client_origin::ClientOrigin;
use zke_front::relay::Relay;
use zke_net::turn::end_turn;

/// The account and the thread to which the steps of one connection are charged.
pub(crate) struct Meter {
    account: Arc<Account>,
    user_account: UserAccount,
    relay: Arc<Relay>,
    time: Arc<Mutex<ThreadTime>>,
}

impl Meter {
    pub(crate) fn new(accounts: &Arc<Accounts>, origin: &ClientOrigin) -> Self {
        Self::of(accounts.open(origin.peer.ip(), None), &origin.user_account, &origin.relay)
    }

    fn of(account: Arc<Account>, user_account: &UserAccount, relay: &Arc<Relay>) -> Self {
        // Each thread has one relay.
        let time = account.thread_time(Arc::as_ptr(relay).addr());
        Self { account, user_account: Arc::clone(user_account), relay: Arc::clone(relay), time }
    }

    fn follow_login(&mut self) {
        if let Some(account) = self.user_account.get().filter(|account| !Arc::ptr_eq(account, &self.account))
        {
            *self = Self::of(Arc::clone(account), &self.user_account, &self.relay);
        }
    }
}

pin_project! {
    /// The task of a connection. It must run on a runtime with a single thread.
    pub(crate) struct Fair<F> {
        meter: Meter,
        #[pin]
        connection: F,
    }
}

impl<F> Fair<F> {
    pub(crate) fn new(meter: Meter, connection: F) -> Self {
        Self { meter, connection }
    }
}

impl<F: Future> Future for Fair<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Meter { account, relay, time, .. } = &*this.meter;
        if !time.lock().may_run(context.waker()) {
            return Poll::Pending;
        }
        let start = Instant::now();
        let polled = this.connection.poll(context);
        let end = Instant::now();
        relay.on_step(end - start);
        if time.lock().charge(start, end, || account.is_alone()) {
            tokio::spawn(pause(Arc::clone(time)));
        }
        this.meter.follow_login();
        polled
    }
}

async fn pause(time: Arc<Mutex<ThreadTime>>) {
    // In this turn, the connection that began the pause joins the end of its account's queue.
    end_turn().await;
    loop {
        end_turn().await;
        if let Some(waiting) = time.lock().end_round() {
            return waiting.into_iter().for_each(Waker::wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::task::JoinSet;
    use zke_wire::Id;

    use super::*;

    /// The steps of the second user take no time, but each has to wait for a turn.
    #[tokio::test]
    async fn a_user_with_many_connections_does_not_delay_another_user_of_its_address() {
        let (accounts, relay) = (Arc::<Accounts>::default(), Arc::<Relay>::default());
        let (steps, mut tasks) = (Arc::new(Mutex::new(String::new())), JoinSet::new());
        for name in ('a'..='z').chain(['-']) {
            let origin = ClientOrigin::plain(([10, 0, 0, 1], 1).into(), Arc::clone(&relay));
            let mut meter = Meter::new(&accounts, &origin);
            let (user, step_ms, count) = if name == '-' { ("quiet", 0, 3) } else { ("busy", 2, 2) };
            origin.user_account.get_or_init(|| accounts.open(origin.peer.ip(), Some(Id::new("sasl", user))));
            meter.follow_login();
            let steps = Arc::clone(&steps);
            tasks.spawn(Fair::new(meter, async move {
                for _ in 0..count {
                    std::thread::sleep(Duration::from_millis(step_ms));
                    steps.lock().push(name);
                    end_turn().await;
                }
            }));
        }
        tasks.join_all().await;
        let steps = steps.lock();
        assert!(steps.starts_with("a-"), "{steps}");
        assert!(steps.replace('-', "").starts_with(&String::from_iter('a'..='z')), "{steps}");
    }
}
