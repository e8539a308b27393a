//! Commits the commands that random clients never cause, or only with some seeds.
//!
//! Each must take effect once although a fault interrupts it, and keep its effect through all later faults.

use std::time::Duration;

use rand::seq::SliceRandom;
use zke_consensus::Options;
use zke_tree::{Command, MemberId, Origin, Owner, Reconfig, Settings, State, WriteOp};
use zke_wire::{Acl, CreateMode, ErrorCode, Id, perms};

use super::driver::{self, DEADLINE, Driver, Via};
use crate::commands::{self, SESSION};
use crate::random::Outcome;
use crate::{ttl, world};

/// The only phase of this scenario.
const RUNNING: &str = "running";
const NODE: &str = "/container";
/// An epoch that the elections of a run do not reach.
const EPOCH: u32 = 5_000;

struct Step {
    via: Via,
    command: Command,
    effect: Box<dyn Fn(&State) -> bool + Send + Sync>,
}

fn step(via: Via, command: Command, effect: impl Fn(&State) -> bool + Send + Sync + 'static) -> Step {
    Step { via, command, effect: Box::new(effect) }
}

pub fn run(seed: u64) -> Outcome {
    let settings = Settings { reconfig_enabled: true, ..Settings::default() };
    let options = Options { settings, ..world::listing(driver::members(seed)) };
    driver::run(seed, options, |driver| Box::pin(story(driver)))
}

async fn story(driver: &mut Driver) {
    let world = driver.world.clone();
    world.wait_all_serving(DEADLINE).await;
    world.propose_and_wait(0, commands::begin()).await;
    world.propose_and_wait(0, ttl::create(("/ttl", Duration::from_secs(86_400)))).await;
    let ended = world.member(0).origin();
    world.crash(0).await;

    driver.set_phases(|_| Some(RUNNING));
    driver.require(RUNNING);
    let mut groups = [protect_a_container(), reconfigure(), administer(ended)];
    groups.shuffle(&mut driver.random);
    for Step { via, command, effect } in groups.iter().flatten() {
        driver.interrupt_next();
        driver.commit(*via, command.clone(), effect).await;
    }
    // The leader replaces this command of a follower by a refusal.
    let follower = (driver.settle().await + 1) % world.machines();
    world.propose_and_wait(follower, Command::RaiseEpoch { to: 2 * EPOCH }).await;
    let age = || driver.read(follower, |state| state.now().age);
    let idle_since = age();
    world.wait_until("the age advances without writes", DEADLINE, || age() > idle_since).await;

    world.crash_all().await;
    world.restart_all().await;
    driver.settle().await;
    for member in world.running() {
        for Step { command, effect, .. } in groups.iter().flatten() {
            assert!(driver.read(member, effect), "MODEL: member {member} has lost the effect of {command:?}");
        }
    }
}

/// Restricts a node to one user, and writes to it with the identity that the session stores.
fn protect_a_container() -> Vec<Step> {
    let user = || vec![Id::new("digest", "user:hash")];
    let (path, flags) = (|| NODE.to_owned(), CreateMode::Container.flags());
    let create = WriteOp::CreateContainer { path: path(), data: None, acl: vec![Acl::open()], flags };
    let acl = user().into_iter().map(|id| Acl { perms: perms::ALL, id }).collect();
    let identify = Command::Identify { session: SESSION, attach_epoch: 0, identities: user() };
    let write = move || {
        let op = WriteOp::SetData { path: path(), data: None, version: -1 };
        Command::Write { session: SESSION, attach_epoch: 0, op }
    };
    vec![
        step(Via::AnyMember, commands::write(create), move |state| {
            state.owner(NODE, &user()) == Ok(Owner::Container)
        }),
        step(Via::AnyMember, commands::write(WriteOp::SetAcl { path: path(), acl, version: -1 }), |state| {
            state.get_data(NODE, &[]) == Err(ErrorCode::NoAuth)
        }),
        step(Via::AnyMember, identify, move |state| *state.writer(&write()) == user()),
        step(Via::AnyMember, write(), move |state| {
            state.exists(NODE, &user()).is_ok_and(|stat| (stat.version, stat.aversion) == (1, 1))
        }),
    ]
}

/// Gives a server a client port. This needs the first configuration, which the leader writes by itself.
fn reconfigure() -> Vec<Step> {
    const LINE: &str = "server.1=member-1:2888:3888:participant;0.0.0.0:2182";
    let change = Reconfig { joining: Some(LINE.to_owned()), leaving: None, new_members: None, config_id: -1 };
    let (identities, op) = (vec![Id::new("super", "")], WriteOp::Reconfig(change));
    vec![step(
        Via::AnyMember,
        Command::Client { session: SESSION, attach_epoch: 0, identities, op },
        |state| state.configuration().is_some_and(|configuration| configuration.lines().contains(LINE)),
    )]
}

/// Returns commands that only a leader may propose. `ended` is a process that has written and then crashed.
fn administer(ended: Origin) -> Vec<Step> {
    const LOST: MemberId = MemberId(u64::MAX);
    let forget = Command::ForgetMarks { member: ended.member, below_incarnation: ended.incarnation + 1 };
    vec![
        step(Via::Leader, Command::TakeControl {}, |state| state.control_epoch() == 1),
        step(Via::Leader, Command::RetireMember { control_epoch: 1, member: LOST }, |state| {
            state.is_retired(LOST)
        }),
        step(Via::Leader, forget, move |state| state.mark(ended) == 0),
        step(Via::Leader, Command::RaiseEpoch { to: EPOCH }, |state| {
            (EPOCH..2 * EPOCH).contains(&state.last_zxid().epoch())
        }),
    ]
}
