//! Tests the ways to start and to customise members: the chart for one ensemble, a compose file, and the pod template.

mod chart;
mod checks;
mod compose;
mod examples;
mod operator_chart;
mod outside;
mod own_parts;
mod placement;
mod rules;
mod subchart;
mod template;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use zke_e2e::ensemble::READY_LIMIT;
use zke_kit::wait::wait_for;

const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// Waits until the answer of each server to a four-letter word contains `expected`.
fn wait_for_answer(addresses: &str, word: &str, expected: &str) -> Result<()> {
    addresses.split(',').try_for_each(|address| {
        wait_for(&format!("{expected} from {address}"), READY_LIMIT, || {
            let answer = ask(address, word)?;
            ensure!(answer.contains(expected), "{answer}");
            Ok(Some(()))
        })
    })
}

fn ask(address: &str, word: &str) -> Result<String> {
    let mut connection = TcpStream::connect_timeout(&address.parse()?, ANSWER_LIMIT)?;
    connection.set_read_timeout(Some(ANSWER_LIMIT))?;
    connection.write_all(word.as_bytes())?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer)?;
    Ok(answer)
}
