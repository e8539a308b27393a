//! Commands whose directories are the same, nested, or linked to each other.

use std::fs;
use std::os::unix::fs::symlink;

use tempfile::TempDir;

use crate::archive::import::zookeeper;
use crate::archive::program::{command, text, turn, zkd};

#[test]
fn no_refusal_suggests_deleting_a_directory_with_data() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let paths = ["old", "old/version-2", "link", "data", "new"].map(|name| temp.path().join(name));
    zookeeper(&paths[0]);
    let [old, inner, link, data, new] = paths.each_ref().map(|path| text(path));
    symlink(old, link).unwrap();
    zkd(&["import", "--from", old, "--data-dir", data]).succeeded_without_artifact();
    for (command, words) in [
        (&["import", "--from", old, "--data-dir", old][..], "the source"),
        (&["import", "--from", old, "--data-dir", link], "the source"),
        (&["import", "--from", link, "--data-dir", text(temp.path())], "the source"),
        (&["import", "--from", old, "--data-dir", inner], "with --data-dir"),
        (&["import", "--from", old, "--data-dir", new, "--log-dir", old], "with --log-dir"),
        (&["export", "--data-dir", data, "--to", data], "the source"),
        (&["export", "--data-dir", data, "--to", old], "with --to"),
    ] {
        let refused = zkd(command);
        refused.failed("DiskNotBlank", words);
        assert!(!refused.message().contains("delete"), "{}", refused.message());
    }
}

#[test]
fn a_log_directory_may_be_a_link_to_the_data_directory() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data, link] = ["old", "data", "link"].map(|name| temp.path().join(name));
    zookeeper(&old);
    symlink(&data, &link).unwrap();
    let dirs = ["--data-dir", text(&data), "--log-dir", text(&link)];
    zkd(&[&["import", "--from", text(&old)][..], &dirs].concat()).succeeded_without_artifact();
    zkd(&[&["recover"][..], &dirs].concat()).succeeded_without_artifact();
}

#[test]
fn a_forgotten_log_directory_is_not_reported_as_damage() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let paths = ["old", "data", "log", "new"].map(|name| temp.path().join(name));
    zookeeper(&paths[0]);
    let [old, data, log, new] = paths.each_ref().map(|path| text(path));
    zkd(&["import", "--from", old, "--data-dir", data, "--log-dir", log]).succeeded_without_artifact();
    let advice = format!("{data} contains no log. If the configuration has a dataLogDir");
    zkd(&["recover", "--data-dir", data]).failed("NotFound", &advice);
    zkd(&["export", "--data-dir", data, "--to", new]).failed("NotFound", &advice);
    assert!(command(&["inspect", data]).output().unwrap().stderr.starts_with(advice.as_bytes()));
}

#[test]
fn the_used_directories_of_a_configuration_are_to_be_emptied() {
    let _turn = turn();
    let temp = TempDir::new().unwrap();
    let [old, data, config] = ["old", "data", "zoo.cfg"].map(|name| temp.path().join(name));
    zookeeper(&old);
    let import = |dir: &str| {
        fs::write(&config, format!("dataDir={dir}")).unwrap();
        zkd(&["import", "--from", text(&old), "--config", text(&config)])
    };
    import(text(&data)).succeeded_without_artifact();
    import(text(&data)).failed("DiskNotBlank", "move all except myid");
    import(text(&old)).failed("DiskNotBlank", "or name new directories");
}
