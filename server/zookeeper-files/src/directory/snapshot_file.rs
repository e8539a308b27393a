//! A snapshot without its directory, such as the reply to ZooKeeper's `/commands/snapshot`.
//!
//! The file may have any name, so its content must show the compression and the zxid. No log completes it: as in
//! ZooKeeper's `/commands/restore`, it may have only a part of the changes that were made while it was written.

use std::io::{BufRead, BufReader, ErrorKind};
use std::path::Path;

use super::progress::{Progress, ProgressReader};
use super::{DirectoryError, FileDamage, Loss, Restored, end_of, epoch_of, find, number};
use crate::compression::decompressed_by_content;
use crate::damage::Damage;
use crate::snapshot::{MAGIC, Snapshot};
use crate::stream::unreadable;

/// Reads the state in a single snapshot.
///
/// # Errors
/// [`DirectoryError`], if the file is not a complete snapshot.
pub fn restore_snapshot_file(
    path: &Path,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Restored, DirectoryError> {
    let file = BufReader::with_capacity(1 << 20, ProgressReader::open(path, progress)?);
    let (Snapshot { mut tree, digest }, last) = read(path, file)?;
    let in_name = path.file_name().and_then(|name| number(name.to_str()?, "snapshot."));
    // The name is the last resort, because snapshot.20260101 also looks like a zxid.
    let zxid = last.max(digest.map(|digest| digest.zxid)).or(in_name).unwrap_or(0).max(tree.highest_zxid());
    let lost = |known_zxid, what: &'static str| {
        let damage = FileDamage { path: path.to_owned(), damage: Damage { offset: None, what: what.into() } };
        Some(Loss { damage, known_zxid, is_only_digest: false })
    };
    let loss = match in_name.and_then(|_| end_of_logs_beside(path)) {
        Some(end) if end > zxid => {
            lost(end, "the logs beside this snapshot have later writes: pass its directory instead")
        }
        _ if tree.lacks_lists() => lost(
            zxid,
            "the snapshot lacks access control lists that were added while it was written, so only the superuser could \
             use their nodes: take another snapshot",
        ),
        _ => None,
    };
    tree.close_lists();
    Ok(Restored { tree, zxid, epoch: epoch_of(zxid), passed_over: Vec::new(), loss, short_log: None })
}

fn read(path: &Path, file: impl BufRead) -> Result<(Snapshot, Option<i64>), DirectoryError> {
    let damaged = |damage| {
        if damage == Damage::OUT_OF_MEMORY {
            return DirectoryError::Io { path: path.to_owned(), source: ErrorKind::OutOfMemory.into() };
        }
        DirectoryError::DamagedSnapshot { damage: FileDamage { path: path.to_owned(), damage } }
    };
    // A backup script may compress a snapshot that ZooKeeper has already compressed.
    let content = decompressed_by_content(file).and_then(decompressed_by_content);
    let mut content = content.map_err(|error| damaged(unreadable(0, &error)))?;
    let begin = content.fill_buf().map_err(|error| damaged(unreadable(0, &error)))?;
    if let Some(what) = other_content(begin) {
        return Err(DirectoryError::NotASnapshot { path: path.to_owned(), what });
    }
    Snapshot::read_with_zxid(content).map_err(damaged)
}

/// Describes a file that begins with these bytes, with advice. Returns `None` for a snapshot.
fn other_content(begin: &[u8]) -> Option<&'static str> {
    let is_text = |byte: &u8| !byte.is_ascii_control() || byte.is_ascii_whitespace();
    Some(match begin {
        [] => "it is empty. Download it again, and check the HTTP status",
        _ if begin.starts_with(&MAGIC) || MAGIC.starts_with(begin) => return None,
        _ if begin.starts_with(b"ZKLG") => "it is a transaction log. Pass the dataDir of its server",
        _ if begin.starts_with(b"HTTP/") => "it begins with HTTP headers. Save only the body of the reply",
        _ if begin.iter().all(is_text) => {
            "it contains text, such as an HTTP error or a reply for streaming=false. Read it, and download \
             /commands/snapshot?streaming=true again"
        }
        _ => {
            "its format is unknown. Unpack it first if it is a tar, zip, xz, bzip2 or zstd file. For a backup of zkd, \
             use zkd restore"
        }
    })
}

