//! The lines that wait for standard error. Adding a line never waits for a write: if the queue is full, the line is
//! dropped and counted.

use std::io::Write;
use std::mem;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The size from which lines are dropped: about 20,000 lines. As many can be in the write that is in progress.
const BYTES_MAX: usize = 4 << 20;
/// Time limit for writing the last lines of a process. It is reached only if standard error is blocked.
const FINISH_DEADLINE: Duration = Duration::from_secs(1);

pub(super) struct Queue {
    state: Mutex<State>,
    filled: Condvar,
    written: Condvar,
}

struct State {
    lines: Vec<u8>,
    lost: u64,
    is_writing: bool,
}

impl Queue {
    pub(super) const fn new() -> Queue {
        let state = Mutex::new(State { lines: Vec::new(), lost: 0, is_writing: false });
        Queue { state, filled: Condvar::new(), written: Condvar::new() }
    }

    pub(super) fn put(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if state.lines.len() < BYTES_MAX {
            state.lines.extend_from_slice(line);
            self.filled.notify_one();
        } else {
            state.lost += 1;
        }
    }

    /// Adds `last_words`, also to a full queue, and waits for a limited time until everything is written.
    pub(super) fn finish(&self, last_words: &[u8]) {
        let mut state = self.state.lock();
        state.lines.extend_from_slice(last_words);
        self.filled.notify_one();
        self.written.wait_while_for(
            &mut state,
            |state| state.is_writing || !state.lines.is_empty(),
            FINISH_DEADLINE,
        );
    }

    /// Waits for lines and writes them. Reports the lines that were lost after them.
    pub(super) fn write_next(&self, out: &mut impl Write, report_lost: impl FnOnce(u64)) {
        let (lines, lost) = {
            let mut state = self.state.lock();
            self.filled.wait_while(&mut state, |state| state.lines.is_empty());
            state.is_writing = true;
            (mem::take(&mut state.lines), mem::take(&mut state.lost))
        };
        // The queue has room for the report now.
        if lost > 0 {
            report_lost(lost);
        }
        // An error cannot be reported anywhere, and a full log volume must not end the process.
        let _ = out.write_all(&lines);
        self.state.lock().is_writing = false;
        self.written.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_counts_lost_lines_and_still_takes_the_last_words() {
        let queue = Queue::new();
        queue.put(&vec![b'x'; BYTES_MAX]);
        queue.put(b"lost");
        queue.finish(b"last");
        let (mut out, mut reported) = (Vec::new(), 0);
        queue.write_next(&mut out, |lost| reported = lost);
        assert_eq!((&out[BYTES_MAX..], reported), (&b"last"[..], 1));
    }
}
