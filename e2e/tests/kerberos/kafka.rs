//! A Kafka broker that protects its znodes with `sasl` ACLs.

use anyhow::{Result, ensure};
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::java::Java;
use zke_kit::kafka::{BROKER, Kafka, PRODUCER};
use zke_kit::progress::Progress;
use zke_kit::wait::wait_for;

use crate::kerberos::realm::{LIMIT, Realm, SERVICE};
use crate::kerberos::zkd;

const SETTINGS: &str = "sessionRequireClientSASLAuth=true\nkerberos.removeHostFromPrincipal=true\nkerberos.removeRealmFromPrincipal=true";

#[test]
#[ignore = "needs a KDC and Kafka: cargo xtask test --only kerberos"]
fn kafka_works_through_a_new_leader_and_a_new_key() -> Result<()> {
    let (realm, java) =
        (Realm::start()?, Java::build(&Checkout::find()?.path("e2e/kafka"), &Progress::default())?);
    let mut ensemble = Ensemble::start(&realm.server(&zkd()?, "")?, SETTINGS)?;
    let hosts = ensemble.hosts();
    let kafka = Kafka::configure(realm.file("broker").as_ref(), &hosts, "zookeeper.set.acl=true")?;
    let start = || kafka.launch(realm.java(&java, BROKER, "kafka/h1")?);
    // Each round also writes to a new topic, which Kafka records in ZooKeeper.
    let produce = |round: usize| {
        let topics = ["old".to_owned(), format!("new{round}")];
        let offsets = kafka.produce(realm.java(&java, PRODUCER, "kafka/h1")?, topics)?;
        let acl = realm.client(&[&hosts, "acl", &format!("/brokers/topics/new{round}")])?;
        ensure!(offsets == format!("{round}\n0\n") && acl == "sasl:kafka world:anyone", "{offsets} {acl}");
        Ok(())
    };
    let broker = start()?;
    produce(0)?;
    // Each member is killed, so the leader changes, and the broker has to log in again.
    for member in ensemble.iter_mut() {
        member.kill()?;
        member.start()?;
    }
    ensemble.wait_serving()?;
    produce(1)?;
    realm.new_key(SERVICE, "server.keytab")?;
    produce(2)?;

    // Only a new broker gets a ticket for the new key. The members keep running.
    drop(broker);
    wait_for("the end of the broker's session", LIMIT, || {
        Ok(realm.client(&[&hosts, "acl", "/brokers/ids/1"]).err())
    })?;
    let _broker = start()?;
    produce(3)
}
