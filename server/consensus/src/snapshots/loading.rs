//! Loads a snapshot with two threads, because loading determines how long a member takes to start.
//!
//! One thread reads and checks the file while the other one builds the nodes. Then one fills the table that finds
//! children while the other one computes the digest. The simulation, which has no threads, uses
//! [`restore`](crate::snapshots::restore).

use std::io::{self, Read};
use std::sync::mpsc;
use std::thread;

use zke_tree::{SnapshotReader, State};

/// Bytes that are passed on at a time: one block of the file.
const PIECE_BYTES: usize = 256 << 10;
/// The number of pieces that may wait for the thread that builds the nodes.
const PIECES_AHEAD: usize = 8;

pub(crate) fn load(content: impl Read + Send) -> io::Result<State> {
    thread::scope(|scope| {
        let (sender, pieces) = mpsc::sync_channel(PIECES_AHEAD);
        scope.spawn(move || read(content, &sender));
        let mut reader = SnapshotReader::new();
        for piece in pieces {
            reader.feed(&piece?).map_err(io::Error::other)?;
        }
        reader.finish_with(&|first, second| both(first, second)).map_err(io::Error::other)
    })
}

/// Reads until the end of `content`, until the first error, or until the receiver is dropped.
fn read(mut content: impl Read, pieces: &mpsc::SyncSender<io::Result<Vec<u8>>>) {
    loop {
        let mut piece = vec![0; PIECE_BYTES];
        let piece = content.read(&mut piece).map(|len| {
            piece.truncate(len);
            piece
        });
        let is_last = piece.as_ref().map_or(true, Vec::is_empty);
        if pieces.send(piece).is_err() || is_last {
            return;
        }
    }
}

fn both(first: &mut (dyn FnMut() + Send), second: &mut (dyn FnMut() + Send)) {
    thread::scope(|scope| {
        scope.spawn(first);
        second();
    });
}
