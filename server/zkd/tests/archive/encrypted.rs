//! Encrypted backups in a folder.

use std::fs;

use tempfile::TempDir;
use zke_test_client::raw::{self, Raw};

use crate::archive::managed::{Certificates, MEMBER, Operator, launch};
use crate::archive::program::{serve, text, turn, zkd};

// Keys only for tests.
pub const KEY: &str = "AGE-SECRET-KEY-18PZQHW0W92XW808Q3UHUKWDSVRUR7J6AUSYE9LZ8P76YHK2TYPJQS0ESC0";
pub const OTHER_KEY: &str = "AGE-SECRET-KEY-1WLA93CNN4HEFAPCW02EC0XKS3N2HL0GELY0R37PN2ZHQZTQJRC7S2JAVME";

#[test]
fn an_encrypted_file_is_restored_to_a_member_only_with_its_key() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [data, archives, key, other, both] =
        ["source", "archives", "key", "other", "both"].map(|name| temp.path().join(name));
    for (file, keys) in [(&key, KEY), (&other, OTHER_KEY), (&both, &[OTHER_KEY, KEY].join("\n"))] {
        fs::write(file, keys).unwrap();
    }
    let source = serve(&data);
    Raw::connect(source.address).0.call(raw::create("/kept", "confidential", 0)).unwrap();
    let socket = source.socket();
    let arguments = ["backup", "--socket", text(&socket), "--name", "n", "--to", text(&archives), "--reuse"];
    let backup = |spec| zkd(&[&arguments[..], &["--backup-key-file", text(&key), "--spec", spec]].concat());
    backup("{").failed("InvalidRequest", "JSON");
    let (plain, artifact) = (zkd(&arguments).succeeded(), backup("{}").succeeded());
    assert_eq!([&plain["formatVersion"], &artifact["formatVersion"]], [1, 2]);
    assert_eq!(backup("{}").succeeded(), artifact);
    let path = artifact["path"].as_str().unwrap();
    let file = archives.join(path);
    assert!(!String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("confidential"));
    zkd(&["verify", text(&file)]).failed("WrongKey", "no secret key");

    let certificates = Certificates::new(temp.path());
    let (mut member, [admin, peer]) = launch(temp.path(), &certificates);
    let (address, for_operator) = (format!("127.0.0.1:{admin}"), certificates.folder("operator", "tls"));
    let member_id = Operator::connect(&address, &for_operator).status().member_id;
    let options = format!(
        "--member {MEMBER} --address {address} --member-id {member_id:016x} --pod prod-0 \
         --peer-address 127.0.0.1:{peer} --ensemble-id {} --sha256 {}",
        "ab".repeat(16),
        artifact["sha256"].as_str().unwrap()
    );
    let for_job = certificates.folder("restore", "tls");
    let restore = |key| {
        let paths = ["restore", text(&file), "--tls-dir", text(&for_job), "--backup-key-file", key];
        zkd(&Vec::from_iter(paths.into_iter().chain(options.split(' '))))
    };
    restore(text(&other)).failed("WrongKey", "another key");
    restore(text(&both)).succeeded();
    Operator::connect(&address, &for_operator).let_clients_in();
    member.wait_serving().unwrap();
    assert_eq!(raw::data_of(Raw::connect(member.address).0.call(raw::get("/kept"))).0, "confidential");

    zkd(&["prune", "--dir", text(&archives), path]).succeeded_without_artifact();
    assert!(!file.exists() && !file.with_added_extension("json").exists());
    assert_eq!(zkd(&arguments).succeeded(), plain);
}
