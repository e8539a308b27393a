//! Uploads an object in parts, which are sent while the next one is filled. The object appears only when it is complete.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{mem, panic};

use bytes::Bytes;
use object_store::multipart::PartId;

use super::Bucket;
use crate::error::{Error, if_found};

/// The usual size of a part: the smallest that S3 allows, because a Job holds three of them in memory.
const PART_BYTES_MIN: u64 = 5 << 20;
/// S3 allows 10,000 parts. The rest is for the checksums and the encryption, which add less than 0.1 %.
const PARTS_MAX: u64 = 9_900;
/// The number of parts that are sent at a time. A third one is filled meanwhile.
const SENDING_MAX: usize = 2;
/// After a part that took longer, parts are sent one by one. On a slow link, two could exceed the time limit of a request.
const QUICK: Duration = Duration::from_secs(5);

/// A writer of one object. Its errors wrap an [`Error`].
pub(crate) struct Parts {
    bucket: Arc<Bucket>,
    key: String,
    pub id: String,
    /// The size of all parts except the last. Some stores refuse parts of different sizes.
    part_bytes: usize,
    unsent: Vec<u8>,
    /// The parts that are being sent, in their order.
    sending: VecDeque<JoinHandle<Result<Sent, Error>>>,
    is_quick: bool,
    sent: Vec<PartId>,
}

struct Sent {
    id: PartId,
    took: Duration,
    buffer: Bytes,
}

impl Parts {
    /// Begins the upload of an archive whose content has `content_bytes`.
    pub fn begin(bucket: &Arc<Bucket>, key: &str, content_bytes: u64) -> Result<Parts, Error> {
        let id = bucket.call("write", key, async |path| bucket.client().create_multipart(path).await)?;
        let part_bytes = content_bytes.div_ceil(PARTS_MAX).max(PART_BYTES_MIN) as usize;
        Ok(Parts {
            bucket: bucket.clone(),
            key: key.to_owned(),
            id,
            part_bytes,
            unsent: Vec::new(),
            sending: VecDeque::new(),
            is_quick: false,
            sent: Vec::new(),
        })
    }

    /// Deletes the parts of an upload, unless it was completed or aborted. Azure deletes them by itself after a week.
    pub fn abort(bucket: &Bucket, key: &str, id: String) -> Result<(), Error> {
        if_found(
            bucket.call("abort the upload of", key, async |path| {
                bucket.client().abort_multipart(path, &id).await
            }),
        )
        .map(drop)
    }

    /// Sends the last part, and waits until the store has all of them.
    pub fn send_rest(&mut self) -> Result<(), Error> {
        self.begin_part()?;
        while !self.sending.is_empty() {
            self.await_oldest()?;
        }
        Ok(())
    }

    /// Creates or replaces the object.
    pub fn complete(mut self) -> Result<(), Error> {
        let sent = mem::take(&mut self.sent);
        let Parts { bucket, key, id, .. } = &self;
        let completed =
            bucket.call("write", key, async |path| bucket.client().complete_multipart(path, id, sent).await);
        // If an answer was lost, the repeated request finds no upload. The caller reads the object back in any case.
        if_found(completed).map(drop)
    }

    fn begin_part(&mut self) -> Result<(), Error> {
        let buffer = Bytes::from(mem::take(&mut self.unsent));
        while self.sending.len() >= if self.is_quick { SENDING_MAX } else { 1 } {
            self.await_oldest()?;
        }
        let (bucket, key, id) = (self.bucket.clone(), self.key.clone(), self.id.clone());
        let (number, part) = (self.sent.len() + self.sending.len(), buffer.clone().into());
        let thread = thread::Builder::new().spawn(move || {
            let begun = Instant::now();
            let sent = bucket
                .call("write", &key, async |path| bucket.client().put_part(path, &id, number, part).await)?;
            Ok(Sent { id: sent, took: begun.elapsed(), buffer })
        });
        self.sending.push_back(thread.map_err(|error| Error::io("start a thread", &error))?);
        Ok(())
    }

    /// Waits for the oldest part, and takes its buffer for the next one. No bytes may be unsent.
    fn await_oldest(&mut self) -> Result<(), Error> {
        let Some(thread) = self.sending.pop_front() else { return Ok(()) };
        let Sent { id, took, buffer } = thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic))?;
        self.sent.push(id);
        self.is_quick = took < QUICK;
        // The allocator keeps freed memory for a while, so a new buffer for each part would raise the peak.
        self.unsent = buffer.try_into_mut().map(Vec::from).unwrap_or_default();
        self.unsent.clear();
        Ok(())
    }
}

impl Drop for Parts {
    /// Waits for the requests, because a store may keep a part that arrives after its upload was aborted.
    fn drop(&mut self) {
        self.sending.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsent.len() == self.part_bytes {
            self.begin_part().map_err(io::Error::other)?;
        }
        let room = self.part_bytes - self.unsent.len();
        self.unsent.reserve_exact(room);
        self.unsent.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
