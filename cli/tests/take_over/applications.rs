//! Kafka and Curator keep working through the move.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::{fs, thread};

use anyhow::{Result, ensure};
use zke_kit::kafka::{BROKER, Kafka, PRODUCER};
use zke_kit::process::{Running, attached};
use zke_kit::program::Program;
use zke_kit::wait::wait_for;
use zke_test_client::raw::{data_of, get};

use crate::take_over::load::session;
use crate::take_over::scene::{LIMIT, Scene, java, take_over};

fn program(project: &str, class: &str) -> Result<Program> {
    Ok(Program::from(attached()).args(java(project)?.command(class)).within(LIMIT))
}

#[test]
#[ignore = "needs Maven and a JDK: cargo xtask test --only take-over"]
fn kafka_and_curators_locks_keep_their_sessions_and_their_writes() -> Result<()> {
    let mut scene = Scene::following()?;
    let (hosts, counts) = (format!("{},{}", scene.old.hosts(), scene.new.hosts()), scene.file("counts"));
    let kafka = Kafka::configure(&scene.file("kafka"), &hosts, "")?;
    let _broker = kafka.launch(program("e2e/kafka", BROKER)?)?;
    let mut counter =
        Running(program("e2e/java", "dev.zkensemble.e2e.LockedCounter")?.arg(&hosts).spawn(&counts)?);
    let mut expect_counting = || {
        let counted = || fs::read_to_string(&counts).unwrap().matches("counted ").count();
        let wanted = counted() + 100;
        wait_for("the counter", LIMIT, || {
            Ok((counted() >= wanted || counter.try_wait()?.is_some()).then_some(()))
        })?;
        ensure!(counter.try_wait()?.is_none(), "{}", fs::read_to_string(&counts)?);
        Ok(())
    };
    // Kafka records each new topic in ZooKeeper.
    let rounds = AtomicUsize::new(0);
    let produce = |topics: usize| {
        let round = rounds.fetch_add(1, Relaxed);
        let new = (0..topics).map(|topic| format!("new{round}-{topic}"));
        let offsets =
            kafka.produce(program("e2e/kafka", PRODUCER)?, ["old".to_owned()].into_iter().chain(new))?;
        ensure!(offsets == format!("{round}\n{}", "0\n".repeat(topics)), "{offsets}");
        Ok(())
    };
    let registration =
        |server| ["/brokers/ids/1", "/controller"].map(|path| data_of(session(server).0.call(get(path))));

    produce(1)?;
    expect_counting()?;
    let before = registration(scene.old[0].address);
    thread::scope(|scope| {
        let producer = scope.spawn(|| produce(40));
        wait_for("the producer", LIMIT, || Ok(kafka.topics().join("new1-1-0").exists().then_some(())))?;
        scene.expect(&take_over(""), 0, "has taken over").and(producer.join().unwrap())
    })?;
    expect_counting()?;
    produce(1)?;
    ensure!(registration(scene.new[0].address) == before, "the broker has another session");
    Ok(())
}
