//! The Lease that decides which of several operators is active.
//!
//! A Lease gives no guarantee: a process that was paused for a minute still assumes that it holds it. ResourceVersions,
//! control epochs and preconditions ensure that two active operators do no harm. The Lease only keeps them from
//! disturbing each other.
//!
//! Clocks of different machines are never compared: a renewal by another process counts from the moment when *we* saw
//! it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::{Api, Client};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

#[derive(Clone, Copy, Debug)]
pub struct LeaseTimes {
    pub duration: Duration,
    pub renew_deadline: Duration,
    pub retry_period: Duration,
}

impl LeaseTimes {
    pub fn from_seconds(duration: u32, renew_deadline: u32, retry_period: u32) -> Self {
        let duration = Duration::from_secs(duration.into());
        // If the deadline were longer than the duration, two operators could be active at once.
        let renew_deadline = Duration::from_secs(renew_deadline.into()).min(duration * 2 / 3);
        Self { duration, renew_deadline, retry_period: Duration::from_secs(retry_period.into()) }
    }
}

/// Whether we hold the lease now. This check is cheap, and is made before every write.
#[derive(Clone, Debug, Default)]
pub struct LeaseValidity(Arc<Mutex<Option<Instant>>>);

impl LeaseValidity {
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    fn remaining(&self) -> Duration {
        let until = *self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    fn extend(&self, until: Instant) {
        *self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner()) = Some(until);
    }
}

/// A process that tries to hold the Lease.
#[derive(Clone)]
pub struct Candidate {
    runtime: Handle,
    api: Api<Lease>,
    name: String,
    namespace: String,
    identity: String,
    times: LeaseTimes,
    held: LeaseValidity,
    seen: Option<ObservedLease>,
}

/// A state of the Lease, and when it was first seen.
#[derive(Clone)]
struct ObservedLease {
    resource_version: Option<String>,
    at: Instant,
}

impl Candidate {
    /// Creates a candidate that acquires and renews the lease on the current runtime, even if it is awaited on another
    /// one. `client` must belong to the same runtime.
    pub fn new(client: Client, namespace: &str, name: &str, identity: &str, times: LeaseTimes) -> Self {
        Self {
            runtime: Handle::current(),
            api: Api::namespaced(client, namespace),
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            identity: identity.to_owned(),
            times,
            held: LeaseValidity::default(),
            seen: None,
        }
    }

    pub fn held(&self) -> LeaseValidity {
        self.held.clone()
    }

    /// Waits until we hold the lease.
    pub async fn acquire(&self) {
        self.in_own_task(self.clone().try_until_held()).await;
    }

    /// Renews the lease. Returns after all renewals have failed for the whole renew deadline, and at the latest when
    /// another process may take over. This process must then stop acting.
    pub async fn keep(&self) {
        self.in_own_task(self.clone().renew_until_lost()).await;
    }

    /// Releases the lease, so that the next holder need not wait until it expires.
    pub async fn release(&self) {
        if let Ok(Some(mut lease)) = self.api.get_opt(&self.name).await
            && let Some(spec) = lease.spec.as_mut()
            && spec.holder_identity.as_deref() == Some(&self.identity)
        {
            spec.holder_identity = Some(String::new());
            // A failure does not matter, because this process is shutting down.
            let _ = self.api.replace(&self.name, &PostParams::default(), &lease).await;
        }
    }

    /// Runs `work` on the runtime of the candidate. The task is aborted when the future is dropped.
    async fn in_own_task(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        task.join_all().await;
    }

    async fn try_until_held(mut self) {
        while !self.try_once().await {
            tokio::time::sleep(self.times.retry_period).await;
        }
    }

    async fn renew_until_lost(mut self) {
        let margin = self.times.duration.saturating_sub(self.times.renew_deadline);
        loop {
            let limit = self.held.remaining() + margin;
            let renewal = async {
                tokio::time::sleep(self.times.retry_period).await;
                self.try_once().await
            };
            let is_renewed = tokio::time::timeout(limit, renewal).await.unwrap_or(false);
            if !is_renewed && !self.held.is_held() {
                return;
            }
        }
    }

    async fn try_once(&mut self) -> bool {
        // The validity of our lease is measured from before the write, so that it ends before another process can take
        // over.
        let start = Instant::now();
        // A slow API server needs time for two calls. After a call that hangs, a second attempt still begins before the
        // renew deadline.
        let limit = self.times.retry_period.max(self.times.renew_deadline / 2);
        match tokio::time::timeout(limit, self.attempt()).await {
            Ok(Ok(true)) => {
                self.held.extend(start + self.times.renew_deadline);
                true
            }
            Ok(Ok(false)) => false,
            Ok(Err(error)) => {
                tracing::warn!(error = %error, "cannot acquire or renew the lease; retrying");
                false
            }
            Err(_) => {
                tracing::warn!("the attempt to acquire or renew the lease timed out; retrying");
                false
            }
        }
    }

