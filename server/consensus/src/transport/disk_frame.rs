//! The reports about disks, which precede a heartbeat and its answer in their frames.
//!
//! A member answers a heartbeat with such a report without waiting for its disk.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::disk_health::{DiskHealth, EnsembleDisks};

/// The first byte of a report. No result begins with it, and no term is so high that a request does.
const TAG: u8 = 0xff;
/// The tag and two numbers.
const REPORT_BYTES: usize = 9;

impl EnsembleDisks {
    pub(crate) fn prepend_to(self, heartbeat: &[u8]) -> Bytes {
        prepend([self.flush_ms, self.delay_commits.into()], heartbeat)
    }

    /// Removes the report from the frame of a request, if it has one.
    pub(crate) fn take_from(request: &mut Bytes) -> Option<EnsembleDisks> {
        take(request).map(|[flush_ms, flags]| EnsembleDisks { flush_ms, delay_commits: flags & 1 == 1 })
    }
}

impl DiskHealth {
    pub(crate) fn prepend_to(self, answer: &[u8]) -> Bytes {
        prepend([self.pending_ms, self.flush_ms], answer)
    }

    /// Removes the report from the frame of an answer, if it has one.
    pub(crate) fn take_from(answer: &mut Bytes) -> Option<DiskHealth> {
        take(answer).map(|[pending_ms, flush_ms]| DiskHealth { pending_ms, flush_ms })
    }
}

fn prepend(numbers: [u64; 2], message: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(REPORT_BYTES + message.len());
    out.put_u8(TAG);
    numbers.into_iter().for_each(|number| out.put_u32(u32::try_from(number).unwrap_or(u32::MAX)));
    out.put_slice(message);
    out.freeze()
}

fn take(frame: &mut Bytes) -> Option<[u64; 2]> {
    if frame.len() < REPORT_BYTES || frame[0] != TAG {
        return None;
    }
    frame.advance(1);
    Some([frame.get_u32().into(), frame.get_u32().into()])
}
