//! Measures the largest pages, and the latency of a client of the same member with and without them.
//!
//! Seconds with and without pages alternate, so that other load on the machine affects both. It fails if a page is
//! wrong, but not if it is slow.

use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use zke_test_client::raw::{Raw, create, data_of, get, set, watching};

use crate::console::scene::{Scene, fill};

const ROUNDS: usize = 5;
const TURN: Duration = Duration::from_secs(1);

#[test]
#[ignore = "takes minutes: cargo xtask console bench"]
fn measure() {
    assert!(zkd::process::open_files::raise() > 11_000, "10,000 connections need a higher `ulimit -Hn`");
    let scene = Scene::start(3, "zke.console=write");
    let leader = scene.servers.leader().unwrap();
    let mut client = scene.client(leader, "al:pass");
    fill(&mut client, "/wide", 300, 0);
    fill(&mut client, "/locks", 10, 1);
    client.call(create("/large", &"0123456789".repeat(100_000), 0)).unwrap();
    client.call(create("/probe", "", 0)).unwrap();
    let watcher = |number: usize| {
        let mut client = scene.client(leader, "bo:pass");
        client.call(watching(get(&format!("/wide/item-{number:06}")))).unwrap();
        client
    };
    // Open the sessions in parallel, so that many sessions share a flush.
    let _sessions: Vec<Raw> = thread::scope(|scope| {
        let connect = |first| scope.spawn(move || Vec::from_iter((first..10_000).step_by(50).map(watcher)));
        Vec::from_iter((1..=50).map(connect)).into_iter().flat_map(|part| part.join().unwrap()).collect()
    });
    let owner = data_of(client.call(get("/locks/item-000000"))).1.ephemeral_owner;
    let web = scene.web(leader).logged_in("digest", "super", "secret");

    println!(
        "\n| page | median | slowest | client, median | client, 99 % |\n| --- | --- | --- | --- | --- |"
    );
    for (name, page, expected) in [
        ("ensemble", "", "members in sync"),
        ("300,000 children, first page", "/tree?path=/wide", "item-000099"),
        ("300,000 children, page 1,500", "/tree?path=/wide&page=1500", "item-149999"),
        ("300,000 children, filtered", "/tree?path=/wide&filter=9999", "item-299999"),
        ("search in names and data", "/search?q=none&data=on&after=/wide/item-1", "Continue the search"),
        ("1 MB of data", "/tree?path=/large", "976.6 KiB"),
        ("1 MB of data, to edit", "/tree/edit?path=/large", "789</textarea>"),
        ("10,000 sessions", "/sessions", "of 10,000"),
        ("a session with 10,000 ephemeral nodes", &format!("/sessions/one?id={owner:x}"), "of 10,000"),
    ] {
        let open = || drop(web.get(&format!("/console{page}")).is(200).has(expected));
        let (mut pages, mut without, mut with) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            without.extend(write_and_read(&mut client));
            thread::scope(|scope| {
                // Open pages faster than a person clicks.
                scope.spawn(|| pages.extend(repeat(TURN / 4, open)));
                with.extend(write_and_read(&mut client));
            });
        }
        let [median, slowest] = [50, 100].map(|percent| percentile_ms(&mut pages, percent));
        let [usual, rare] = [50, 99].map(|percent| {
            format!(
                "{:.2} → {:.2} ms",
                percentile_ms(&mut without, percent),
                percentile_ms(&mut with, percent)
            )
        });
        println!("| {name} | {median:.0} ms | {slowest:.0} ms | {usual} | {rare} |");
    }
}

fn write_and_read(client: &mut Raw) -> Vec<Duration> {
    repeat(Duration::from_millis(1), || {
        client.call(set("/probe", "x")).unwrap();
        client.call(get("/probe")).unwrap();
    })
}

/// Repeats a step for one turn, and returns how long each took.
fn repeat(pause: Duration, mut step: impl FnMut()) -> Vec<Duration> {
    let (turn, mut times) = (Instant::now(), Vec::new());
    while turn.elapsed() < TURN {
        let begun = Instant::now();
        step();
        times.push(begun.elapsed());
        sleep(pause);
    }
    times
}

fn percentile_ms(times: &mut [Duration], percent: usize) -> f64 {
    times.sort_unstable();
    times[(times.len() - 1) * percent / 100].as_secs_f64() * 1e3
}
