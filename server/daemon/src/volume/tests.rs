//! The verdict on directories with real files. The tests of the program compare it with a start.

use std::fs;
use std::path::Path;

use zke_net::causes::chain;
use zke_storage::{Identity, RealDisk};

use super::prepare::judge_for_any_user;

const MACHINE: &str = "dataDir=~/d\ndataLogDir=~/l";
const CHART: &str = "zke.helmChart=true\ndataDir=~/zkd";
const GROUPS: &str = "dataDir=~/d\nserver.1=127.0.0.1:2:3\nserver.2=127.0.0.1:4:5\ngroup.1=1\ngroup.2=2";
const OPERATOR: &str = "zke.mode=managed\nzke.ensemble=a/b\nzke.peerAddress={pod}.b:2888\ndataDir=~";

/// Returns the refusal, or an empty text. Files named `identity` are valid, and all others are empty.
fn refusal(settings: &str, files: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    for file in files.split_whitespace().map(|file| root.path().join(file.replace(':', "/version-2/"))) {
        let dir = file.parent().unwrap();
        fs::create_dir_all(dir).unwrap();
        if file.ends_with("identity") {
            Identity::load_or_create(&RealDisk::open(dir).unwrap(), || 7).unwrap();
        } else {
            fs::write(file, "").unwrap();
        }
    }
    let home = root.path().to_str().unwrap();
    let text = format!("clientPort=1\n{settings}").replace('~', home);
    let mut config = crate::config::of_text(Path::new("zoo.cfg"), &text).unwrap().config;
    config.dirs_of_other_images.push((root.path().join("image/data"), root.path().join("image/log")));
    let count = || fs::read_dir(root.path()).unwrap().count();
    let (before, verdict) = (count(), judge_for_any_user(&config));
    assert_eq!(count(), before, "a survey creates nothing");
    verdict.err().map(|refusal| chain(&refusal).replace(home, "~")).unwrap_or_default()
}

#[test]
fn each_deployment_starts_only_on_an_empty_volume_or_on_its_own_data() {
    for (settings, files, expected) in [
        (MACHINE, "", ""),
        (MACHINE, "d/myid d/lost+found/x d/log.1 d:currentEpoch l/version-2 image/data/myid", ""),
        (MACHINE, "d/myid d:snapshot.0", "ZKD_ZKE_REPLACEZOOKEEPER"),
        (MACHINE, "d:log.100000001", "zkd import --from ~/d "),
        (MACHINE, "l:log.1", "zkd import --from ~/d,~/l "),
        (MACHINE, "d:snapshot.5.gz l:log.1", "zkd import --from ~/d,~/l "),
        (MACHINE, "image/data:snapshot.0 image/log:log.1", "zkd import --from ~/image/data,~/image/log "),
        (MACHINE, "d/identity d:snapshot.0 l:log.1 image/data:snapshot.0", ""),
        (MACHINE, "d/lock d/snapshot-0.tmp", "without a log and without the file identity. Keep all files"),
        (MACHINE, "d/staged-0000000000000001-0000000000000001", "If an import or a restore did not finish"),
        (MACHINE, "d/identity d/staged-0000000000000001-0000000000000001", ""),
        (MACHINE, "d/snapshot-0001 l/log-0001", "identity is missing in dataDir. Keep all files"),
        (MACHINE, "l/log-0001", "identity is missing on a disk that was in use"),
        (MACHINE, "d/identity d/log-0001", "is a log in dataDir"),
        (GROUPS, "", "set zke.acceptPlainMajority=true"),
        (&format!("{GROUPS}\nzke.acceptPlainMajority=true"), "", ""),
        (GROUPS, "d/identity d/log-0001", "set zke.acceptPlainMajority=true"),
        (CHART, "lost+found/x", ""),
        (CHART, "data:snapshot.0", "ensemble.dropIn"),
        (CHART, ".:log.1", "zke.replaceZooKeeper"),
        (CHART, "own/store:log.1", "own/store"),
        (CHART, ".snapshot/daily:log.1 data/version-2.old/log.1", ""),
        (CHART, "identity", "useOperator back to true"),
        (CHART, "zkd/identity data:snapshot.0", ""),
        (CHART, "identity zkd/lock", "is sealed"),
        (&format!("{CHART}\nzke.hasMoved=true"), "lost+found/x", "ensemble.moveToOperator=move"),
        (OPERATOR, "lost+found/x data:snapshot.0", ""),
        (OPERATOR, "identity", ""),
        (OPERATOR, "log-0001", ""),
        (OPERATOR, "zkd/identity", "useOperator back to false"),
        (OPERATOR, "identity zkd/lock", "is sealed"),
    ] {
        let refusal = refusal(settings, files);
        assert!(
            refusal.contains(expected) && refusal.is_empty() == expected.is_empty(),
            "{files}: {refusal}"
        );
        assert!(!refusal.contains("delete"), "the files may be the only copy: {refusal}");
    }
}
