//! Opens a stream with overlapping attempts.
//!
//! An unanswered attempt can mean that packets were lost or that the member has moved, so the next one begins soon. It
//! can also mean that the member is distant, so the earlier attempts continue.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use openraft::AsyncRuntime;

/// The time between two attempts.
const INTERVAL: Duration = Duration::from_millis(500);
/// The first attempt gets two seconds: enough for round trips of almost 500 ms.
const ATTEMPTS_MAX: usize = 4;

/// Returns the result of the attempt that ends first.
pub(crate) async fn first_answer<R: AsyncRuntime, T, F>(attempt: impl Fn() -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>> + Send,
{
    let mut attempts = FuturesUnordered::new();
    for _ in 0..ATTEMPTS_MAX {
        attempts.push(attempt());
        if let Ok(Some(result)) = R::timeout(INTERVAL, attempts.next()).await {
            return result;
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
