//! Faults between `zkd backup` and the store. `ZKE_STORE_SEEDS` sets the number of seeds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, thread};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zke_kit::process::Running;
use zke_kit::stores::Store;

use super::proxy::{Message, Proxy};
use super::{Scene, Variables};
use crate::archive::encrypted::KEY;
use crate::archive::program::{run, turn};

/// The number of requests of a backup with one part.
const REQUESTS: usize = 15;
/// The number of times that zkd sends a request before it gives up.
const TRIES: usize = 6;
/// More than one chunk of age.
const NODE_BYTES: usize = 70_000;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    KillBefore,
    KillAfter,
    Outage,
    ErrorAfter,
    Silence,
    ShortenUpload,
    ChangeUpload,
    BreakDownload,
    ShortenDownload,
    ChangeDownload,
}

use Fault::*;

const FAULTS: [Fault; 10] = [
    KillBefore,
    KillAfter,
    Outage,
    ErrorAfter,
    Silence,
    ShortenUpload,
    ChangeUpload,
    BreakDownload,
    ShortenDownload,
    ChangeDownload,
];

#[derive(Debug, Clone, Copy)]
struct Plan {
    fault: Fault,
    /// The number of the request, for faults that change no bytes.
    request: usize,
    /// Whether other faults hit the archive, or else its manifest.
    in_archive: bool,
    offset: usize,
}

impl Plan {
    /// Damages a body if it is the planned one.
    fn damage(self, message: &mut Message) -> bool {
        let is_planned = if self.in_archive {
            message.body.len() > NODE_BYTES
        } else {
            String::from_utf8_lossy(&message.body).contains("sizeBytes")
        };
        if is_planned {
            let offset = self.offset % message.body.len();
            match self.fault {
                ChangeUpload | ChangeDownload => message.body[offset] ^= 1,
                BreakDownload => message.body.truncate(offset),
                _ => message.shorten(offset),
            }
        }
        is_planned
    }

