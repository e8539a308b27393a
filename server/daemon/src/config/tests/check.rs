//! Tests of `zkd check`, which shows the effect of each line.

use super::*;

#[test]
fn a_check_explains_each_line() {
    let (starts, report) = checked(
        "dataDir=/data\nclientPort=2181\n# a comment\nforceSync=no\nautopurge.purgeInterval=1\ntickTyme=\\u001b[2J\n\
         DigestAuthenticationProvider.superDigest=super:smGaoVKd/cQkjm7b88GyorAUz20=\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n",
    );
    let expected = "zoo.cfg:1: dataDir=/data: as in ZooKeeper
zoo.cfg:2: clientPort=2181: as in ZooKeeper
zoo.cfg:4: forceSync=no: DIFFERS: every write is flushed, whatever the value is
zoo.cfg:5: autopurge.purgeInterval=1: NO EFFECT: old snapshots and logs are deleted automatically
zoo.cfg:6: tickTyme=\\u{1b}[2J: UNKNOWN: no key of ZooKeeper 3.9 or of zkd
zoo.cfg:7: DigestAuthenticationProvider.superDigest=(hidden): as in ZooKeeper
zoo.cfg:8: server.1=127.0.0.1:1:2: DIFFERS: servers on different machines need an explicit sslQuorum=true or false
zoo.cfg:9: server.2=127.0.0.1:3:4: DIFFERS: servers on different machines need an explicit sslQuorum=true or false
a server can start with this file
";
    assert_eq!((starts, report.as_str()), (true, expected));
}

#[test]
fn a_check_shows_a_line_that_zookeeper_has_ignored() {
    let (_, report) =
        checked("dataDir=/data\nclientPort=2181\nzookeeper.skipACL=yes\nzookeeper.maxCnxns=5\n");
    assert!(report.contains("zookeeper.skipACL=yes: NO EFFECT"), "{report}");
    assert!(report.contains("zookeeper.maxCnxns=5: DIFFERS: zkd uses this key"), "{report}");
}

#[test]
fn a_check_and_a_start_both_refuse_an_option_that_only_a_script_sets() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("zoo.cfg");
    fs::write(dir.path().join("java.env"), "JVMFLAGS=-Djute.maxbuffer=4096\n").expect("a file");
    let arguments =
        Arguments { config: Some(file.clone()), data_dir: None, properties: vec![], pod_name: None };
    for (line, starts) in [("", false), ("jute.maxbuffer=4096", true)] {
        fs::write(&file, format!("dataDir=/data\nclientPort=2181\n{line}")).expect("a file");
        let report = check(&file, &[], &BTreeMap::new()).expect("a file that can be read");
        assert_eq!((report.starts, crate::config::load(&arguments).is_ok()), (starts, starts), "{report}");
        assert_eq!(report.to_string().contains("java.env sets jute.maxbuffer"), !starts, "{report}");
    }
}

#[test]
fn only_secrets_are_hidden() {
    for (key, secret) in [
        ("DigestAuthenticationProvider.superDigest", true),
        ("SASLAuthenticationProvider.superPassword", true),
        ("ssl.keyStore.password", true),
        ("ssl.keyStore.passwordPath", false),
        ("zke.superDigestFile", false),
        ("DigestAuthenticationProvider.enabled", false),
        ("DigestAuthenticationProvider.digestAlg", false),
        ("tickTime", false),
    ] {
        assert_eq!(secrecy::is_secret(key), secret, "{key}");
    }
    let error = refusal("DigestAuthenticationProvider.enabled=maybe\n");
    assert!(error.contains("enabled=maybe: write true or false"), "{error}");
}

#[test]
fn a_check_also_reports_on_the_dynamic_config_file() {
    let servers = tempfile::NamedTempFile::new().expect("a file");
    let at = servers.path().display().to_string();
    let text = format!("dataDir=/data\ndynamicConfigFile={at}\n");
    fs::write(&servers, "server.1=127.0.0.1:1:2;2181\nversoin=1\n").expect("written");
    let (starts, report) = checked(&text);
    assert!(
        starts && report.contains(&format!("{at}:1: server.1=127.0.0.1:1:2;2181: DIFFERS: ")),
        "{report}"
    );
    assert!(report.contains(&format!("{at}:2: versoin=1: UNKNOWN: ")), "{report}");
    fs::write(&servers, "server.1=127.0.0.1:1:2;2181\nserver.2=junk\n").expect("written");
    let (starts, report) = checked(&text);
    assert!(!starts && report.contains(&format!("{at}:2: REFUSED: server.2=junk: ")), "{report}");
}

#[test]
fn a_check_reports_refused_lines_and_missing_keys() {
    let (starts, report) = checked("dataDir=/data\nclientPort=99999\nfoo=\u{1b}[31m\n");
    let expected = "zoo.cfg:1: dataDir=/data: as in ZooKeeper
zoo.cfg:2: REFUSED: clientPort=99999: write a port from 1 to 65535
zoo.cfg:3: foo=\\u{1b}[31m: UNKNOWN: no key of ZooKeeper 3.9 or of zkd
no server can start with this file
";
    assert_eq!((starts, report.as_str()), (false, expected));
    let (starts, report) = checked("dataDir=/data\nclientPort=2181\nzke.colour=red\n");
    assert!(
        starts && report.matches(": NO EFFECT: nothing in this configuration uses it\n").count() == 1,
        "{report}"
    );
    let (starts, report) = checked("clientPort=2181\n");
    assert!(!starts && report.contains("REFUSED: zoo.cfg: dataDir is missing"), "{report}");
}

#[test]
fn a_check_refuses_settings_of_kerberos_that_cannot_work() {
    let report = |line| checked(&format!("dataDir=/data\nclientPort=2181\n{line}\n")).1;
    assert_eq!(
        report("security.auth_to_local=RULE:[x]").contains("is invalid: write DEFAULT"),
        cfg!(feature = "kerberos")
    );
    assert_eq!(report("zke.keytab=/k").contains("--features kerberos"), !cfg!(feature = "kerberos"));
}

#[test]
fn a_file_may_be_saved_in_any_encoding() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("zoo.cfg");
    for (encoding, before, comment) in [
        ("GBK", &b""[..], &b"# \xbf\xcd\xbb\xa7\xb6\xcb"[..]),
        ("Latin-1", b"", b"# donn\xe9es"),
        ("UTF-8 of Notepad", b"\xef\xbb\xbf", b"# donn\xc3\xa9es\r"),
    ] {
        let text = [before, b"dataDir=/data\n", comment, b"\nclientPort=2181\n"].concat();
        fs::write(&file, text).expect("a file");
        let report = check(&file, &[], &BTreeMap::new()).expect("a file that can be read");
        assert!(report.starts && !report.to_string().contains("UNKNOWN"), "{encoding}: {report}");
    }
}
