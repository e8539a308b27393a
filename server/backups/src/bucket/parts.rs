//! Uploads an object in parts, with one part in memory. The object appears only when it is complete.

use std::io::{self, Write};
use std::mem;
use std::sync::Arc;

use object_store::multipart::PartId;

use super::Bucket;
use crate::error::{Error, if_found};

/// The usual size of a part. S3 requires at least 5 MiB.
const PART_BYTES_MIN: u64 = 8 << 20;
/// S3 allows 10,000 parts. The rest is for the checksums and the encryption, which add less than 0.1 %.
const PARTS_MAX: u64 = 9_900;

/// A writer of one object. Its errors wrap an [`Error`].
pub(crate) struct Parts {
    bucket: Arc<Bucket>,
    key: String,
    pub id: String,
    /// The size of all parts except the last. Some stores refuse parts of different sizes.
    part_bytes: usize,
    unsent: Vec<u8>,
    sent: Vec<PartId>,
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

    /// Sends the buffered bytes as one part. The caller does this for the last part.
    pub fn send(&mut self) -> Result<(), Error> {
        let Parts { bucket, key, id, unsent, sent, .. } = self;
        let part = mem::take(unsent).into();
        let part = bucket
            .call("write", key, async |path| bucket.client().put_part(path, id, sent.len(), part).await)?;
        sent.push(part);
        Ok(())
    }

    /// Creates or replaces the object.
    pub fn complete(self) -> Result<(), Error> {
        let Parts { bucket, key, id, sent, .. } = self;
        let completed = bucket
            .call("write", &key, async |path| bucket.client().complete_multipart(path, &id, sent).await);
        // If an answer was lost, the repeated request finds no upload. The caller reads the object back in any case.
        if_found(completed).map(drop)
    }
}

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsent.len() == self.part_bytes {
            self.send().map_err(io::Error::other)?;
        }
        let room = self.part_bytes - self.unsent.len();
        self.unsent.reserve_exact(room);
        self.unsent.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
