//! Tests the build with Kerberos, with a real KDC and real clients.

mod follow;
mod kafka;
mod operator;
mod realm;

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use zke_kit::checkout::Checkout;
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::progress::Progress;
use zke_kit::server::{self, Server};

use crate::kerberos::realm::{Realm, SERVICE};

/// The command of the build that the stage has made.
fn zkd() -> Result<Vec<String>> {
    Ok(server::zkd(Checkout::find()?.cargo_target().join("kerberos/debug/zkd")))
}

#[test]
#[ignore = "needs a KDC: cargo xtask test --only kerberos"]
fn identities_are_those_of_zookeeper() -> Result<()> {
    let (realm, java) =
        (Realm::start()?, Java::build(&Checkout::find()?.path("e2e/java"), &Progress::default())?);
    let (host, domain) = ("kerberos.removeHostFromPrincipal=true", "kerberos.removeRealmFromPrincipal=true");
    let rule = "security.auth_to_local=RULE:[2:$2-$1@$0](.*@ZK.TEST)s/(.)@.*/$1x/";
    for (settings, of_kafka, of_anna) in [
        (["", ""], "kafka/h1@ZK.TEST", "anna@ZK.TEST"),
        ([host, ""], "kafka@ZK.TEST", "anna@ZK.TEST"),
        ([host, domain], "kafka", "anna"),
        ([rule, domain], "h1-kafkax/h1", "anna@ZK.TEST"),
    ] {
        for command in [java.command(QUORUM_PEER), zkd()?] {
            let folder = tempfile::tempdir()?;
            let settings = settings.join("\n")
                + "\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
            let mut server =
                Server::alone(realm.server(&command, "")?, &folder.path().join("data"), &settings)?;
            server.start()?;
            let address = server.address.to_string();
            let said = realm.client(&[&address, "identity"]).with_context(|| server.last_log_lines())?;
            ensure!(said == format!("sasl:{of_kafka}"), "{} with {settings}: {said}", command[0]);
            let said = realm
                .java(&java, "org.apache.zookeeper.ZooKeeperMain", "anna")?
                .args(["-server", &address, "whoami"])
                .output()?;
            ensure!(said.contains(&format!("sasl: {of_anna}\n")), "{} with {settings}: {said}", command[0]);
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a KDC: cargo xtask test --only kerberos"]
fn bad_tickets_are_refused_with_their_cause() -> Result<()> {
    let realm = Realm::start()?;
    realm.write(
        "krb5.conf",
        &fs::read_to_string(realm.file("krb5.conf"))?.replace("rdns", "clockskew = 8\nrdns"),
    )?;
    let command = realm.server(&zkd()?, r#"DigestLoginModule required user_ben="secret";"#)?;
    let mut server = Server::alone(command, realm.file("data").as_ref(), "")?;
    // At the default level, an address gets one line per minute.
    server.launch_in(&[("RUST_LOG", "warn,zkd=info,zke_front=debug")])?;
    server.wait_serving()?;
    let address = server.address.to_string();
    let token = |lifetime| realm.log_in(lifetime).and_then(|()| realm.client(&[&address, "token"]));
    let refused = |token: &str, cause| {
        ensure!(realm.client(&[&address, "send", token])? == "-115", "{cause}");
        server.wait_logged(cause, 1)
    };
    ensure!(realm.client(&[&address, "identity", "ben", "secret"])? == "sasl:ben");
    let (short, late, used) = (token("8s")?, token("1h")?, token("1h")?);
    ensure!(realm.client(&[&address, "send", &used])? == "0");
    refused(&used, "Request is a replay")?;
    refused(&used[..100], "the token is malformed")?;
    sleep(Duration::from_secs(18));
    refused(&short, "Ticket expired")?;
    refused(&late, "Clock skew too great")?;

    realm.new_key(SERVICE, "next.keytab")?;
    refused(&token("1h")?, "kvno 3 not found in keytab")?;
    fs::copy(realm.file("next.keytab"), realm.file("server.keytab"))?;
    ensure!(realm.client(&[&address, "identity"])? == "sasl:kafka/h1@ZK.TEST");

    let mut plain = Server::alone(zkd()?, realm.file("plain").as_ref(), "")?;
    plain.start()?;
    realm.client(&[&plain.address.to_string(), "send", &used])?;
    plain.wait_logged("this server has no keytab", 1)
}
