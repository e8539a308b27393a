//! The real go-zookeeper, which returns at once after a disconnect, and sends requests before its watches.

use anyhow::{Context, Result, ensure};
use zke_e2e::ensemble::READY_LIMIT;
use zke_e2e::go;
use zke_kit::checkout::Checkout;
use zke_kit::ensemble::Ensemble;
use zke_kit::program::Program;
use zke_kit::progress::Progress;
use zke_kit::{build, server};

#[test]
#[ignore = "needs Go: cargo xtask test --only applications"]
fn a_client_whose_watches_are_refused_returns_slowly_and_misses_no_event() -> Result<()> {
    let (checkout, progress) = (Checkout::find()?, Progress::default());
    let client = go::refused_client(&checkout, &progress)?;
    let zkd = server::zkd(build::zkd(&checkout, &progress)?);
    let mut ensemble = Ensemble::configure(&zkd, 3, "", &std::env::temp_dir())?;
    ensemble[1].edit(|text| format!("{text}\nwatchMemoryLimitInKb=4096\n"))?;
    ensemble.start_all()?;
    let addresses = [0, 1].map(|member| ensemble[member].address.to_string());
    let said = Program::new(client).args(addresses).within(READY_LIMIT).output()?;
    let (attempts, event) = said.trim_start_matches("attempts: ").split_once('\n').context("no result")?;
    println!("{attempts} attempts in five seconds");
    // The mean delay of half a second allows about ten.
    ensure!((2..=30).contains(&attempts.parse::<u32>()?) && event == "EventNodeDataChanged\n", "{said}");
    Ok(())
}
