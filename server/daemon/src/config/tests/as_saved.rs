//! Tests of files as editors and templates leave them: their meaning, and that no message quotes a secret.

use super::*;

#[test]
fn line_ends_and_byte_order_marks_do_not_change_a_configuration() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let at = dir.path().display();
    let files = [
        (
            "zoo.cfg",
            format!("dataDir={at}\n# café\ntickTime=12\\\n  34\n\ndynamicConfigFile={at}/servers\nx=1\n"),
        ),
        ("servers", "server.1=127.0.0.1:1:2;5\n# café\nserver.2=127.0.0.1:3:4;6\n".to_owned()),
        ("myid", "2\n# café\n".to_owned()),
    ];
    let file = dir.path().join("zoo.cfg");
    let arguments =
        Arguments { config: Some(file.clone()), data_dir: None, properties: vec![], pod_name: None };
    for (mark, end) in [("", "\r\n"), ("", "\r"), ("\u{feff}", "\n"), ("\u{feff}", "\r")] {
        for (name, text) in &files {
            let latin_1: Vec<u8> = text.replace('\n', end).chars().map(|c| c as u8).collect();
            fs::write(dir.path().join(name), [mark.as_bytes(), &latin_1].concat()).expect("a file");
        }
        let Loaded { config, warnings } = crate::config::load(&arguments).expect("valid");
        assert_eq!((config.client_options.tick_ms, config.clients.expect("a port").port), (1234, 6));
        assert!(matches!(&warnings[..], [one] if one.contains("zoo.cfg:7: x ")), "{warnings:?}");
    }
    for name in ["myid", "java.env", "servers"] {
        fs::write(dir.path().join(name), b"\xff\xfe2\0").expect("a file");
        let report = check(&file, &[], &BTreeMap::new()).expect("a file that can be read").to_string();
        assert!(
            report.contains(&format!("cannot read {at}/{name}")) && report.contains("UTF-16"),
            "{report}"
        );
    }
}

#[test]
fn a_key_that_is_in_the_file_is_not_called_missing() {
    for (text, cause) in [
        ("tickTime=2000 dataDir=/d clientPort=1", "zoo.cfg:1: dataDir is a part of the value of tickTime"),
        ("dataDir=/d\\\nclientPort=1", "zoo.cfg:1: clientPort is a part of the value of dataDir"),
        (
            "clientPort=1\n\u{feff}dataDir=/d",
            "zoo.cfg:2: cannot read dataDir: the key contains a byte order mark",
        ),
    ] {
        let refusal = load(text, &[], None, None).expect_err("a refusal");
        assert!(refusal.starts_with(cause), "{refusal}");
    }
}

#[test]
fn a_password_loses_only_the_space_that_java_removes() {
    let read = properties::parse(
        "ssl.keyStore.password = \u{a0}e\u{301}\\uD83D\\uDE00\u{a0} \rtickTime=5\u{a0}\u{1a}",
    );
    let values: Vec<_> = read.into_iter().map(|property| property.value).collect();
    assert_eq!(values, ["\u{a0}e\u{301}\u{1f600}\u{a0}", "5"]);
}

#[test]
fn no_message_quotes_a_secret_of_a_joined_or_wrapped_line() {
    for lines in [
        "tickTime=2000 ssl.keyStore.password=hunter2",
        "tickTime=2000\\\nssl.keyStore.password : hunter2",
        "dataLogDir=/logssl.trustStore.password=hunter2",
        "enforce.auth.enabled=true\nenforce.auth.schemes=ip ssl.keyStore.password=hunter2",
        "forceSync=no DigestAuthenticationProvider.superDigest=super:hunter2",
        "JVMFLAGS=-Djavax.net.ssl.keyStorePassword=hunter2",
        "ssl.keyStore.password=\nhunter2",
        "DigestAuthenticationProvider.superDigest=\nsuper:hunter2=",
        "ssl.keyStore.passwordhunter2",
        "ssl.keyStore.pasword=hunter2",
        "user_admin=\"hunter2\"",
        "ssl.keyStore.location=-----BEGIN PRIVATE KEY-----\nabc\nhunter2",
    ] {
        let text = format!("dataDir=/data\nclientPort=2181\n{lines}\n");
        let said = format!("{:?} {}", load(&text, &[], None, None), checked(&text).1);
        assert!(said.contains("(hidden)") && !said.contains("hunter2"), "{lines}: {said}");
    }
}

#[test]
fn a_path_with_the_name_of_a_secret_is_accepted_and_shown() {
    let line = "ssl.keyStore.passwordPath=/run/secrets/keystore.password";
    let (starts, report) = checked(&format!("dataDir=/data\nclientPort=2181\n{line}\n"));
    assert!(starts && report.contains(line), "{report}");
}
