//! The restore to a running member, which reads its archive only once.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::thread;

use tempfile::TempDir;
use zke_admin::v1::DiskState;
use zke_test_client::raw::{self, Raw};

use crate::archive::backup;
use crate::archive::managed::{Certificates, MEMBER, Operator, launch};
use crate::archive::program::{serve, text, turn, zkd};

#[test]
fn an_archive_is_read_once_and_the_disk_stays_blank_unless_it_is_the_expected_one() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [data, archives, file, pipe] =
        ["source", "archives", "file", "pipe"].map(|name| temp.path().join(name));
    let source = serve(&data);
    let [(artifact, good), (_, other)] = ["good", "other"].map(|name| {
        // The member receives several blocks before a fault is found.
        Raw::connect(source.address)
            .0
            .call(raw::create(&format!("/{name}"), &"x".repeat(900_000), 0))
            .unwrap();
        let artifact = backup(&source.socket(), name, &archives).succeeded();
        let bytes = fs::read(archives.join(artifact["path"].as_str().unwrap())).unwrap();
        (artifact, bytes)
    });
    let certificates = Certificates::new(temp.path());
    let (mut member, [admin, peer]) = launch(temp.path(), &certificates);
    let (address, for_operator) = (format!("127.0.0.1:{admin}"), certificates.folder("operator", "tls"));
    let operator = || Operator::connect(&address, &for_operator);
    let options = format!(
        "--member {MEMBER} --address {address} --member-id {:016x} --peer-address 127.0.0.1:{peer} --ensemble-id {} --sha256 {}",
        operator().status().member_id,
        "ab".repeat(16),
        artifact["sha256"].as_str().unwrap()
    );
    let for_job = certificates.folder("restore", "tls");
    let restore = |file: &Path, pod: &str| {
        let first = ["restore", text(file), "--tls-dir", text(&for_job), "--pod", pod];
        zkd(&Vec::from_iter(first.into_iter().chain(options.split(' '))))
    };

    for (bytes, pod, reason, words) in [
        (&other[..], "prod-0", "ChecksumMismatch", "another archive"),
        (&good[..good.len() - 1], "prod-0", "Corrupt", "is cut short"),
        (&[&good[..], b"x"].concat(), "prod-0", "Corrupt", "has extra data"),
        (&good, "prod-1", "MemberRefused", "wrong pod"),
    ] {
        fs::write(&file, bytes).unwrap();
        restore(&file, pod).failed(reason, words);
        assert_eq!(operator().status().disk_state(), DiskState::Blank, "{words}");
    }

    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let path = pipe.clone();
    let writer = thread::spawn(move || {
        let mut only_read = File::options().write(true).open(&path).unwrap();
        fs::remove_file(&path).unwrap();
        only_read.write_all(&good).unwrap();
    });
    assert_eq!(restore(&pipe, "prod-0").succeeded()["sha256"], artifact["sha256"]);
    writer.join().unwrap();
    assert_eq!(
        restore(&file, "prod-0").succeeded()["sha256"],
        artifact["sha256"],
        "a retry has the same report"
    );
    operator().let_clients_in();
    member.wait_serving().unwrap();
    assert_eq!(raw::data_of(Raw::connect(member.address).0.call(raw::get("/good"))).0.len(), 900_000);
}
