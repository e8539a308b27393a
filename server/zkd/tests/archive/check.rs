//! `zkd check` with the files that a configuration names.

use std::fs;

use tempfile::TempDir;

use crate::archive::program::{command, text};

const JAAS: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
    java.security.auth.login.config=FILE";

/// Checks `lines`, in which FILE is a file with this content. Returns whether a server can start, and the report.
fn check(lines: &str, content: Option<&str>) -> (bool, String) {
    check_with(lines, content, &[])
}

fn check_with(lines: &str, content: Option<&str>, variables: &[(&str, &str)]) -> (bool, String) {
    let dir = TempDir::new().unwrap();
    let [config, file, data] = ["zoo.cfg", "file", "data"].map(|name| dir.path().join(name));
    content.iter().for_each(|content| fs::write(&file, content).unwrap());
    fs::write(
        &config,
        format!("dataDir={}\nclientPort=2181\n{}\n", text(&data), lines.replace("FILE", text(&file))),
    )
    .unwrap();
    let output = command(&["check", text(&config)]).envs(variables.iter().copied()).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn without_a_file_the_variables_of_the_image_are_checked() {
    let dir = TempDir::new().unwrap();
    let place = [("ZOO_DATA_DIR", text(dir.path())), ("ZOO_CONF_DIR", text(dir.path()))];
    for (variable, code, said) in
        [("ZOO_HEAP_SIZE", 0, "WARNING: "), ("ZOOKEEPER_SECURE_CLIENT_PORT", 1, "REFUSED: ")]
    {
        let output = command(&["check"]).envs(place).env(variable, "2281").output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{report}");
        assert!(report.lines().any(|line| line.starts_with(said) && line.contains(variable)), "{report}");
    }
    assert_eq!(command(&["check"]).output().unwrap().status.code(), Some(2));
}

#[test]
fn a_damaged_file_is_refused_and_a_missing_one_causes_a_warning() {
    for lines in [
        JAAS,
        "zke.usersFile=FILE",
        "zke.superDigestFile=FILE",
        "secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.type=PEM\nssl.keyStore.location=FILE",
        "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nsslQuorum=true\nssl.quorum.keyStore.type=PEM\n\
         ssl.quorum.keyStore.location=FILE\nssl.quorum.trustStore.type=PEM\nssl.quorum.trustStore.location=FILE",
    ] {
        let (starts, report) = check(lines, Some("damaged"));
        assert!(!starts && report.contains("\nREFUSED: "), "{report}");
        let (starts, report) = check(lines, None);
        assert!(starts && report.contains("Copy the file before the start"), "{report}");
    }
    let (_, report) = check("zke.follow=127.0.0.1:1\nzke.follow.user=a\nzke.follow.passwordPath=FILE", None);
    assert!(report.contains("WARNING: the server cannot follow"), "{report}");
}

#[test]
fn a_password_in_single_quotes_is_reported_and_not_shown() {
    for (password, expected) in
        [("'hunter2'", (true, true)), ("'my hunter2'", (false, true)), ("\"'hunter2'\"", (true, false))]
    {
        let (starts, report) =
            check(JAAS, Some(&format!("Server {{ DigestLoginModule required user_a={password}; }};")));
        assert_eq!((starts, report.contains("single quotes")), expected, "{report}");
        assert!(!report.contains("hunter2"), "{report}");
    }
}

#[test]
fn a_login_module_with_only_its_own_login_is_reported() {
    for (users, is_reported) in [("", true), ("user_a=b", false)] {
        let jaas = format!("Server {{ ScramLoginModule required username=a password=b {users}; }};");
        let (starts, report) = check(JAAS, Some(&jaas));
        assert!(starts && report.contains("define no user") == is_reported, "{report}");
    }
}

#[test]
fn a_port_that_is_used_twice_is_refused_unless_only_http_is_lost() {
    for (lines, expected) in [
        ("admin.serverPort=2181", (false, true)),
        ("admin.serverPort=2181\nclientPortAddress=127.0.0.1", (false, true)),
        ("server.1=127.0.0.1:2181:2\nserver.2=127.0.0.1:3:4", (false, true)),
        ("metricsProvider.httpPort=8080", (true, true)),
        ("admin.serverPort=2181\nadmin.enableServer=false", (true, false)),
        ("admin.serverPort=2181\nadmin.serverAddress=127.0.0.2\nclientPortAddress=127.0.0.1", (true, false)),
    ] {
        let (starts, report) = check(lines, None);
        assert_eq!((starts, report.contains(" are both ")), expected, "{report}");
    }
}

#[test]
fn directories_that_would_end_a_start_cause_a_warning() {
    let servers = "server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4";
    for (lines, files, warning) in [
        (servers, &[][..], None),
        (servers, &["myid"], None),
        (servers, &["lock"], Some("myid: write the N")),
        ("", &["version-2/log.1"], Some("is data of Apache ZooKeeper")),
    ] {
        let dir = TempDir::new().unwrap();
        let data = dir.path().join("data");
        for file in files.iter().map(|name| data.join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "1").unwrap();
        }
        let (starts, report) = check(&format!("dataDir={}\n{lines}", text(&data)), None);
        assert!(starts && warning.is_none_or(|warning| report.contains(warning)), "{report}");
        assert_eq!(report.ends_with("can start with this file\n"), warning.is_none(), "{report}");
    }
}

