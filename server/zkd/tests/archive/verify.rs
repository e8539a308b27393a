//! What `zkd verify` finds out about the tree in an archive.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};

use tempfile::TempDir;
use zke_storage::{ArchiveReader, ArchiveWriter};
use zke_test_client::raw::{self, Raw};
use zke_tree::{RestoredSize, State};

use crate::archive::program::{serve, text, turn, zkd};
use crate::archive::{backup, fill};

#[test]
fn verify_reports_the_size_of_the_volume_and_loading_checks_the_digest() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let server = serve(&temp.path().join("data"));
    let _holder = fill(server.address);
    let (mut client, _) = Raw::connect(server.address);
    // The children get the free slots, so the archive has them before their parent.
    let creates = ["/a", "/b", "/parent"].map(|path| raw::create(path, "", 0));
    let children = ["/parent/c", "/parent/c/d"].map(|path| raw::create(path, &"x".repeat(900_000), 0));
    for request in creates.into_iter().chain(["/a", "/b"].map(raw::delete)).chain(children) {
        client.call(request).unwrap();
    }
    let file =
        temp.path().join(backup(&server.socket(), "n", temp.path()).succeeded()["path"].as_str().unwrap());
    let mut archive = ArchiveReader::open(File::open(&file).unwrap(), "n").unwrap();
    let mut content = Vec::new();
    archive.read_to_end(&mut content).unwrap();
    let (mut state, mut size) = (State::restore([&content]).unwrap(), RestoredSize::default());
    state.begin_new_ensemble(0).unwrap();
    size.feed(&content).unwrap();
    assert_eq!(size.finish().unwrap(), state.snapshot_bytes());

    let (read, loaded) =
        (zkd(&["verify", text(&file)]).report, zkd(&["verify", "--load", text(&file)]).report);
    // The log takes 18 MiB, and two snapshots share the rest.
    assert_eq!([&read["volumeBytesMin"], &loaded["volumeBytesMin"]], [21 << 20; 2]);
    assert!(read["loaded"].is_null() && loaded["loaded"]["seconds"].is_f64());
    assert_eq!(loaded["loaded"]["nodes"], state.node_count());

    let [estimate, memory] = [&read, &loaded].map(|report| report["memoryBytes"].as_u64().unwrap());
    assert!(memory == state.memory_bytes() && estimate.abs_diff(memory) < memory / 100, "{read} {loaded}");
    let for_member = |limit| zkd(&["verify", "--load", text(&file), "--memory-limit", limit]);
    for_member("7000000").succeeded();
    for_member("6000000").failed("MemoryTooSmall", "to 43Mi or more");

    content[500_000] ^= 1;
    let mut changed = ArchiveWriter::create(Vec::new(), archive.header()).unwrap();
    changed.write_all(&content).unwrap();
    fs::write(&file, changed.finish().unwrap()).unwrap();
    zkd(&["verify", "--load", text(&file)]).failed("Corrupt", "digest");
}

#[test]
fn a_directory_in_place_of_an_archive_is_refused_with_advice() {
    let temp = TempDir::new().unwrap();
    let data = temp.path().join("data");
    zkd(&["verify", text(temp.path())]).failed("IoFailed", "name one archive");
    zkd(&["restore", text(temp.path()), "--data-dir", text(&data)]).failed("IoFailed", "name one archive");
}
