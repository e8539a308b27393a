//! Changes the membership as an operator does: adds members, retires them, and replaces those whose
//! disk is lost or damaged.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use zke_check::event::{Event, Phase};
use zke_consensus::{AsyncRuntime, MemberStatus};
use zke_sim_runtime::SimRuntime;
use zke_tree::{LogIndex, MemberId};

use crate::world::{End, Member, World, machine_of};

/// The maximum number of voters.
const VOTERS_MAX: usize = 5;
/// The number of bytes at the start of a file that usually contain data.
const USED_PREFIX_BYTES: usize = 2 << 10;
/// Maximum number of attempts to replace a member. The other faults end before that.
const ATTEMPTS_MAX: usize = 400;

pub(super) async fn inject_faults(world: World, until_us: u64) {
    let random = StdRng::seed_from_u64(world.seed().wrapping_mul(104_729));
    let mut operator = Operator { world, random };
    while operator.world.chronicle().now_us() < until_us {
        let pause_ms = operator.random.random_range(200..3_000);
        SimRuntime::sleep(Duration::from_millis(pause_ms)).await;
        operator.change_something().await;
    }
}

struct Operator {
    world: World,
    random: StdRng,
}

/// The leader's status, and the control epoch that allows changes.
struct Control {
    admin: Member,
    epoch: u64,
    status: MemberStatus,
}

impl Control {
    fn voters(&self) -> BTreeSet<MemberId> {
        self.status.voter_sets.last().into_iter().flatten().copied().collect()
    }
}

impl Operator {
    async fn change_something(&mut self) {
        let Some(control) = self.take_control().await else { return };
        let voters = control.voters();
        let done = match self.random.random_range(0..5) {
            0 if voters.len() < VOTERS_MAX => self.grow(&control).await,
            1 if voters.len() > 3 => self.shrink(&control).await,
            2 | 3 => self.damage_disk(&control).await,
            _ => self.replace(&control).await,
        };
        if done.is_none() {
            self.world.note("a change of the membership was refused or lost; another will follow");
        }
    }

    async fn take_control(&self) -> Option<Control> {
        let admin = self.world.process(self.world.leader()?)?.clients.member.clone();
        let epoch = admin.take_control().await.ok()?;
        let status = admin.status();
        Some(Control { admin, epoch, status })
    }

    /// Adds a voter on a new machine.
    async fn grow(&mut self, control: &Control) -> Option<()> {
        let machine = self.world.start_blank().await;
        self.fault(&format!("machine {machine} is added"), Phase::Begin);
        let new = self.add_learner_on(control, machine).await?;
        let (id, config) = new;
        let mut voters = control.voters();
        voters.insert(id);
        control.admin.change_voters(control.epoch, config, voters, BTreeSet::new()).await.ok()?;
        Some(())
    }

    /// Retires a voter.
    async fn shrink(&mut self, control: &Control) -> Option<()> {
        let (leaving, machine) = self.some_voter(control)?;
        let mut voters = control.voters();
        voters.remove(&leaving);
        self.fault(&format!("member {machine} is retired"), Phase::Begin);
        let config = control.status.config_index;
        control.admin.change_voters(control.epoch, config, voters, [leaving].into()).await.ok()?;
        let _control = self.world.process_control().await;
        self.world.retire(machine).await;
        Some(())
    }

    /// Replaces the disk of a voter. Its machine continues as another member.
    async fn replace(&mut self, control: &Control) -> Option<()> {
        let (old, machine) = self.some_voter(control)?;
        let name = format!("the disk of member {machine} is lost");
        self.fault(&name, Phase::Begin);
        {
            let _control = self.world.process_control().await;
            self.world.end(machine, End::PowerLoss).await;
            self.world.lose_disk(machine);
            self.world.boot(machine).await;
        }
        self.replace_voter(machine, old, &name).await;
        Some(())
    }

    /// Flips a bit on a voter's disk while its process is stopped. The next process either starts normally, or fails
    /// with an error that names the file. After a failure, the member is replaced.
    async fn damage_disk(&mut self, control: &Control) -> Option<()> {
        let (old, machine) = self.some_voter(control)?;
        let name;
        {
            let world = self.world.clone();
            let _control = world.process_control().await;
            if !world.is_well(machine) {
                return None;
            }
            // Do not cut the power here: without the mark after its last flush, the log cannot distinguish a damaged
            // flush from an incomplete one.
            world.end(machine, if self.random.random_bool(0.5) { End::Kill } else { End::Stop }).await;
            let file = world.files(machine).choose(&mut self.random)?.clone();
            name = format!("a bit of {file} flips at member {machine}");
            self.fault(&name, Phase::Begin);
            self.flip_a_bit(machine, &file);
            if world.starts_or_names(machine, &file).await {
                self.fault(&name, Phase::End);
                return Some(());
            }
            world.lose_disk(machine);
            world.boot(machine).await;
        }
        self.replace_voter(machine, old, &name).await;
        Some(())
    }

    /// Flips a bit near the start of the file in half of the cases, because the end of a segment is
    /// often unused.
    fn flip_a_bit(&mut self, machine: usize, file: &str) {
        let bytes = self.world.file_bytes(machine, file);
        let bytes = if self.random.random_bool(0.5) { bytes.min(USED_PREFIX_BYTES) } else { bytes };
        if bytes > 0 {
            let (byte, bit) = (self.random.random_range(0..bytes), self.random.random_range(0..8));
            self.world.flip(machine, file, byte, bit);
        }
    }

    fn some_voter(&mut self, control: &Control) -> Option<(MemberId, usize)> {
        let candidates: Vec<MemberId> = control.voters().into_iter().collect();
        let voter = *candidates.choose(&mut self.random)?;
        Some((voter, machine_of(&control.status.members.get(&voter)?.name)?))
    }

    /// Replaces the voter on a machine with the machine's blank disk. Waits until this is done,
    /// because the loss of a second disk could destroy the majority.
    async fn replace_voter(&self, machine: usize, old: MemberId, name: &str) {
        for _ in 0..ATTEMPTS_MAX {
            if let Some(control) = self.take_control().await
                && (!control.status.voter_sets.iter().any(|voters| voters.contains(&old))
                    || self.put_in_place(&control, machine, old).await.is_some())
            {
                return self.fault(name, Phase::End);
            }
            SimRuntime::sleep(Duration::from_millis(100)).await;
        }
        panic!("LIVE: the member of machine {machine}, which lost its disk, could not be replaced");
    }

    async fn put_in_place(&self, control: &Control, machine: usize, old: MemberId) -> Option<()> {
        let (new, config) = self.add_learner_on(control, machine).await?;
        let mut voters = control.voters();
        voters.remove(&old);
        voters.insert(new);
        control.admin.change_voters(control.epoch, config, voters, [old].into()).await.ok()?;
        Some(())
    }

    /// Makes the blank disk on a machine a learner.
    async fn add_learner_on(&self, control: &Control, machine: usize) -> Option<(MemberId, LogIndex)> {
        let blank = self.world.process(machine)?.clients.member.clone();
        let id = blank.status().identity.member;
        blank.join(control.status.identity.ensemble?, id).await.ok()?;
        let node = self.world.node(machine);
        let config = control.admin.status().config_index;
        let config = control.admin.add_learner(control.epoch, config, id, node).await.ok()?;
        Some((id, config))
    }

    fn fault(&self, name: &str, phase: Phase) {
        let at_us = self.world.chronicle().now_us();
        self.world.chronicle().saw(Event::Fault { at_us, name: name.to_owned(), phase });
    }
}
