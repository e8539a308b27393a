//! Reads files and reports the progress.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use bytes::Bytes;
use zke_storage::disk::links;

use super::{DirectoryError, unreadable};

/// The number of bytes between two reports.
const PROGRESS_EVERY_BYTES: u64 = 16 << 20;

/// The padding that is kept. A partly written record of the largest request ends within it, so it does not look like a cut file.
const PADDING_BYTES_MAX: u64 = zke_wire::FrameDecoder::REQUEST_LEN_MAX as u64 + (1 << 20);

/// The part of a file that was read so far.
#[derive(Debug)]
pub struct Progress<'a> {
    pub file: &'a Path,
    pub read_bytes: u64,
    pub file_bytes: u64,
}

/// Reads a log without the end of its padding, of which ZooKeeper writes up to 64 MiB.
pub(super) fn read(path: &Path, progress: &mut dyn FnMut(Progress<'_>)) -> Result<Bytes, DirectoryError> {
    let file = ProgressReader::open(path, progress)?;
    let read = || {
        let len = file.file_bytes.min(end_of_data(&file.file, file.file_bytes)? + PADDING_BYTES_MAX);
        let mut bytes = Vec::new();
        bytes.try_reserve_exact(usize::try_from(len).unwrap_or(usize::MAX))?;
        file.take(len).read_to_end(&mut bytes).map(|_| bytes.into())
    };
    read().map_err(unreadable(path))
}

/// Returns an offset after which the file has only zeros.
fn end_of_data(file: &File, mut end: u64) -> io::Result<u64> {
    const CHUNK_BYTES: usize = 64 << 10;
    let (zeros, mut chunk) = (vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]);
    while let Some(begin) = end.checked_sub(CHUNK_BYTES as u64) {
        file.read_exact_at(&mut chunk, begin)?;
        if chunk != zeros {
            break;
        }
        end = begin;
    }
    Ok(end)
}

/// Opens a regular file, or a link to one. A device may have no end, and opening a pipe may block forever.
pub(super) fn open_regular(path: &Path) -> io::Result<File> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other(
            "it is not a regular file: replace it with the file that ZooKeeper wrote",
        ));
    }
    links::open_file(path)
}

/// A file that reports its progress while it is read.
pub(super) struct ProgressReader<'a> {
    path: &'a Path,
    file: File,
    file_bytes: u64,
    read_bytes: u64,
    reported_bytes: u64,
    progress: &'a mut dyn FnMut(Progress<'_>),
}

impl<'a> ProgressReader<'a> {
    pub fn open(path: &'a Path, progress: &'a mut dyn FnMut(Progress<'_>)) -> Result<Self, DirectoryError> {
        let file = open_regular(path).map_err(unreadable(path))?;
        let file_bytes = file.metadata().map_err(unreadable(path))?.len();
        progress(Progress { file: path, read_bytes: 0, file_bytes });
        Ok(ProgressReader { path, file, file_bytes, read_bytes: 0, reported_bytes: 0, progress })
    }
}

impl Read for ProgressReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read(buf)?;
        self.read_bytes += len as u64;
        if self.read_bytes - self.reported_bytes >= PROGRESS_EVERY_BYTES {
            self.reported_bytes = self.read_bytes;
            let ProgressReader { path: file, read_bytes, file_bytes, .. } = *self;
            (self.progress)(Progress { file, read_bytes, file_bytes });
        }
        Ok(len)
    }
}
