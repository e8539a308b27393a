//! Tests of the `-D` options that were written for a JVM.

use std::fs;

use crate::config::{Arguments, Loaded};

const REQUIRED: &str = "-Xmx1g -Dzookeeper.enforce.auth.enabled=true";
const MANAGED: &str = "zke.mode=managed\nzke.ensemble=a/b\nzke.peerAddress={pod}.b:2888";

#[derive(Debug, Clone, Copy)]
enum Start {
    /// With `--config`, and these additional lines.
    File(&'static str),
    Image,
    DataDir,
}

fn load(start: Start, name: &str, options: &str) -> Result<Loaded, String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("zoo.cfg");
    let lines = if let Start::File(lines) = start { lines } else { "" };
    fs::write(&file, format!("dataDir=/data\nclientPort=2181\n{lines}")).unwrap();
    let arguments = Arguments {
        config: matches!(start, Start::File(_)).then_some(file),
        data_dir: matches!(start, Start::DataDir).then(|| "/data".into()),
        properties: vec![],
        pod_name: Some("b-0".to_owned()),
    };
    let variables = [("ZOO_CONF_DIR", folder.path().to_str().unwrap()), (name, options)];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    crate::config::load_with(&arguments, &variables.into()).map_err(|error| error.to_string())
}

#[test]
fn required_authentication_in_a_variable_for_a_jvm_is_not_lost() {
    let of_java =
        ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "JAVA_OPTS", "KAFKA_OPTS", "EXTRA_ARGS"];
    for name in of_java {
        assert!(load(Start::Image, name, REQUIRED).unwrap_err().starts_with(name));
    }
    for name in of_java.into_iter().chain(["JVMFLAGS", "SERVER_JVMFLAGS"]) {
        let refusal = load(Start::File(""), name, REQUIRED).unwrap_err();
        assert!(refusal.starts_with(name) && refusal.contains("enforce.auth.enabled"), "{refusal}");
        load(Start::File("enforce.auth.enabled=true\nenforce.auth.schemes=ip"), name, REQUIRED).unwrap();
        for start in [Start::DataDir, Start::File(MANAGED)] {
            let warnings = load(start, name, REQUIRED).unwrap().warnings;
            assert!(matches!(&warnings[..], [one] if one.starts_with(name)), "{start:?}: {warnings:?}");
        }
    }
}

#[test]
fn options_for_other_java_programs_never_prevent_a_start() {
    let options = "-Dzookeeper.sasl.client=false -Dzookeeper.clientCnxnSocket=a.B -Dhttps.proxyHost=p \
                   -Djava.security.auth.login.config=/client.conf -Dzookeeper.ssl.keyStore.password=hunter2 \
                   -Dzookeeper.fips-mode=false -Djute.maxbuffer=4096 -Dserver.port=80 -Daudit.enable=true \
                   -Dzookeeper.tickTime=1 -Dzookeeper.server.principal=zk -Dzookeeper.ssl.crl=false \
                   -Dzookeeper.ssl.ocsp=false -Dzookeeper.extendedTypesEnabled=true \
                   -Dzookeeper.4lw.commands.whitelist=ruok";
    for start in [Start::File(""), Start::File(MANAGED), Start::Image, Start::DataDir] {
        let warnings = load(start, "JAVA_TOOL_OPTIONS", options).unwrap().warnings;
        assert!(!warnings.concat().contains("hunter2"), "{warnings:?}");
    }
}

#[test]
fn a_property_that_zookeeper_ignores_does_not_bypass_access_control() {
    for (prefix, applies) in [("zookeeper.", true), ("", false)] {
        let acl = format!("{prefix}skipACL=yes");
        let digest =
            format!("{prefix}DigestAuthenticationProvider.superDigest=super:smGaoVKd/cQkjm7b88GyorAUz20=");
        let of_command =
            super::load("dataDir=DATA\nclientPort=2181", &[acl.as_str(), digest.as_str()], None, None);
        let of_image = load(Start::Image, "JVMFLAGS", &format!("-D{acl} -D{digest}"));
        for Loaded { config, warnings } in [of_command.unwrap(), of_image.unwrap()] {
            assert_eq!(
                (config.security.skips_acl, config.security.super_digest.is_some()),
                (applies, applies)
            );
            assert_eq!(warnings.len(), if applies { 0 } else { 2 }, "{warnings:?}");
        }
    }
}

#[test]
fn a_form_that_zookeeper_ignores_does_not_weaken_security() {
    let tls =
        "dataDir=DATA\nsecureClientPort=2281\nssl.keyStore.location=/k.pem\nssl.trustStore.location=/t.pem";
    let strict = super::load(tls, &[], None, None).unwrap().config.security;
    for setting in [
        "skipACL=yes",
        "ssl.clientAuth=none",
        "allowSaslFailedClients=true",
        "sasl.serverconfig=Other",
        "ssl.quorum.hostnameVerification=false",
        "ssl.quorum.clientHostnameVerification=false",
    ] {
        let of_option = super::load(tls, &[setting], None, None);
        let of_line = super::load(&format!("{tls}\nzookeeper.{setting}"), &[], None, None);
        for Loaded { config, warnings } in [of_option.unwrap(), of_line.unwrap()] {
            assert_eq!(config.security, strict, "{setting}");
            assert!(matches!(&warnings[..], [one] if one.contains("as in ZooKeeper")), "{warnings:?}");
        }
    }
}

#[test]
fn a_form_that_zookeeper_ignores_does_not_override_one_that_it_reads() {
    let text = "dataDir=DATA\nclientPort=2181\nenforce.auth.schemes=ip\nzookeeper.enforce.auth.enabled=false";
    let options = ["zookeeper.enforce.auth.enabled=true", "enforce.auth.enabled=false"];
    let Loaded { config, warnings } = super::load(text, &options, None, None).unwrap();
    assert_eq!(config.security.required_schemes, ["ip"]);
    assert_eq!(warnings.len(), 2, "{warnings:?}");
}

#[test]
fn required_authentication_in_a_file_of_options_is_not_lost() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("options");
    let argument = format!("@{}", file.display());
    let warnings = load(Start::File(""), "JDK_JAVA_OPTIONS", &argument).unwrap().warnings;
    assert!(matches!(&warnings[..], [one] if one.contains("cannot read")), "{warnings:?}");
    fs::write(&file, REQUIRED).unwrap();
    let of_vm = format!("-XX:VMOptionsFile={}", file.display());
    for (name, options) in [("JDK_JAVA_OPTIONS", &argument), ("JVMFLAGS", &argument), ("JVMFLAGS", &of_vm)] {
        for start in [Start::File(""), Start::Image] {
            let refusal = load(start, name, options).unwrap_err();
            assert!(refusal.starts_with(name) && refusal.contains("enforce.auth.enabled"), "{refusal}");
        }
    }
}