/// Returns the last zxid of the readable logs in the folder of `snapshot`.
fn end_of_logs_beside(snapshot: &Path) -> Option<i64> {
    let (_, _, logs) = find(snapshot.canonicalize().ok()?.parent()?).ok()?;
    end_of(&logs).ok()?
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::io::Write as _;

    use super::*;
    use crate::directory::replay::fresh;
    use crate::snapshot::TreeDigest;

    /// Replies of ZooKeeper 3.9.5 to `/commands/snapshot`, after a client has connected, created `/kept` and closed its
    /// session. No node has the last zxid, which is 3. The second server had `snapshot.compression.method=snappy` and
    /// `digest.enabled=false`.
    const PLAIN: &[u8] = include_bytes!("testdata/plain.bin");
    const SNAPPY: &[u8] = include_bytes!("testdata/snappy.bin");

    fn restored(name: &str, content: &[u8]) -> Result<Restored, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(name);
        fs::write(&path, content).unwrap();
        restore_snapshot_file(&path, &mut |_| {}).map_err(|error| error.to_string())
    }

    fn gzip(content: &[u8]) -> Vec<u8> {
        let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        file.write_all(content).unwrap();
        file.finish().unwrap()
    }

    #[test]
    fn the_content_shows_the_compression_and_the_zxid() {
        for content in [PLAIN, SNAPPY, &gzip(PLAIN), &gzip(SNAPPY)] {
            for name in ["backup", "backup.gz", "snapshot.20260101"] {
                let Restored { tree, zxid, loss, .. } = restored(name, content).unwrap();
                let (_, kept) = tree.nodes().find(|(path, _)| *path == "/kept").unwrap();
                assert_eq!((kept.data.as_deref(), zxid, loss), (Some(&b"data"[..]), 3, None), "{name}");
            }
        }
    }

    #[test]
    fn a_failed_download_is_refused_with_its_cause() {
        for (content, cause) in [
            (&b""[..], "it is empty"),
            (b"{\n  \"error\" : null\n}", "it contains text"),
            (&gzip(b"<html>502</html>"), "it contains text"),
            (&[b"HTTP/1.1 200 OK\r\n\r\n", PLAIN].concat(), "HTTP headers"),
            (&crate::log::header(), "transaction log"),
            (b"PK\x03\x04", "Unpack it"),
            (&PLAIN[..100], "ends too early"),
            (&PLAIN[..PLAIN.len() - 1], "ends too early"),
            (&SNAPPY[..100], "ends too early"),
            (&gzip(PLAIN)[..100], "ends too early"),
        ] {
            let refusal = restored("backup", content).unwrap_err();
            assert!(refusal.contains(cause), "{cause}: {refusal}");
        }
    }

    #[test]
    fn later_writes_in_a_log_beside_the_snapshot_are_a_loss() {
        let data_dir = tempfile::tempdir().unwrap();
        let snapshot = Snapshot { tree: fresh(), digest: Some(TreeDigest { zxid: 5, value: 0 }) };
        crate::write_directory(data_dir.path(), &snapshot, 5).unwrap();
        let path = data_dir.path().join("version-2/snapshot.5");
        let lost_up_to =
            || restore_snapshot_file(&path, &mut |_| {}).unwrap().loss.map(|loss| loss.known_zxid);
        assert_eq!(lost_up_to(), None);
        fs::write(path.with_file_name("log.9"), crate::log::header()).unwrap();
        assert_eq!(lost_up_to(), Some(9));
    }
}
