//! Transfers a snapshot from one member to another: both ends of the stream.
//!
//! ```text
//! sender                                    receiver
//!   header ──────────────────────────────►    finds the part of this file that it has
//!   ◄──────────────── working …  from offset
//!   bytes from there on ─────────────────►    written, synced now and then
//!   ◄──────────────── working, for each piece
//!   end ─────────────────────────────────►    read back as a whole, given its name, installed
//!   ◄────────────────────── working …  done
//! ```
//!
//! If the stream breaks, openraft tries again, and the next stream continues after the bytes that the receiver has on
//! its disk. A worker reads and writes the files, never a thread of Raft. Neither end trusts the lengths from the
//! other: the announced, requested and sent bytes must match, and only one piece is in memory at a time.

use std::future::Future;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;
use tokio::sync::mpsc;
use zke_tree::Origin;

use crate::snapshots::transfer_frame::{Answer, Header};
use crate::snapshots::{Incoming, Outgoing, SnapshotHandle, Snapshots};
use crate::space::is_full;
use crate::transport::peer::{self, FrameStream};
use crate::types::RaftVote;

/// The time without an accepted piece or a progress report after which a transfer fails. It outlasts a short network or
/// disk outage, because a new stream must first check all received data. A longer limit would delay the receiver's
/// catching up.
const STALL_DEADLINE: Duration = Duration::from_secs(10);
/// Interval between the receiver's reports that it is working. Some of these reports may arrive late.
const WORKING_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks of the volume while the receiver has no room for a snapshot.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of checks for room: one minute. After that, the leader has a newer snapshot, which may be smaller.
const ROOM_CHECKS_MAX: u32 = 120;

/// Sends the bytes that the receiver does not have yet. Returns the receiver's vote. If that vote is later than the one
/// in the header, the receiver has refused the snapshot.
pub(crate) async fn send<R: AsyncRuntime>(
    stream: FrameStream,
    header: Header,
    file: &Outgoing,
) -> io::Result<RaftVote> {
    let FrameStream { outgoing, mut incoming } = stream;
    in_time::<R, _>(outgoing.send(header.encode())).await?.map_err(|_| peer::closed())?;
    let mut offset = loop {
        match receive_answer::<R>(&mut incoming).await? {
            Answer::Working => {}
            Answer::From { offset } if offset <= header.file_bytes => break offset,
            Answer::Done { vote } if vote > header.vote => return Ok(vote),
            answer => return Err(unexpected_answer(&answer)),
        }
    };
    while offset < header.file_bytes {
        let piece = in_time::<R, _>(file.piece(offset)).await??;
        if piece.is_empty() {
            return Err(io::Error::other("the snapshot file was truncated during the transfer"));
        }
        offset += piece.len() as u64;
        hand_over::<R>(&outgoing, &mut incoming, piece).await?;
    }
    drop(outgoing);
    loop {
        match receive_answer::<R>(&mut incoming).await? {
            Answer::Working => {}
            Answer::Done { vote } => return Ok(vote),
            answer @ Answer::From { .. } => return Err(unexpected_answer(&answer)),
        }
    }
}

/// Waits until a piece can be sent. Messages of the receiver in the meantime show that it is still alive.
async fn hand_over<R: AsyncRuntime>(
    outgoing: &mpsc::Sender<Bytes>,
    incoming: &mut mpsc::Receiver<Bytes>,
    piece: Bytes,
) -> io::Result<()> {
    loop {
        let moved = in_time::<R, _>(async {
            tokio::select! {
                biased;
                frame = incoming.recv() => Some(frame),
                permit = outgoing.reserve() => {
                    if let Ok(permit) = permit {
                        permit.send(piece.clone());
                        return None;
                    }
                    Some(None)
                }
            }
        });
        match moved.await? {
            None => return Ok(()),
            Some(frame) => match answer(frame)? {
                Answer::Working => {}
                answer => return Err(unexpected_answer(&answer)),
            },
        }
    }
}

