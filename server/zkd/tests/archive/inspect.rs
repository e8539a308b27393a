//! `zkd inspect` on disks of stopped servers: intact, damaged, in use, and without data of zkd.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use zke_storage::{DiskState, Identity, Log, LogOptions, RealDisk};
use zke_test_client::raw;

use crate::archive::program::{serve, text, turn, zkd};
use crate::archive::{backup, fill};

/// Returns whether the exit code was 0, the output, and the errors.
fn inspect(directory: &Path, more: &[&str]) -> (bool, String, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_zkd")).arg("inspect").arg(directory).args(more).output().unwrap();
    let words = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.success(), words(output.stdout), words(output.stderr))
}

fn bytes_of(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(directory).unwrap().map(|file| file.unwrap().path());
    let files = files.filter(|file| file.is_file());
    files.map(|file| (text(&file).to_owned(), fs::read(&file).unwrap())).collect()
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for (name, bytes) in bytes_of(from) {
        fs::write(to.join(Path::new(&name).file_name().unwrap()), bytes).unwrap();
    }
}

#[test]
fn a_disk_is_read_from_end_to_end_and_not_changed() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let data_dir = temp.path().join("data");
    let mut server = serve(&data_dir);
    let mut client = fill(server.address);
    let artifact = backup(&server.socket(), "now", temp.path()).succeeded();
    client.call(raw::set("/kept", "third")).unwrap();
    let (succeeded, _, error) = inspect(&data_dir, &[]);
    assert!(!succeeded && error.contains("is in use by another process"), "{error}");
    server.kill().unwrap();

    let before = bytes_of(&data_dir);
    let (succeeded, printed, error) = inspect(&data_dir, &["--entries"]);
    assert!(succeeded, "{error}");
    for words in
        ["identity: member ", "records from 1, entries up to", "vote: term 1 for", "no damage found\n"]
    {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    assert!(printed.contains("setData \"/kept\" 5 bytes"), "{printed}");
    assert!(!printed.contains("third"), "data of clients are nobody's to see: {printed}");
    assert!(before == bytes_of(&data_dir), "a look changes nothing");

    // A disk that began with an archive also has a snapshot.
    let restored = temp.path().join("restored");
    let archive = temp.path().join(artifact["path"].as_str().unwrap());
    zkd(&["restore", text(&archive), "--data-dir", text(&restored)]).succeeded();
    // A partial snapshot is harmless, both at a start and later.
    let partial = restored.join("partial-00000000ffffffff-0000000000000007-0000000000000100-0000000a");
    fs::write(&partial, "what was received of it").unwrap();
    let mut server = serve(&restored);
    server.kill().unwrap();
    let (succeeded, printed, error) = inspect(&restored, &[]);
    let told = "partial: an unfinished transfer of the snapshot of entry 7 of term 4294967295, 256 bytes";
    assert!(partial.exists() && printed.contains(told), "{printed}");
    assert!(succeeded, "{error}");
    assert!(
        printed.contains("snapshot: entry 1 of term ") && printed.contains("purged up to 1 of term"),
        "{printed}"
    );

    let flip = |directory: &Path, name: &str, offset: usize| {
        let file = bytes_of(directory).into_keys().find(|file| file.contains(&format!("/{name}"))).unwrap();
        let mut bytes = fs::read(&file).unwrap();
        bytes[offset] ^= 1;
        fs::write(&file, bytes).unwrap();
    };
    for (name, offset, complaint) in [
        ("log-", 300, "is corrupt at byte"),
        ("snapshot-", 200, "is corrupt at byte"),
        ("identity", 12, "identity is corrupt"),
    ] {
        let damaged = temp.path().join(format!("with-damaged-{name}"));
        copy(&restored, &damaged);
        flip(&damaged, name, offset);
        let (succeeded, printed, error) = inspect(&damaged, &[]);
        assert!(!succeeded && error.contains(complaint) && error.contains(name), "{name}: {printed}{error}");
    }
    let orphan = temp.path().join("orphan");
    copy(&restored, &orphan);
    fs::remove_file(orphan.join("identity")).unwrap();
    let (succeeded, _, error) = inspect(&orphan, &[]);
    assert!(!succeeded && error.contains("identity is missing"), "{error}");
    let snapshot = bytes_of(&restored).into_keys().find(|file| file.contains("snapshot-")).unwrap();
    fs::remove_file(snapshot).unwrap();
    let (succeeded, _, error) = inspect(&restored, &[]);
    assert!(!succeeded && error.contains("no snapshot contains all entries"), "{error}");
    let (succeeded, printed, _) = inspect(temp.path(), &[]);
    assert!(succeeded && printed.starts_with("this is not the disk of a member"), "{printed}");
}

pub fn set_state(directory: &Path, state: DiskState) {
    let disk = RealDisk::open(directory).unwrap();
    let identity = Identity::load(&disk).unwrap().unwrap();
    Identity { state, ..identity }.save(&disk).unwrap();
}

#[test]
fn inspect_and_export_report_the_state_of_a_disk() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [data_dir, empty] = ["data", "empty"].map(|name| temp.path().join(name));
    let mut server = serve(&data_dir);
    drop(fill(server.address));
    server.kill().unwrap();
    let export = |directory: &Path, state: DiskState| {
        set_state(directory, state);
        let to = TempDir::new().unwrap();
        zkd(&["export", "--data-dir", text(directory), "--to", text(&to.path().join("back"))])
    };

    export(&data_dir, DiskState::Diverged).failed("Corrupt", "differs from the majority's");
    let (succeeded, printed, error) = inspect(&data_dir, &[]);
    assert!(!succeeded && error.contains("differs from the majority's"), "{error}");
    assert!(printed.contains("vote: ") && !printed.contains("no damage found"), "{printed}");
    export(&data_dir, DiskState::Restoring).failed("NotFound", "unfinished restore");
    let retired = export(&data_dir, DiskState::Retired);
    retired.succeeded_without_artifact();
    assert!(retired.stderr.contains("was removed from its ensemble"), "{}", retired.stderr);
    export(&data_dir, DiskState::Joining).succeeded_without_artifact();

    let disk = RealDisk::open(&empty).unwrap();
    let member = Identity::load_or_create(&disk, || 1).unwrap().member;
    drop(Log::open(disk, LogOptions { segment_bytes: 4096, ..LogOptions::new(member) }).unwrap());
    export(&empty, DiskState::Joining).failed("NotFound", "has not received the data");
}

/// To clients, an empty tree next to the data of another server would look like the loss of everything.
#[test]
fn no_server_starts_beside_data_of_zookeeper() {
    let temp = TempDir::new().unwrap();
    fs::create_dir(temp.path().join("version-2")).unwrap();
    fs::write(temp.path().join("version-2/snapshot.0"), "ZKSN").unwrap();
    let before = fs::read_dir(temp.path()).unwrap().count();
    let server = Command::new(env!("CARGO_BIN_EXE_zkd")).arg("--data-dir").arg(temp.path()).output().unwrap();
    let error = String::from_utf8(server.stderr).unwrap();
    assert!(
        !server.status.success() && error.contains("version-2/snapshot.0 is data of Apache ZooKeeper"),
        "{error}"
    );
    assert_eq!(fs::read_dir(temp.path()).unwrap().count(), before);
}
