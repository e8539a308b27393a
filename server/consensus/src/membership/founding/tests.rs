use proptest::prelude::*;

use super::*;
use crate::membership::probe::ProbeAnswer;

const RANDOM: EnsembleId = EnsembleId([9; 16]);

fn node(server: usize) -> PeerNode {
    PeerNode { name: format!("server.{server}"), address: format!("h{server}:1") }
}

fn member(server: usize) -> MemberId {
    MemberId(server as u64 + 100)
}

#[test]
fn a_founding_record_keeps_its_highest_promise_and_ignores_lower_ballots() {
    let mut record = Record::new(member(1));
    let [first, second, third] = [1, 2, 3].map(|round| Ballot { round, by: member(2) });
    let initial_config = InitialConfig { ensemble: RANDOM, voters: BTreeMap::from([(member(2), node(2))]) };
    record.apply(&FoundingRequest::Promise(second));
    record.apply(&FoundingRequest::Promise(first));
    record.apply(&FoundingRequest::Agree(first, initial_config.clone()));
    assert_eq!((record.promised, &record.agreed), (second, &None));
    record.apply(&FoundingRequest::Agree(second, initial_config.clone()));
    record.apply(&FoundingRequest::Promise(third));
    assert_eq!((record.promised, &record.agreed), (third, &Some((second, initial_config))));
    assert_eq!(Record::decode(record.encode()).expect("own encoding"), record);
    // A replacement disk records only that there was an ensemble.
    let renewed = record.of(member(7));
    assert_eq!((renewed.met, renewed.promised, renewed.agreed), (Some(RANDOM), third, None));
}

#[test]
fn questions_survive_their_encoding() {
    let ballot = Ballot { round: 3, by: member(1) };
    let initial_config = InitialConfig { ensemble: RANDOM, voters: BTreeMap::from([(member(1), node(1))]) };
    for question in [
        FoundingRequest::Status,
        FoundingRequest::Promise(ballot),
        FoundingRequest::Agree(ballot, initial_config),
    ] {
        assert_eq!(FoundingRequest::decode(question.encode()).expect("own encoding"), question);
    }
}

/// The servers of a file, and their answers. For each server: `b` is blank, `m` is blank and has seen an ensemble, `e`
/// has that ensemble, `-` is missing. `M` and `E` are the same for another ensemble.
fn answered(servers: &str) -> (Vec<InitialServer>, Vec<Result<Answer, String>>) {
    let participants: Vec<String> = (1..=servers.len()).map(|server| node(server).name).collect();
    let answer = |(server, kind): (usize, char)| {
        let id = if kind.is_lowercase() { RANDOM } else { EnsembleId([8; 16]) };
        let ensemble = matches!(kind, 'e' | 'E').then_some(id);
        let met = matches!(kind, 'm' | 'M').then_some(id);
        let answer = Answer {
            disk: ProbeAnswer { member: member(server), ensemble, name: node(server).name },
            participants: participants.clone(),
            in_your_place: None,
            swap: None,
            record: Record { met, ..Record::new(member(server)) },
        };
        if kind == '-' { Err("no answer".to_owned()) } else { Ok(answer) }
    };
    let listed: Vec<_> =
        (1..=servers.len()).map(|server| InitialServer { node: node(server), votes: true }).collect();
    (listed, (1..).zip(servers.chars()).map(answer).collect())
}

/// The decision of server 1: see [`answered`].
fn decided(servers: &str, has_waited: bool) -> String {
    let (listed, answers) = answered(servers);
    match decide(&listed, "server.1", &answers, has_waited) {
        Decision::Found { turn } => format!("found, turn {turn}"),
        Decision::Outside { why, .. } | Decision::Wait { why } => why,
    }
}

#[test]
fn a_blank_server_founds_an_ensemble_only_if_none_exists() {
    for has_waited in [false, true] {
        assert_eq!(decided("bbbbb", has_waited), "found, turn 0");
        // No server is missing, so none can have the data.
        assert_eq!(decided("bbmbb", has_waited), "found, turn 0");
        assert!(decided("b---e", has_waited).contains("server.5 is in an ensemble"));
        assert!(decided("bm-b-", has_waited).starts_with("server.2 has seen an existing ensemble"));
        assert!(
            decided("b-b--", has_waited).starts_with("servers are missing: server.2 at h2:1 (no answer)")
        );
    }
    assert!(decided("b-bb-", false).starts_with("servers are missing"));
    assert!(decided("b-bb-", false).contains("initLimit"));
    assert_eq!(decided("b-bb-", true), "found, turn 0");
}

#[test]
fn a_standalone_disk_is_converted_only_after_all_other_servers_are_blank_and_have_seen_it() {
    for (servers, expected) in [
        ("e", "none"),
        ("emm", "none"),
        ("em-", "servers are missing: server.3"),
        // A running ensemble, or another standalone server.
        ("emE", "server.3 has data too"),
        ("e-E", "server.3 has data too"),
        // A copy of the same directory.
        ("eem", "server.2 has data too"),
        // These servers may be creating an ensemble.
        ("emb", "server.3 has not reached server.1"),
        ("eMm", "server.2 has not reached server.1"),
    ] {
        for last_votes in [true, false] {
            let (mut listed, answers) = answered(servers);
            listed[servers.len() - 1].votes = last_votes;
            let obstacle = conversion_obstacle(&listed, "server.1", &answers);
            assert!(obstacle.as_deref().unwrap_or("none").starts_with(expected), "{servers}: {obstacle:?}");
        }
    }
    let (listed, mut answers) = answered("emm");
    answers[2].as_mut().expect("it has answered").participants.pop();
    let obstacle = conversion_obstacle(&listed, "server.1", &answers);
    assert!(obstacle.is_some_and(|why| why.starts_with("the participants differ: server.3")));
    // The others create no ensemble while the converted server restarts.
    assert!(decided("mm-", true).starts_with("server.1 has seen an existing ensemble"));
}