    /// Runs a backup with this fault. Returns whether it succeeded, and whether the fault occurred.
    fn run(self, scene: &Scene, to: &str, variables: Variables<'_>) -> (bool, bool) {
        let (store, occurred) = (scene.store.address, Arc::new(AtomicBool::new(false)));
        let (hit, mut numbers) = (occurred.clone(), 0..);
        let proxy = Proxy::start(move |mut request| {
            let number = numbers.next().unwrap();
            let is_due = number == self.request;
            let is_first = !hit.load(Ordering::SeqCst);
            let error = Some(Message::answer(503, ""));
            let (is_hit, answer) = match self.fault {
                KillBefore if is_due => (true, None),
                KillAfter | Silence | ErrorAfter if is_due => {
                    request.send(store);
                    (true, error.filter(|_| self.fault == ErrorAfter))
                }
                Outage if (self.request..self.request + TRIES).contains(&number) => (true, error),
                ShortenUpload | ChangeUpload if is_first => {
                    (self.damage(&mut request), Some(request.send(store)))
                }
                BreakDownload | ShortenDownload | ChangeDownload if is_first => {
                    let mut answer = request.send(store);
                    (self.damage(&mut answer), Some(answer))
                }
                _ => (false, Some(request.send(store))),
            };
            hit.fetch_or(is_hit, Ordering::SeqCst);
            answer
        });
        let mut command = scene.backup(to, variables);
        // Without a signature of the body, the store accepts changed bytes.
        command.env("AWS_ENDPOINT_URL", &proxy.url).env("AWS_UNSIGNED_PAYLOAD", "true");
        command.envs((self.fault == Silence).then_some(("AWS_READ_TIMEOUT", "2s")));
        let mut backup = Running(command.spawn().unwrap());
        loop {
            if let Some(status) = backup.try_wait().unwrap() {
                assert!(matches!(status.code(), None | Some(0 | 1)), "{status}");
                return (status.success(), occurred.load(Ordering::SeqCst));
            }
            if matches!(self.fault, KillBefore | KillAfter) && occurred.load(Ordering::SeqCst) {
                backup.kill().unwrap();
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

fn try_seed(scene: &Scene, key: &str, seed: usize) {
    let mut random = StdRng::seed_from_u64(seed as u64);
    let plan = Plan {
        fault: FAULTS[seed % FAULTS.len()],
        request: random.random_range(0..REQUESTS),
        in_archive: seed / FAULTS.len() % 3 != 2,
        offset: random.random_range(0..1 << 20),
    };
    println!("seed {seed}: {plan:?}");
    let mut variables = vec![("ZKD_BACKUP_REUSE", "true")];
    variables.extend(random.random_bool(0.5).then_some(("ZKE_BACKUP_KEY_FILE", key)));
    let prefix = format!("seed-{seed}/");
    let to = scene.store.url(&prefix);
    let listed_and_verified = || {
        scene.list(&to).pop().and_then(|listed| listed.artifact).inspect(|listed| {
            let arguments = ["verify", "--load", &format!("{to}{}", listed.path), "--sha256", &listed.sha256];
            assert_eq!(scene.zkd(&arguments, &variables).succeeded()["zxid"], listed.zxid);
        })
    };

    let (succeeded, occurred) = plan.run(scene, &to, &variables);
    // On a busy machine, an earlier request can reach the short time limit.
    assert!(occurred || plan.fault == Silence, "the fault did not occur");
    let first = listed_and_verified();
    assert!(first.is_some() || !succeeded, "a successful backup is not listed");

    let artifact = run(&mut scene.backup(&to, &variables)).succeeded();
    assert!(first.is_none_or(|first| artifact["sha256"] == first.sha256), "a retry replaced a good backup");
    // The retry of a finished backup makes three requests.
    Plan { request: plan.request % 3, ..plan }.run(scene, &to, &variables);
    let last = listed_and_verified().expect("a retry with a fault deleted a good backup");
    assert_eq!(artifact["sha256"], last.sha256, "a retry with a fault replaced a good backup");
    let left: BTreeSet<_> =
        scene.store.s3_keys().unwrap().into_iter().filter(|key| key.starts_with(&prefix)).collect();
    assert_eq!(left, ["", ".json"].map(|end| format!("{prefix}{}{end}", last.path)).into());
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn no_fault_makes_a_bad_backup_count_as_good() {
    let _turn = turn();
    let seeds = env::var("ZKE_STORE_SEEDS").map_or(FAULTS.len(), |seeds| seeds.parse().unwrap());
    let scene = &Scene::new(Store::s3().unwrap());
    scene.add_nodes(1, NODE_BYTES);
    let key = &scene.file("key.txt", KEY);
    // Seeds mostly wait for retries, so several run at once.
    for group in Vec::from_iter(0..seeds).chunks(FAULTS.len()) {
        thread::scope(|scope| {
            for &seed in group {
                let thread = thread::Builder::new().name(format!("seed {seed}"));
                thread.spawn_scoped(scope, move || try_seed(scene, key, seed)).unwrap();
            }
        });
    }
}

#[test]
#[ignore = "needs SeaweedFS: cargo xtask test --only buckets"]
fn a_repeated_part_keeps_its_place_and_a_refused_one_fails_the_backup() {
    let _turn = turn();
    let scene = Scene::new(Store::s3().unwrap());
    // The archive has four parts.
    scene.add_nodes(20, 900_000);
    let backup = |status| {
        let (store, mut refusal) = (scene.store.address, Some(Message::answer(status, "")));
        let proxy = Proxy::start(move |request| {
            let refusal = refusal.take_if(|_| request.head.contains("partNumber=2"));
            refusal.or_else(|| Some(request.send(store)))
        });
        run(scene.backup(&scene.store.url("zk"), &[]).env("AWS_ENDPOINT_URL", &proxy.url))
    };
    backup(403).failed("AccessDenied", "cannot write");
    assert!(scene.store.s3_keys().unwrap().iter().all(|key| !key.contains(".zks")));
    backup(503).succeeded();
}
