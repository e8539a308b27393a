//! The threads that serve clients.
//!
//! Each thread has its own runtime. A connection is assigned to the thread with the fewest connections, and stays
//! there. So the tasks that it wakes run next on the same thread, without a system call, and no idle thread is woken to
//! look for work. With such wake-ups, a single write cost a fifth more CPU and was answered in 0.31 ms instead of 0.27
//! (medians, two cores).
//!
//! A connection never moves to another thread, so a busy client slows down only the clients of its own thread.

use std::io;
use std::sync::Arc;
use std::thread::{self, Builder};

use tokio::runtime::{self, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};
use zke_front::relay::Relay;

/// The name of the threads that serve clients.
pub const NAME: &str = "clients";
/// The maximum number of threads. A pod without a CPU limit sees all cores of its node, and each thread keeps memory and
/// four file descriptors: the same 192 clients needed 33 MiB with 2 threads, 44 MiB with 16, and 101 MiB with 96.
const THREADS_MAX: usize = 16;

/// The running threads. On drop, they stop and close their remaining connections.
pub struct Workers {
    /// The threads: at least one.
    workers: Vec<Arc<Worker>>,
    _stop: DropGuard,
}

/// One thread. Each of its connections holds a reference, so the number of references gives the number of connections.
pub struct Worker {
    pub runtime: Handle,
    pub relay: Arc<Relay>,
}

impl Workers {
    /// Starts the threads. Each runs the `task` for its relay.
    ///
    /// # Errors
    /// A system error if the limit on threads or file descriptors is reached.
    pub fn start<F: Future<Output = ()> + Send + 'static>(
        task: impl Fn(Arc<Relay>) -> F,
    ) -> io::Result<Workers> {
        Self::with_threads(count(), task)
    }

    fn with_threads<F: Future<Output = ()> + Send + 'static>(
        threads: usize,
        task: impl Fn(Arc<Relay>) -> F,
    ) -> io::Result<Workers> {
        let stop = CancellationToken::new();
        let start = |_| Worker::start(stop.clone(), &task);
        let workers = (0..threads).map(start).collect::<io::Result<_>>()?;
        Ok(Workers { workers, _stop: stop.drop_guard() })
    }

    /// Returns the thread for the next connection. The connection counts there until it drops this reference.
    pub fn place(&self) -> Arc<Worker> {
        let fewest = self.workers.iter().min_by_key(|worker| worker.connections());
        Arc::clone(fewest.unwrap_or(&self.workers[0]))
    }
}

/// Returns the number of threads that serve clients.
pub(crate) fn count() -> usize {
    count_for(thread::available_parallelism().map_or(1, usize::from))
}

/// Leaves one core to Raft and the log, for which every write waits. On two cores, this saves a tenth of the CPU time.
fn count_for(cores: usize) -> usize {
    (cores - 1).clamp(1, THREADS_MAX)
}

impl Worker {
    fn start<F: Future<Output = ()> + Send + 'static>(
        stop: CancellationToken,
        task: impl Fn(Arc<Relay>) -> F,
    ) -> io::Result<Arc<Worker>> {
        // Check for tasks woken by other threads at every second task. These are usually the relay, or a client whose
        // write was applied. With the default of every 31st task, writers had the longest waits while many clients were
        // reading.
        let mut runtime = runtime::Builder::new_current_thread();
        runtime.enable_all().global_queue_interval(2);
        let relay = Arc::<Relay>::default();
        let set_awake = |is_awake| {
            let relay = Arc::clone(&relay);
            move || relay.set_awake(is_awake)
        };
        let runtime = runtime.on_thread_park(set_awake(false)).on_thread_unpark(set_awake(true)).build()?;
        let worker = Worker { runtime: runtime.handle().clone(), relay: Arc::clone(&relay) };
        runtime.spawn(task(relay));
        Builder::new().name(NAME.to_owned()).spawn(move || runtime.block_on(stop.cancelled()))?;
        Ok(Arc::new(worker))
    }

    fn connections(self: &Arc<Self>) -> usize {
        Arc::strong_count(self) - 1
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn connections_are_balanced_over_threads_and_released_on_drop() {
        let workers = Workers::with_threads(3, |_| async {}).expect("threads can be started");
        let counts = || workers.workers.iter().map(Worker::connections).collect::<Vec<_>>();
        let mut places: Vec<_> = (0..counts().len() * 3).map(|_| workers.place()).collect();
        assert!(counts().iter().all(|count| *count == 3), "{:?}", counts());
        // Dropping the first reference leaves the first thread with the fewest connections.
        places.remove(0);
        places.push(workers.place());
        assert!(counts().iter().all(|count| *count == 3), "{:?}", counts());
        drop(places);
        assert!(counts().iter().all(|count| *count == 0), "{:?}", counts());
    }

    #[test]
    fn a_large_machine_gets_a_limited_number_of_threads() {
        assert_eq!([1, 2, 4, 96].map(count_for), [1, 1, 3, 16]);
    }

    #[test]
    fn a_task_spawned_on_a_worker_runs_on_a_client_thread() {
        let workers = Workers::start(|_| async {}).expect("threads can be started");
        let (sender, receiver) = mpsc::channel();
        workers
            .place()
            .runtime
            .spawn(async move { sender.send(thread::current().name().map(str::to_owned)) });
        assert_eq!(receiver.recv().expect("it ran"), Some(NAME.to_owned()));
    }
}