/// Receives and stores a snapshot. Returns it under its final name, after it is complete and checked.
pub(crate) async fn receive<R: AsyncRuntime>(
    snapshots: &Snapshots,
    stream: &mut FrameStream,
    header: &Header,
    commands: Vec<(Origin, u64)>,
) -> io::Result<SnapshotHandle> {
    let FrameStream { outgoing, incoming } = stream;
    let mut file = working::<R, _>(outgoing, begin::<R>(snapshots, header)).await?;
    let last = header.meta.last_log_id;
    tracing::info!(?last, from = file.offset(), bytes = header.file_bytes, "receiving a snapshot");
    send_answer::<R>(outgoing, &Answer::From { offset: file.offset() }).await?;
    while file.offset() < header.file_bytes {
        let piece = in_time::<R, _>(incoming.recv()).await?.ok_or_else(peer::closed)?;
        if piece.is_empty() {
            return Err(io::Error::other("a piece of a snapshot has no bytes"));
        }
        file = file.write(piece).await?;
        send_answer::<R>(outgoing, &Answer::Working).await?;
    }
    if in_time::<R, _>(incoming.recv()).await?.is_some() {
        return Err(io::Error::other("there are more bytes of a snapshot than were announced"));
    }
    let stored = working::<R, _>(outgoing, file.finish(&header.meta, commands)).await;
    stored.inspect_err(
        |error| tracing::warn!(%error, "cannot use the received snapshot: the leader sends it again"),
    )
}

/// Waits for room on the volume, then starts to receive. A refusal would only make the leader try again at once.
async fn begin<R: AsyncRuntime>(snapshots: &Snapshots, header: &Header) -> io::Result<Incoming> {
    for _ in 0..ROOM_CHECKS_MAX {
        match snapshots.receive(header).await {
            Err(error) if is_full(&error) => R::sleep(ROOM_CHECK_INTERVAL).await,
            begun => return begun,
        }
    }
    snapshots.receive(header).await
}

/// Waits for work that can take long, and regularly reports that it continues.
pub(crate) async fn working<R: AsyncRuntime, T>(
    outgoing: &mpsc::Sender<Bytes>,
    work: impl Future<Output = T> + Send,
) -> T {
    let mut work = pin!(work);
    loop {
        if let Ok(done) = R::timeout(WORKING_INTERVAL, work.as_mut()).await {
            return done;
        }
        // If this report cannot be sent, continue: the work is still useful for the next attempt.
        let _ = outgoing.try_send(Answer::Working.encode());
    }
}

/// Waits for progress, with a time limit.
pub(crate) async fn in_time<R: AsyncRuntime, T>(moves: impl Future<Output = T> + Send) -> io::Result<T> {
    let moved = R::timeout(STALL_DEADLINE, moves).await;
    moved.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the snapshot transfer makes no progress"))
}

async fn send_answer<R: AsyncRuntime>(outgoing: &mpsc::Sender<Bytes>, answer: &Answer) -> io::Result<()> {
    in_time::<R, _>(outgoing.send(answer.encode())).await?.map_err(|_| peer::closed())
}

async fn receive_answer<R: AsyncRuntime>(incoming: &mut mpsc::Receiver<Bytes>) -> io::Result<Answer> {
    answer(in_time::<R, _>(incoming.recv()).await?)
}

fn answer(frame: Option<Bytes>) -> io::Result<Answer> {
    Answer::decode(frame.ok_or_else(peer::closed)?).map_err(io::Error::other)
}

