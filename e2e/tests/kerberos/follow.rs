//! ZooKeeper servers that use Kerberos among themselves cannot be followed.

use anyhow::Result;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::java::{Java, QUORUM_PEER};
use zke_kit::progress::Progress;
use zke_kit::server::{self, Server};

use crate::kerberos::realm::{Realm, SERVICE};

#[test]
#[ignore = "needs a KDC: cargo xtask test --only kerberos"]
fn kerberos_between_the_old_servers_is_referred_to_the_import() -> Result<()> {
    let (realm, checkout) = (Realm::start()?, Checkout::find()?);
    let java = Java::build(&checkout.path("e2e/java"), &Progress::default())?;
    let principal = format!("kerberos.servicePrincipal={SERVICE}@ZK.TEST");
    let auth = [
        "enableSasl=true",
        "learnerRequireSasl=true",
        "serverRequireSasl=true",
        "learner.saslLoginContext=Server",
        "server.saslLoginContext=Server",
        &principal,
    ];
    let settings =
        auth.map(|setting| format!("quorum.auth.{setting}\n")).concat() + "initLimit=10\nsyncLimit=5";
    let old = Ensemble::start(&realm.server(&java.command(QUORUM_PEER), "")?, &settings)?;
    let zkd = server::zkd(checkout.cargo_target().join("debug/zkd"));
    let mut new = Server::alone(zkd, realm.file("new").as_ref(), &format!("zke.follow={}", old.hosts()))?;
    new.launch()?;
    new.wait_logged("use zkd import", 1)
}