    async fn attempt(&mut self) -> kube::Result<bool> {
        let params = PostParams::default();
        let Some(mut lease) = self.api.get_opt(&self.name).await? else {
            let metadata = ObjectMeta {
                name: Some(self.name.clone()),
                namespace: Some(self.namespace.clone()),
                ..ObjectMeta::default()
            };
            let lease = Lease { metadata, spec: Some(self.claimed(None)) };
            return is_written(self.api.create(&params, &lease).await);
        };
        if self.seen.as_ref().is_none_or(|seen| seen.resource_version != lease.metadata.resource_version) {
            let resource_version = lease.metadata.resource_version.clone();
            self.seen = Some(ObservedLease { resource_version, at: Instant::now() });
        }
        let since = self.seen.as_ref().map_or(Duration::ZERO, |seen| seen.at.elapsed());
        if !may_take(lease.spec.as_ref(), &self.identity, since) {
            return Ok(false);
        }
        lease.spec = Some(self.claimed(lease.spec.as_ref()));
        is_written(self.api.replace(&self.name, &params, &lease).await)
    }

    fn claimed(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = Some(MicroTime(Timestamp::now()));
        let ours = before.is_some_and(|spec| spec.holder_identity.as_deref() == Some(&self.identity));
        let transitions = before.and_then(|spec| spec.lease_transitions).unwrap_or(0);
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(self.times.duration.as_secs()).ok(),
            acquire_time: before.filter(|_| ours).map_or(now.clone(), |spec| spec.acquire_time.clone()),
            renew_time: now,
            lease_transitions: Some(if ours { transitions } else { transitions.saturating_add(1) }),
            ..LeaseSpec::default()
        }
    }
}

/// Whether we may take the lease: we hold it already, it is free, or we have seen no renewal for its whole duration.
fn may_take(spec: Option<&LeaseSpec>, identity: &str, unchanged_for: Duration) -> bool {
    let Some(spec) = spec else { return true };
    match spec.holder_identity.as_deref() {
        None | Some("") => true,
        Some(holder) if holder == identity => true,
        Some(_) => {
            let duration = u64::try_from(spec.lease_duration_seconds.unwrap_or(0)).unwrap_or(0);
            unchanged_for > Duration::from_secs(duration)
        }
    }
}

/// Returns whether the write succeeded. A conflict means that another process was faster, which is not an error.
fn is_written(written: kube::Result<Lease>) -> kube::Result<bool> {
    match written {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.is_conflict() || status.is_already_exists() => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{Request, Response};
    use futures::FutureExt;
    use kube::client::Body;
    use tokio::runtime::Builder;

    use super::*;

    #[tokio::test]
    async fn a_lease_is_acquired_although_the_calls_take_longer_than_the_retry_period() {
        let server = tower::service_fn(|_: Request<Body>| async {
            tokio::time::sleep(Duration::from_millis(600)).await;
            Ok::<_, Infallible>(Response::new(r#"{"metadata":{"name":"zke"}}"#.to_owned()))
        });
        let times = LeaseTimes::from_seconds(300, 200, 1);
        let mut candidate = Candidate::new(Client::new(server, "system"), "system", "zke", "me", times);
        assert!(candidate.try_once().await && candidate.held().is_held());
    }

    #[tokio::test]
    async fn a_renewal_does_not_outlast_the_lease() {
        let server = tower::service_fn(|_: Request<Body>| {
            std::future::pending::<Result<Response<String>, Infallible>>()
        });
        let times = LeaseTimes::from_seconds(0, 0, 3_600);
        let candidate = Candidate::new(Client::new(server, "system"), "system", "zke", "me", times);
        assert!(tokio::time::timeout(Duration::from_secs(10), candidate.keep()).await.is_ok());
    }

    #[test]
    fn the_lease_is_renewed_while_the_runtime_of_the_controllers_is_blocked() {
        const CALLS: usize = 6;
        let (called, calls) = std::sync::mpsc::sync_channel(CALLS);
        let server = tower::service_fn(move |_: Request<Body>| {
            let _ = called.try_send(());
            async { Ok::<_, Infallible>(Response::new(r#"{"metadata":{"name":"zke"}}"#.to_owned())) }
        });
        let own = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let times = LeaseTimes::from_seconds(300, 200, 0);
        let candidate = {
            let _entered = own.enter();
            Candidate::new(Client::new(server, "system"), "system", "zke", "me", times)
        };
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let mut keep = Box::pin(candidate.keep());
            assert!(keep.as_mut().now_or_never().is_none());
            for _ in 0..CALLS {
                calls.recv_timeout(Duration::from_secs(30)).expect("the renewals continue");
            }
        });
    }

    fn held_by(holder: &str) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            lease_duration_seconds: Some(15),
            ..LeaseSpec::default()
        }
    }

    #[test]
    fn a_lease_is_acquired_only_when_it_is_free_already_ours_or_expired() {
        let (none, short, long) = (Duration::ZERO, Duration::from_secs(15), Duration::from_secs(16));
        assert!(may_take(None, "me", none));
        assert!(may_take(Some(&held_by("")), "me", none));
        assert!(may_take(Some(&held_by("me")), "me", none));
        assert!(!may_take(Some(&held_by("other")), "me", none));
        assert!(!may_take(Some(&held_by("other")), "me", short));
        assert!(may_take(Some(&held_by("other")), "me", long));
    }

    #[test]
    fn the_renew_deadline_is_shorter_than_the_lease_duration() {
        let times = LeaseTimes::from_seconds(5, 60, 1);
        assert!(times.renew_deadline < times.duration);
    }

    #[test]
    fn a_lease_is_held_only_from_acquisition_to_expiry() {
        let held = LeaseValidity::default();
        assert!(!held.is_held());
        held.extend(Instant::now() + Duration::from_secs(60));
        assert!(held.is_held());
        held.extend(Instant::now());
        assert!(!held.is_held());
    }
}