fn unexpected_answer(answer: &Answer) -> io::Error {
    io::Error::other(format!("unexpected answer during a snapshot transfer: {answer:?}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Write as _;
    use std::time::Instant;

    use openraft::Snapshot;
    use openraft_rt_tokio::TokioRuntime as Tokio;
    use zke_storage::{Disk as _, DiskFile as _, LogId, SimDisk, SnapshotMeta, SnapshotStore};

    use super::*;
    use crate::runtime::worker::Worker;
    use crate::snapshots::RaftSnapshot;
    use crate::types::codec;
    use crate::types::{PeerNode, RaftMembership, RaftSnapshotMeta, RaftStoredMembership};

    const LAST: LogId = LogId { term: 3, index: 9 };
    const CONTENT_BYTES: usize = 700_000;
    /// An offset after the first block.
    const PART_BYTES: usize = 300_000;

    fn vote(term: u64) -> RaftVote {
        RaftVote::new_committed(term, 1)
    }

    fn on(disk: &SimDisk) -> (Snapshots, SnapshotStore<SimDisk>) {
        let store = SnapshotStore::open(disk.clone(), 3).expect("a simulated disk opens");
        (Snapshots::new(store.clone(), Worker::Inline, Worker::Inline), store)
    }

    /// The snapshot of a member, and the bytes of its file.
    async fn sender() -> (Header, Outgoing, Vec<u8>) {
        let (snapshots, store) = on(&SimDisk::new(1));
        let membership = codec::encode_membership(&RaftMembership::default());
        let mut writer =
            store.create(&SnapshotMeta { last: LAST, membership_id: None, membership }).expect("a name");
        writer.write_all(&[7; CONTENT_BYTES]).expect("room");
        writer.finish().expect("room");
        let Snapshot { meta, snapshot }: RaftSnapshot =
            snapshots.current().expect("good").expect("there is one");
        let file = snapshot.outgoing().await.expect("it is there");
        let bytes = store.source(LAST).and_then(|source| source.chunk(0, usize::MAX)).expect("it is there");
        (Header::of(vote(3), meta, file.fingerprint()), file, bytes)
    }

    /// Receives these frames. Returns the result and the answers.
    async fn receive_frames(
        disk: &SimDisk,
        header: &Header,
        frames: &[&[u8]],
    ) -> (io::Result<()>, Vec<Answer>) {
        let (mut near, far) = FrameStream::pair();
        let FrameStream { outgoing, mut incoming } = far;
        for frame in frames {
            outgoing.send(Bytes::copy_from_slice(frame)).await.expect("there is room");
        }
        drop(outgoing);
        let received = receive::<Tokio>(&on(disk).0, &mut near, header, Vec::new()).await;
        drop(near);
        let mut answers = Vec::new();
        while let Some(frame) = incoming.recv().await {
            answers.push(Answer::decode(frame).expect("own encoding"));
        }
        (received.map(|_| ()), answers)
    }

    /// Sends to a receiver that answers with these frames, whatever it receives.
    async fn send_to(frames: &[Bytes]) -> io::Result<RaftVote> {
        let (header, file, _) = sender().await;
        let (near, mut far) = FrameStream::pair();
        for frame in frames {
            far.outgoing.send(frame.clone()).await.expect("there is room");
        }
        let listens = async {
            while far.incoming.recv().await.is_some() {}
            drop(far.outgoing);
        };
        let (sent, ()) = tokio::join!(send::<Tokio>(near, header, &file), listens);
        sent
    }

    #[tokio::test]
    async fn an_interrupted_transfer_resumes_and_delivers_the_complete_file() {
        let (header, file, bytes) = sender().await;
        let disk = SimDisk::new(2);
        let (cut_short, answers) = receive_frames(&disk, &header, &[&bytes[..PART_BYTES]]).await;
        assert_eq!(cut_short.expect_err("it is not all").kind(), io::ErrorKind::ConnectionReset);
        assert_eq!(answers, [Answer::From { offset: 0 }, Answer::Working]);
        assert_eq!(on(&disk).1.list().expect("it is read"), []);

        let (_, answers) = receive_frames(&disk, &header, &[]).await;
        assert!(
            matches!(answers[..], [Answer::From { offset }] if (262_144..PART_BYTES as u64).contains(&offset)),
            "{answers:?}"
        );

        let (near, mut far) = FrameStream::pair();
        let (snapshots, store) = on(&disk);
        let receives = async {
            let header = far.incoming.recv().await.expect("it begins with a header");
            let header = Header::decode(header).expect("own encoding");
            let received = receive::<Tokio>(&snapshots, &mut far, &header, Vec::new()).await;
            send_answer::<Tokio>(&far.outgoing, &Answer::Done { vote: vote(3) })
                .await
                .expect("somebody waits for it");
            received
        };
        let (received, sent) = tokio::join!(receives, send::<Tokio>(near, header.clone(), &file));
        received.expect("all of it came");
        assert_eq!(sent.expect("it was told"), vote(3));
        assert_eq!(store.verify(LAST).expect("it is whole").last, LAST);
        // The answer was lost. The data is not sent again.
        let (again, answers) = receive_frames(&disk, &header, &[]).await;
        again.expect("it is there");
        assert_eq!(answers, [Answer::From { offset: bytes.len() as u64 }]);
    }

    #[tokio::test]
    async fn a_snapshot_that_differs_from_its_header_is_refused_and_not_stored() {
        let (header, _, bytes) = sender().await;
        let longer = [&bytes[..], b"x"].concat();
        let mut flipped = bytes.clone();
        flipped[PART_BYTES] ^= 1;
        let other_members = {
            let nodes = BTreeMap::from([(1, PeerNode::default())]);
            let membership = RaftMembership::new(vec![[1].into()], nodes).expect("one voter");
            let last_membership = RaftStoredMembership::new(None, membership);
            Header { meta: RaftSnapshotMeta { last_membership, ..header.meta.clone() }, ..header.clone() }
        };
        let of_nothing =
            Header { meta: RaftSnapshotMeta { last_log_id: None, ..header.meta.clone() }, ..header.clone() };
        for (header, frames, complaint) in [
            (&header, &[&longer[..]][..], "above the limit"),
            (&header, &[&bytes, b"x"], "more bytes of a snapshot than were announced"),
            (&header, &[&bytes, b""], "more bytes of a snapshot than were announced"),
            (&header, &[b"", &bytes], "has no bytes"),
            (&header, &[&bytes[..1000], &bytes], "above the limit"),
            (&header, &[&flipped], "is corrupt"),
            (&Header { crc: header.crc ^ 1, ..header.clone() }, &[&bytes], "is corrupt"),
            (&Header { file_bytes: 3, ..header.clone() }, &[b"abc"], "is corrupt"),
            (&Header { file_bytes: 0, ..header.clone() }, &[], "is corrupt"),
            (&Header { file_bytes: 1 << 60, ..header.clone() }, &[&bytes], "closed the stream"),
            (&other_members, &[&bytes], "differs from the announced one"),
            (&of_nothing, &[&bytes], "covers no log entry"),
        ] {
            let disk = SimDisk::new(2);
            let (received, _) = receive_frames(&disk, header, frames).await;
            let error = received.expect_err("it is not what was announced").to_string();
            assert!(error.contains(complaint), "{complaint}: {error}");
            assert_eq!(on(&disk).1.list().expect("it is read"), [], "{complaint}");
        }
    }

    #[tokio::test]
    async fn set_aside_files_are_deleted_only_if_a_received_snapshot_needs_their_space() {
        const OLD: &str = "set-aside-0000000000000007-snapshot";
        let (header, ..) = sender().await;
        for (free_bytes, is_kept) in [(2 * header.file_bytes, true), (header.file_bytes / 2, false)] {
            let disk = SimDisk::new(2);
            disk.create(OLD).unwrap().write_at(0, &vec![7; CONTENT_BYTES]).unwrap();
            disk.set_capacity_bytes(disk.used_bytes() + free_bytes);
            let (snapshots, _) = on(&disk);
            snapshots.receive(&header).await.expect("there is room");
            assert_eq!(disk.open(OLD).is_ok(), is_kept);
        }
    }

    #[tokio::test]
    async fn unexpected_answers_abort_the_transfer() {
        let (len, from) = (sender().await.2.len() as u64, |offset| Answer::From { offset }.encode());
        let (working, done) = (Answer::Working.encode(), |term| Answer::Done { vote: vote(term) }.encode());
        for (frames, complaint) in [
            (&[from(len + 1)][..], "unexpected answer"),
            (&[from(u64::MAX)], "unexpected answer"),
            (&[working.clone(), from(0), from(0)], "unexpected answer"),
            (&[done(3)], "unexpected answer"),
            (&[from(len), from(len)], "unexpected answer"),
            (&[Bytes::from_static(b"\x09")], "cannot decode"),
            (&[Bytes::new()], "cannot decode"),
            (&[from(0), working.clone()], "closed the stream"),
            (&[from(len)], "closed the stream"),
        ] {
            let error = send_to(frames).await.expect_err(complaint).to_string();
            assert!(error.contains(complaint), "{complaint}: {error}");
        }
        assert_eq!(send_to(&[working.clone(), done(4)]).await.expect("a refusal"), vote(4));
        assert_eq!(send_to(&[from(len), working, done(3)]).await.expect("it is there"), vote(3));
    }

    #[tokio::test]
    async fn a_transfer_without_progress_times_out() {
        let begun = Instant::now();
        let (header, file, _) = sender().await;
        let (near, _held) = FrameStream::pair();
        let (mut silent, _held_too) = FrameStream::pair();
        let snapshots = on(&SimDisk::new(2)).0;
        let (sent, received) = tokio::join!(
            send::<Tokio>(near, header.clone(), &file),
            receive::<Tokio>(&snapshots, &mut silent, &header, Vec::new())
        );
        assert_eq!(sent.expect_err("nobody answers").kind(), io::ErrorKind::TimedOut);
        assert_eq!(received.map(|_| ()).expect_err("nothing comes").kind(), io::ErrorKind::TimedOut);
        assert!(begun.elapsed() < STALL_DEADLINE * 2);
    }
}
