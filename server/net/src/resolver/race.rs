//! Tries all IP addresses of a name, and returns the first answer of the right server.
//!
//! An attempt includes the handshakes that identify the server. So neither a silent address nor another server at an
//! outdated one hides the right address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::time::{Instant, sleep_until};

use super::{Lookup, Name};
use crate::dial::more_telling;

/// The wait for a lookup if all known addresses have failed. The probe of a lost leader has only 25 ms.
const LOOKUP_WAIT: Duration = Duration::from_millis(10);
/// The time between two lookups while an address does not answer. A leader repeats a failed connection as often.
const SILENT_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before the next address is tried in parallel. A vote must arrive within 200 ms.
const HEAD_START: Duration = Duration::from_millis(30);
/// The wait for silent addresses after a denial or a doubtful answer, which may come from the right server. Questions about
/// a disk have one second.
const SECOND_ANSWER_WAIT: Duration = Duration::from_millis(750);

/// The result of a successful attempt, by what it shows about the server.
#[derive(Debug)]
pub enum Answer<T> {
    /// It is the wanted server, so its address is remembered.
    Proven(T),
    /// Nothing suggests another server.
    Plausible(T),
    /// It may be another server. The answer counts only if DNS names its address, and no other address is better.
    Doubtful(T),
}

pub(super) async fn run<T, F>(
    name: &Arc<Name>,
    lookup: Lookup,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    F: Future<Output = io::Result<Answer<T>>>,
{
    let begun = Instant::now();
    let mut known = name.known.subscribe();
    name.start_lookup(lookup);
    let (mut tried, mut attempts) = (Vec::new(), FuturesUnordered::new());
    let (mut next_attempt, mut next_lookup) = (begun, begun + SILENT_INTERVAL);
    let (mut has_news, mut outcome) = (false, Outcome { doubtful: None, failure: None, deadline: None });
    loop {
        let untried = known.borrow().sockets().into_iter().find(|socket| !tried.contains(socket));
        if let Some(socket) = untried.filter(|_| attempts.is_empty() || Instant::now() >= next_attempt) {
            tried.push(socket);
            attempts.push(attempt(socket).map(move |result| (socket, result)));
            next_attempt = Instant::now() + HEAD_START;
            continue;
        }
        if attempts.is_empty() && has_news {
            break;
        }
        let all_failed = attempts.is_empty() && !tried.is_empty();
        let deadline = if all_failed { Some(begun + LOOKUP_WAIT) } else { outcome.deadline };
        tokio::select! {
            biased;
            Some((socket, result)) = attempts.next() => match result {
                Ok(Answer::Proven(value)) => {
                    name.on_answer(socket, begun.into_std());
                    return Ok(value);
                }
                Ok(Answer::Plausible(value)) => return Ok(value),
                Ok(Answer::Doubtful(value)) if known.borrow().resolved.contains(&socket) => outcome.on_doubt(value),
                Ok(Answer::Doubtful(_)) => outcome.on_error(io::Error::other(format!("another server is at {socket}"))),
                Err(error) => outcome.on_error(error),
            },
            _ = known.changed() => has_news = true,
            () = sleep_until(next_attempt), if untried.is_some() => {}
            () = sleep_until(deadline.unwrap_or(begun)), if deadline.is_some() => break,
            () = sleep_until(next_lookup), if !attempts.is_empty() => {
                name.start_lookup(lookup);
                next_lookup = Instant::now() + SILENT_INTERVAL;
            }
        }
    }
    let unresolved =
        || io::Error::other(known.borrow().failure.as_deref().unwrap_or("the name has no address"));
    outcome.doubtful.ok_or_else(|| outcome.failure.unwrap_or_else(unresolved))
}

/// The result if no better answer arrives.
struct Outcome<T> {
    doubtful: Option<T>,
    failure: Option<io::Error>,
    /// The end of the wait for the remaining attempts.
    deadline: Option<Instant>,
}

impl<T> Outcome<T> {
    fn on_doubt(&mut self, value: T) {
        self.doubtful.get_or_insert(value);
        self.deadline.get_or_insert(Instant::now() + SECOND_ANSWER_WAIT);
    }

    fn on_error(&mut self, error: io::Error) {
        if error.kind() == io::ErrorKind::PermissionDenied {
            self.deadline.get_or_insert(Instant::now() + SECOND_ANSWER_WAIT);
        }
        self.failure = Some(more_telling(self.failure.take(), error));
    }
}
