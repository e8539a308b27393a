//! Histories of a correct server are never refused, and those of a faulty one are almost always
//! refused.
//!
//! A failure shows its seed, which reproduces the whole run.

mod run;
mod server;

use run::run;
use server::Bug;
use zke_check::event::Event;
use zke_check::{History, Options, Report, Verdict, check};

fn read(events: &[Event]) -> History {
    let lines: Vec<String> =
        events.iter().map(|event| serde_json::to_string(event).unwrap() + "\n").collect();
    History::read(lines.concat().as_bytes()).unwrap()
}

fn judge(events: &[Event]) -> Report {
    // A debug build does this many steps in about a second.
    check(&read(events), &Options { search_steps: 100_000, ..Options::default() })
}

#[test]
fn no_history_of_a_correct_server_is_refused() {
    let mut undecided = 0;
    for seed in 0..400 {
        let loses = [0.0, 0.02, 0.1][seed as usize % 3];
        let run = run(seed, 3 + seed as usize % 3, 400, loses, None);
        let report = judge(&run.events);
        assert_ne!(report.verdict(), Verdict::Wrong, "seed {seed}:\n{report}");
        undecided += usize::from(report.verdict() == Verdict::Undecided);
    }
    assert!(undecided <= 8, "{undecided} of 400 were too hard");
}

/// Checks a minimum percentage of refused histories for each bug. The other histories have a valid explanation: an
/// operation has an unknown outcome, or no client observed the effect.
#[test]
fn servers_with_injected_bugs_are_detected() {
    let bars = [
        (Bug::LostWrite, 95),
        (Bug::HalfMulti, 95),
        (Bug::DoneTwice, 90),
        (Bug::SharedZxid, 95),
        (Bug::IdleSync, 95),
        (Bug::FallingBack, 95),
        (Bug::LostEvent, 80),
        (Bug::DoubledEvent, 95),
        (Bug::LateEvent, 80),
        (Bug::LeftEphemeral, 95),
        (Bug::EarlyExpiry, 80),
        (Bug::OldData, 95),
        (Bug::NoCatchingUp, 45),
    ];
    let mut missed = Vec::new();
    for (bug, bar) in bars {
        let (mut struck, mut caught, mut undecided) = (0, 0, 0);
        // Some bugs can occur only rarely.
        for seed in 0..1_500 {
            if struck == 60 {
                break;
            }
            let run = run(seed, 4, 300, 0.03, Some(bug));
            if run.injected == 0 {
                continue;
            }
            struck += 1;
            match judge(&run.events).verdict() {
                Verdict::Wrong => caught += 1,
                Verdict::Undecided => undecided += 1,
                Verdict::Right => {}
            }
        }
        println!("{bug:?}: {caught} of {struck} caught, {undecided} undecided");
        if struck < 10 || caught * 100 < struck * bar {
            missed.push((bug, caught, struck));
        }
    }
    assert!(missed.is_empty(), "too few caught: {missed:?}");
}

/// Changes lines after the run, as an error of the recorder or of a disk would.
#[test]
fn changed_lines_are_refused() {
    let mut refused = 0;
    let mut tried = 0;
    for seed in 0..100 {
        let run = run(seed, 4, 300, 0.0, None);
        for kind in 0..4 {
            let mut events = run.events.clone();
            if !change(&mut events, kind) {
                continue;
            }
            tried += 1;
            let refuses = judge(&events).verdict() == Verdict::Wrong;
            refused += usize::from(refuses);
            assert!(refuses || kind == 3, "seed {seed}, change {kind}");
        }
    }
    assert!(tried > 300 && refused * 100 >= tried * 90, "{refused} of {tried}");
}

/// Damages the history. Returns false if there was nothing to change.
fn change(events: &mut Vec<Event>, kind: usize) -> bool {
    let middle = events.len() / 3;
    match kind {
        // Raise an acknowledged version by one.
        0 => events[middle..].iter_mut().any(|event| match event {
            Event::Return { ok: Some(answer), .. } => {
                answer.stat.as_mut().map(|stat| stat.version += 1).is_some()
            }
            _ => false,
        }),
        // Exchange the data that two clients received.
        1 => {
            let mut data = events[middle..].iter_mut().filter_map(|event| match event {
                Event::Return { ok: Some(answer), .. } => answer.data.as_mut(),
                _ => None,
            });
            let Some(first) = data.next() else { return false };
            data.find(|other| *other != first).map(|other| std::mem::swap(first, other)).is_some()
        }
        // Remove a node from the dump.
        2 => {
            let node = events.iter().rposition(
                |event| matches!(event, Event::Node { stat, .. } if stat.ephemeral_owner == 0 && stat.czxid > 0 && stat.num_children == 0),
            );
            let Some(node) = node else { return false };
            events.remove(node);
            events.iter_mut().for_each(|event| {
                if let Event::Dump { nodes, .. } = event {
                    *nodes -= 1;
                }
            });
            true
        }
        // Remove an event.
        _ => {
            let watch = events[middle..].iter().position(|event| matches!(event, Event::Watch { .. }));
            watch.map(|index| events.remove(middle + index)).is_some()
        }
    }
}