#[test]
fn a_check_of_the_variables_warns_exactly_where_a_start_would_end() {
    let servers = ("ZOO_SERVERS", "server.1=127.0.0.1:1:2 server.2=127.0.0.1:3:4");
    let plain = ("ZOO_CFG_EXTRA", "sslQuorum=false");
    for (variable, files, warning) in [
        (("ZOO_MY_ID", "2"), &["zkd/lock"][..], None),
        (("ZOOKEEPER_SERVER_ID", "2"), &["zkd/lock"], None),
        (("ZOO_TICK_TIME", "500"), &["zkd/lock"], None),
        (("ZOO_TICK_TIME", "500"), &["zkd/data/version-2/log.1"], Some("is data of Apache ZooKeeper")),
        (("ZOO_DATA_LOG_DIR", "log"), &["log/version-2/log.1"], Some("is data of Apache ZooKeeper")),
        (("ZKD_ZKE_HELMCHART", "true"), &["identity"], Some("a member under the operator")),
        (("ZKD_ZKE_REPLACEZOOKEEPER", "true"), &["zkd/snapshot-0001"], Some("a snapshot without a log")),
    ] {
        let dir = TempDir::new().unwrap();
        for file in files.iter().map(|name| dir.path().join(name)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "1").unwrap();
        }
        let data = dir.path().join("zkd");
        let variables =
            [("ZOO_DATA_DIR", text(&data)), ("ZOO_CONF_DIR", text(&data)), servers, plain, variable];
        let run = |arguments| command(arguments).current_dir(&dir).envs(variables).output().unwrap();
        let report = String::from_utf8(run(&["check"]).stdout).unwrap();
        assert_eq!(report.ends_with("can start with these variables\n"), warning.is_none(), "{report}");
        if let Some(warning) = warning {
            assert!(report.contains(warning), "{report}");
            let start = String::from_utf8(run(&[]).stderr).unwrap();
            assert!(start.contains(warning), "{start}");
        }
    }
}

#[test]
fn a_setting_without_a_value_has_no_effect() {
    let (starts, report) = check("zke.maxApplyLevel=", None);
    assert!(starts && report.contains("zke.maxApplyLevel=: NO EFFECT: it has no value"), "{report}");
}

#[test]
fn the_variables_of_a_start_apply_and_a_missing_password_causes_a_warning() {
    for store in ["keytool.p12", "keytool.jks", "encrypted.pem"] {
        let store = format!("{}/../key-stores/src/testdata/{store}", env!("CARGO_MANIFEST_DIR"));
        let lines = format!("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location={store}");
        let (starts, report) = check(&lines, None);
        assert!(starts && report.contains("ZKD_SSL_KEYSTORE_PASSWORD"), "{report}");
        let (starts, report) = check_with(&lines, None, &[("ZKD_SSL_KEYSTORE_PASSWORD", "wrong")]);
        assert!(!starts && report.contains("\nREFUSED: "), "{report}");
    }
    let (starts, report) = check_with("tickTime=x", None, &[("ZKD_TICK_TIME", "500"), ("ZKD_TICKTYME", "1")]);
    assert!(starts && report.contains("NO EFFECT: ZKD_TICK_TIME in the environment replaces it"), "{report}");
    assert!(report.contains("WARNING: ZKD_TICKTYME"), "{report}");
}

#[test]
fn a_super_digest_that_is_a_password_and_a_limit_that_cannot_be_lifted_are_reported() {
    for (lines, content, part) in [
        (
            "DigestAuthenticationProvider.superDigest=super:hunter2",
            None,
            "nobody can log in as the super user",
        ),
        ("zke.superDigestFile=FILE", Some("super:hunter2"), "nobody can log in as the super user"),
        ("closeSessionTxn.enabled=false", None, "20,000 ephemeral nodes"),
    ] {
        let (starts, report) = check(lines, content);
        assert!(starts && report.contains(part) && !report.contains("hunter2"), "{report}");
    }
}
