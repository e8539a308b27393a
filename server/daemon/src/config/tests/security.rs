//! Tests of the settings for authentication and TLS, and of the secrets among them.

use super::*;

#[test]
fn the_key_scheme_is_enabled_by_its_auth_provider_class() {
    let security = |lines: &str| config(&format!("dataDir=DATA\nclientPort=2181\n{lines}")).security;
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider\n";
    let required = "enforce.auth.enabled=true\nenforce.auth.schemes=key\n";
    assert!(!security("").has_key_scheme);
    let served = security(&format!("{provider}{required}"));
    assert!(served.has_key_scheme && served.required_schemes == ["key"]);
    assert!(refusal(required).contains("there is no scheme key"));
}

#[test]
fn the_ensemble_scheme_is_enabled_by_its_auth_provider_class() {
    let names = |lines: &str| config(&format!("dataDir=DATA\nclientPort=2181\n{lines}")).security.ensembles;
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n";
    assert_eq!(names("ensembleAuthName=a\n"), None);
    assert_eq!(names(provider), Some(vec![]));
    assert_eq!(
        names(&format!("{provider}ensembleAuthName=a, b\n")),
        Some(vec!["a".to_owned(), "b".to_owned()])
    );
}

#[test]
fn servers_that_require_sasl_of_each_other_do_not_start_without_tls() {
    let servers = "server.1=10.0.0.1:1:2\nserver.2=10.0.0.2:1:2\n";
    let error = refusal(&format!("quorum.auth.serverRequireSasl=true\nsslQuorum=false\n{servers}"));
    assert!(error.contains("zkd does not support SASL between servers"), "{error}");
}

#[test]
fn tls_is_set_up_by_zookeeper_s_keys() {
    let tls = |lines: &str| {
        let text = format!("dataDir=DATA\nsecureClientPort=2281\nssl.keyStore.location=/k.pem\n{lines}");
        load(&text, &[], None, None).map(|loaded| (loaded.config.security.tls.expect("TLS"), loaded.warnings))
    };
    let (plain, warnings) =
        tls("ssl.trustStore.location=/t.jks\nssl.trustStore.password=hush\n").expect("valid");
    assert_eq!(warnings, [""; 0]);
    assert_eq!((plain.client_auth, plain.handshakes_max), (ClientAuth::Need, 512));
    assert_eq!(plain.versions, Versions { tls12: true, tls13: true });
    let store = Store { path: "/k.pem".into(), kind: StoreKind::Pem, password: None };
    assert_eq!(plain.key_store, store);
    let password = Some(Password::Text(Secret::new("hush")));
    assert_eq!(plain.trust_store, Some(Store { path: "/t.jks".into(), kind: StoreKind::Jks, password }));
    let (set, _) =
        tls("ssl.clientAuth=none\nssl.protocol=TLSv1.2\nnetty.server.outstandingHandshake.limit=9\n\
                        ssl.ciphersuites=A,B\nssl.keyStore.passwordPath=/p\nzke.ssl.keyFile=/k.key\n")
        .expect("valid");
    assert_eq!((set.client_auth, set.handshakes_max), (ClientAuth::None, 9));
    assert_eq!(set.versions, Versions { tls12: true, tls13: false });
    assert_eq!(set.cipher_suites, ["A", "B"]);
    assert_eq!(set.key_store.password, Some(Password::File("/p".into())));
    assert_eq!(set.key_file, Some("/k.key".into()));

    let refused = |lines: &str| tls(lines).expect_err("a refusal");
    assert!(refused("").starts_with("zoo.cfg: ssl.trustStore.location is missing: name a PEM file"));
    assert!(refused("ssl.clientAuth=maybe").ends_with("write none, want or need"));
    assert!(
        refused("ssl.clientAuth=none\nssl.protocol=TLSv1.1").contains("older versions are not supported")
    );
    assert!(refused("ssl.clientAuth=none\nssl.keyStore.type=BCFKS").contains("PEM, PKCS12 and JKS"));
    assert!(refused("ssl.trustStore.location=/t").contains("write ssl.trustStore.type=PEM, PKCS12 or JKS"));
}

#[test]
fn the_server_config_of_kazoo_loads_without_warnings() {
    let text = "tickTime=2000\ndataDir=DATA\nclientPort=20000\nsecureClientPort=20004\nmaxClientCnxns=0\n\
                admin.serverPort=20003\n\
                serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
                authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
                ssl.keyStore.location=/k.jks\nssl.keyStore.password=apassword\n\
                ssl.trustStore.location=/t.jks\nssl.trustStore.password=apassword\n";
    let jaas = ["java.security.auth.login.config=/jaas.conf"];
    let Loaded { config, warnings } = load(text, &jaas, None, None).expect("valid");
    assert_eq!(warnings, [""; 0]);
    assert_eq!(config.security.secure_clients.expect("a port").to_string(), "*:20004");
    let sasl = config.security.sasl.expect("SASL");
    assert_eq!((sasl.jaas, sasl.section.as_str()), ("/jaas.conf".into(), "Server"));
    // A custom provider is a Java class, which zkd cannot load.
    let plugin = format!("{text}authProvider.2=my.Provider\n");
    let refusal = load(&plugin, &jaas, None, None).expect_err("a refusal").to_string();
    assert!(
        refusal.contains("authProvider.2=my.Provider") && refusal.contains("remove the line"),
        "{refusal}"
    );
}

#[test]
fn the_debug_output_of_a_configuration_hides_secrets() {
    let text = "dataDir=DATA\nsecureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location=/k.jks\n\
                ssl.keyStore.password=hunter2\nDigestAuthenticationProvider.superDigest=super:hunter2\n\
                SASLAuthenticationProvider.superPassword=hunter2\n";
    let config =
        load(text, &["java.security.auth.login.config=/jaas.conf"], None, None).expect("valid").config;
    let shown = format!("{config:?}");
    assert!(shown.contains("(hidden)") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_digest_never_appears_in_a_message() {
    let error = refusal("DigestAuthenticationProvider.superDigest=secret");
    assert!(error.contains("(hidden)") && !error.contains("secret"), "{error}");
}

#[test]
fn an_overridden_super_user_or_auth_provider_has_no_effect() {
    let security = |lines: &str| {
        config(&format!("dataDir=DATA\nclientPort=2181\nzke.usersFile=DATA/users\n{lines}")).security
    };
    let super_users = |lines: &str| security(lines).sasl_options.expect("users").super_users;
    assert_eq!(super_users("superUser=old\nsuperUser.2=other\nsuperUser=new\n"), ["other", "new"]);
    assert_eq!(super_users("superUser=old\nsuperUser=\n"), [""; 0]);
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider\n";
    for last in ["org.apache.zookeeper.server.auth.IPAuthenticationProvider", ""] {
        assert!(!security(&format!("{provider}authProvider.1={last}\n")).has_key_scheme, "{last}");
    }
}

#[test]
fn the_jaas_file_may_be_named_as_for_java() {
    for value in ["/j.conf", "=/j.conf", "file:/j.conf", "=file:///j.conf"] {
        let property = format!("java.security.auth.login.config={value}");
        let loaded = load("dataDir=DATA\nclientPort=2181", &[property.as_str()], None, None).expect("valid");
        assert_eq!(loaded.config.security.sasl.expect("a file").jaas.to_str(), Some("/j.conf"));
    }
}