/// Disks, and messages between servers. A message can be late, lost or duplicated.
struct Network {
    records: Vec<Record>,
    attempts: Vec<Option<Attempt>>,
    flying: Vec<Message>,
    founded: Vec<InitialConfig>,
}

#[derive(Clone)]
struct Attempt {
    ballot: Ballot,
    initial_config: Option<InitialConfig>,
    replies: BTreeMap<usize, Record>,
}

#[derive(Clone)]
enum Message {
    Asks { from: usize, to: usize, question: FoundingRequest },
    Answers { from: usize, to: usize, ballot: Ballot, record: Record },
}

impl Network {
    fn new(servers: usize) -> Network {
        Network {
            records: (0..servers).map(|server| Record::new(member(server))).collect(),
            attempts: vec![None; servers],
            flying: Vec::new(),
            founded: Vec::new(),
        }
    }

    fn begin(&mut self, by: usize) {
        let ballot = Ballot { round: self.records[by].promised.round + 1, by: member(by) };
        self.attempts[by] = Some(Attempt { ballot, initial_config: None, replies: BTreeMap::new() });
        self.ask(by, &FoundingRequest::Promise(ballot));
    }

    /// Sends a question. The disk of the asking server answers first: that message cannot be lost, and the promise on
    /// that disk makes the server's attempt numbers unique.
    fn ask(&mut self, by: usize, question: &FoundingRequest) {
        let others = (0..self.records.len()).filter(|to| *to != by);
        self.flying.extend(others.map(|to| Message::Asks { from: by, to, question: question.clone() }));
        self.records[by].apply(question);
        if let Some(attempt) = self.attempts[by].as_mut() {
            attempt.replies.insert(by, self.records[by].clone());
            self.go_on(by);
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Asks { from, to, question } => {
                self.records[to].apply(&question);
                let (FoundingRequest::Promise(ballot) | FoundingRequest::Agree(ballot, _)) = question else {
                    return;
                };
                let record = self.records[to].clone();
                self.flying.push(Message::Answers { from: to, to: from, ballot, record });
            }
            Message::Answers { from, to, ballot, record } => {
                let Some(attempt) = self.attempts[to].as_mut().filter(|it| it.ballot == ballot) else {
                    return;
                };
                attempt.replies.insert(from, record);
                self.go_on(to);
            }
        }
    }

    fn go_on(&mut self, by: usize) {
        let servers = self.records.len();
        let Some(attempt) = self.attempts[by].as_mut() else { return };
        let replies: Vec<_> =
            attempt.replies.iter().map(|(server, record)| (node(*server), record.clone())).collect();
        match &attempt.initial_config {
            None => {
                let Some(initial_config) = initial_config(servers, attempt.ballot, &replies, RANDOM) else {
                    return;
                };
                attempt.initial_config = Some(initial_config.clone());
                let question = FoundingRequest::Agree(attempt.ballot, initial_config);
                self.ask(by, &question);
            }
            Some(initial_config) if is_agreed(servers, attempt.ballot, &replies) => {
                self.founded.push(initial_config.clone());
                self.attempts[by] = None;
            }
            Some(_) => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    /// With any order of starts and any lost messages, all servers that create an ensemble create the same
    /// one, with the same voters. After that, one attempt by one of its members succeeds, even while other
    /// servers are missing.
    #[test]
    fn servers_in_any_order_found_one_ensemble(
        servers in 1..8usize,
        steps in prop::collection::vec((0..12u8, any::<prop::sample::Index>()), 0..400),
    ) {
        let mut network = Network::new(servers);
        for (step, which) in steps {
            if step == 0 || network.flying.is_empty() {
                network.begin(which.index(servers));
                continue;
            }
            let place = which.index(network.flying.len());
            match step {
                1 => drop(network.flying.swap_remove(place)),
                2 => network.deliver(network.flying[place].clone()),
                // The process ends, and its disk stays.
                3 => network.attempts[which.index(servers)] = None,
                _ => {
                    let message = network.flying.swap_remove(place);
                    network.deliver(message);
                }
            }
        }
        network.flying.clear();
        for server in 0..servers {
            // This attempt is later than all others, because a server starts an attempt after it has received the
            // answers to a check.
            let newest = network.records.iter().map(|record| record.promised.round).max().unwrap_or_default();
            network.records[server].promised.round = newest;
            network.begin(server);
            while let Some(message) = network.flying.pop() {
                network.deliver(message);
            }
        }
        prop_assert!(!network.founded.is_empty(), "nobody is missing");
        let first = &network.founded[0];
        prop_assert!(is_majority(first.voters.len(), servers));
        prop_assert!(network.founded.iter().all(|initial_config| initial_config == first), "{:?}", network.founded);
    }
}
