//! A real process dies while it writes to its disk, and another one starts on the same directory: every acknowledged
//! write is there. The simulation tries every such point (`testing/sim/tests/sim/points`); these tests show the same for a
//! process on a file system.

use std::fs;
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;
use zke_kit::server::{self, Server};
use zke_test_client::raw::{self, Raw};
use zke_wire::{OpCode, Response};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of writes. The process dies long before it is reached.
const WRITES_MAX: i32 = 500;

/// The crash points: the file, the text of the line, and how often the line runs before the process dies there.
const POINTS: [(&str, &str, u32); 7] = [
    ("server/storage/src/disk.rs", "disk.rename(&unfinished, name)", 1),
    ("server/storage/src/disk.rs", "disk.rename(&unfinished, name)", 2),
    ("server/storage/src/disk.rs", "disk.sync_dir()", 2),
    ("server/storage/src/log/writer.rs", "self.disk.rename(SPARE, &name)", 1),
    ("server/storage/src/log/writer.rs", "segment.file.write_at(self.offset, &self.buffer)", 40),
    ("server/storage/src/log/writer.rs", "segment.file.sync_data()", 3),
    ("server/storage/src/log/writer.rs", "segment.file.sync_data()", 40),
];

#[test]
fn a_process_that_dies_at_a_point_of_persistence_loses_nothing_it_acknowledged() {
    for (file, text, hits) in POINTS {
        let place = format!("{file}:{}:{hits}", line_of(file, text));
        let dir = TempDir::new().unwrap();
        let zkd = server::zkd(env!("CARGO_BIN_EXE_zkd"));
        let mut server = Server::alone(zkd, &dir.path().join("data"), "tickTime=2000").unwrap();
        server.launch_in(&[("ZKE_CRASH_AT", &place)]).unwrap();
        let acknowledged = write_until_it_ends(&mut server);
        let status = server.wait_end().unwrap();
        assert_eq!(status.signal(), Some(Signal::ABORT.as_raw()), "{place}: {status}");
        assert!(server.log().contains("as set in ZKE_CRASH_AT"), "{place}");
        server.start().unwrap();
        let (mut client, _) = Raw::connect(server.address);
        for write in 0..acknowledged {
            assert!(client.call(raw::exists(&format!("/{write}"))).is_ok(), "{place}: write {write} is lost");
        }
        client.call(raw::create("/after", "", 0)).unwrap();
    }
}

/// Returns the number of the only line that contains `text` in a source file of this repository.
fn line_of(file: &str, text: &str) -> usize {
    let source = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)).unwrap();
    let found: Vec<_> = source.lines().enumerate().filter(|(_, line)| line.contains(text)).collect();
    let [(line, _)] = found[..] else { panic!("`{text}` stands {} times in {file}", found.len()) };
    line + 1
}

/// Writes until the process ends. Returns how many nodes were acknowledged, in order.
fn write_until_it_ends(server: &mut Server) -> i32 {
    // The process may end before it serves.
    if server.wait_serving().is_err() {
        return 0;
    }
    let Ok(stream) = TcpStream::connect(server.address) else { return 0 };
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut client = Raw::over(stream);
    let mut hello = bytes::BytesMut::new();
    raw::new_session().encode(&mut hello);
    if !client.try_write(&hello) || client.try_frame().is_none() {
        return 0;
    }
    for write in 0..WRITES_MAX {
        let mut out = bytes::BytesMut::new();
        raw::create(&format!("/{write}"), "", 0).encode(write, &mut out);
        let answer = client.try_write(&out).then(|| client.try_frame()).flatten();
        let Some(answer) = answer else { return write };
        let (header, response) = Response::decode(OpCode::Create, answer).unwrap();
        assert_eq!((header.err, response), (None, Response::Create { path: format!("/{write}") }));
    }
    panic!("it did not end within {WRITES_MAX} writes");
}
