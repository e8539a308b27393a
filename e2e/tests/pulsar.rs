//! Tests batched reads with the client through which Pulsar's brokers use ZooKeeper.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::java::Java;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{build, server};

const LIMIT: Duration = Duration::from_secs(300);
/// Pulsar's start scripts set this for its brokers and for its ZooKeeper.
const MAX_BUFFER: &str = "jute.maxbuffer=10485760";

#[test]
#[ignore = "downloads Pulsar: cargo xtask test --only pulsar"]
fn a_batch_is_answered_if_it_fits_and_read_node_by_node_if_not() -> Result<()> {
    let (checkout, progress) = (Checkout::find()?, Progress::default());
    let java = Java::build(&checkout.path("e2e/pulsar"), &progress)?;
    let ensemble = Ensemble::start(&server::zkd(build::zkd(&checkout, &progress)?), MAX_BUFFER)?;
    for (kind, amount, is_refused) in [("lists", 200_000, false), ("data", 20 << 20, true)] {
        let arguments =
            [&format!("-D{MAX_BUFFER}"), "-cp", &java.class_path(), "Batches", &ensemble.hosts(), kind];
        let read = Program::new("java").args(arguments).within(LIMIT).output();
        let read = read.with_context(|| ensemble.last_log_lines())?;
        ensure!(read.lines().last() == Some(&amount.to_string()), "{kind}: {read}");
        let is_logged = ensemble.iter().any(|member| member.log().contains("limit=BatchReply"));
        ensure!(is_logged == is_refused, "{kind}: {}", ensemble.last_log_lines());
    }
    Ok(())
}
