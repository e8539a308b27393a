//! The machines, and the processes that start and end on them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use zke_consensus::runtime::clock::RuntimeClock;
use zke_consensus::{
    AsyncRuntime, Configured, Drivers, InitialServer, Key, Memory, Options, Setup, StartError, Swap,
};
use zke_front::admission::account::Accounts;
use zke_front::clients::Clients;
use zke_front::hub::Hub;
use zke_front::options::Options as FrontOptions;
use zke_front::telemetry::stats::Stats;
use zke_net::causes::chain;
use zke_sim_runtime::SimRuntime;
use zke_storage::{Disk, SimDisk};
use zke_tree::{EnsembleId, KEY_LEVEL};

use super::{End, Machine, Member, NOTE_INTERVAL, PATIENCE, Process, World, address};
use crate::entrance;
use crate::network::SimTransport;
use crate::process_time::ProcessTime;
use crate::slow_disk::Flushes;
use crate::witness::Witness;

/// Maximum number of power losses during the starts of one machine. No scenario exceeds it.
const BOOTS_MAX: usize = 4;

impl World {
    /// Starts a new ensemble on blank disks.
    pub async fn start_members(&self, count: usize) {
        for member in 0..count {
            self.add_machine();
            self.boot(member).await;
        }
        self.inner.founders.store(count, Relaxed);
        (0..count).for_each(|member| self.found(member));
    }

    /// Creates machines with blank disks whose files list each other. None of them has a process yet.
    pub fn add_founders(&self, count: usize) {
        for _ in 0..count {
            self.add_machine();
        }
        self.inner.founders.store(count, Relaxed);
    }

    /// Sets the segment size for the logs of all processes that start from now on.
    pub fn set_segment_bytes(&self, segment_bytes: u64) {
        self.inner.segment_bytes.store(segment_bytes, Relaxed);
    }

    /// Makes all processes that start from now on note how much of their log is committed, as the daemon does.
    pub fn note_histories(&self) {
        self.inner.notes_histories.store(true, Relaxed);
    }

    /// Changes the settings of client connections for all processes that start from now on.
    pub fn configure_front(&self, change: impl FnOnce(&mut FrontOptions)) {
        change(&mut self.inner.front_options.lock());
    }

    /// Makes the disk of an initial member join the first ensemble if the disk is blank, as the daemon does at each
    /// start.
    pub fn found(&self, member: usize) {
        let (ensemble, disk) = (self.member(member), self.disk(member));
        let founders = 0..self.inner.founders.load(Relaxed);
        let listed: Vec<InitialServer> =
            founders.map(|member| InitialServer { node: address(member), votes: true }).collect();
        let random = EnsembleId((u128::from(self.inner.seed) | 1 << 127).to_be_bytes());
        SimRuntime::spawn(async move {
            let started = ensemble.first_start(random, &listed, PATIENCE, |_| async { None }).await;
            // A fault can stop Raft before the first start has noticed its own success.
            let has_joined = ensemble.state().read().applied().0.0 > 0;
            assert!(
                started.is_ok() || has_joined || disk.list().is_err(),
                "all disks are blank: {started:?}"
            );
        });
    }

    /// Starts a process on a new blank disk that is not in the ensemble yet. Returns its number.
    pub async fn start_blank(&self) -> usize {
        let member = self.add_machine();
        self.boot(member).await;
        member
    }

    /// Starts a process on a new blank disk, and adds it to the ensemble without a vote. Returns its number.
    pub async fn start_observer(&self) -> usize {
        let (member, leader) =
            (self.start_blank().await, self.member(self.leader().expect("a member leads")));
        let epoch = leader.take_control().await.expect("this member leads");
        let (status, id) = (leader.status(), self.member(member).origin().member);
        let ensemble = status.identity.ensemble.expect("a leader has an ensemble");
        self.member(member).join(ensemble, id).await.expect("the disk is blank");
        leader.add_learner(epoch, status.config_index, id, address(member)).await.expect("the voters run");
        member
    }

    fn add_machine(&self) -> usize {
        let mut machines = self.inner.machines.lock();
        let seed = self.inner.seed ^ (machines.len() as u64 + 1);
        let (disk, flushes) = (SimDisk::new(seed), Flushes::of_disk(seed));
        let newest_apply_level = self.inner.options.newest_apply_level;
        machines.push(Machine {
            disk,
            flushes,
            process: None,
            retired: false,
            newest_apply_level,
            wall_ahead_ms: Arc::default(),
            memory: Arc::default(),
            swap: None,
            claim_uid: None,
        });
        machines.len() - 1
    }

    /// The number of machines that were ever created.
    pub fn machines(&self) -> usize {
        self.inner.machines.lock().len()
    }

    /// Installs another version on a machine. Processes that start there support apply levels up to
    /// this one.
    pub fn install(&self, member: usize, newest_apply_level: u32) {
        self.inner.machines.lock()[member].newest_apply_level = newest_apply_level;
    }

    /// Sets the wall clock of a machine ahead, or corrects it with 0. The monotonic clock does not
    /// change.
    pub fn set_wall_clock(&self, member: usize, ahead_ms: i64) {
        self.inner.machines.lock()[member].wall_ahead_ms.store(ahead_ms, Relaxed);
    }

    /// Sets the memory limit of a machine, and the use that its process measures.
    pub fn set_memory(&self, member: usize, memory: Option<Memory>) {
        *self.inner.machines.lock()[member].memory.lock() = memory;
    }

    /// Gives the disk of a machine a new claim, and tells its uid to the process, as the operator does.
    pub(crate) fn set_claim(&self, member: usize, uid: &str) {
        self.inner.machines.lock()[member].claim_uid = Some(uid.to_owned());
        if let Some(process) = self.process(member) {
            process.clients.member.set_claim(Some(uid.to_owned()));
        }
    }

    pub(crate) fn set_swap(&self, member: usize, swap: Arc<Swap>) {
        self.inner.machines.lock()[member].swap = Some(swap);
    }

    /// Tries once to start a process on a machine that has none. Returns whether it started.
    pub async fn starts(&self, member: usize) -> bool {
        self.try_boot(member).await.is_ok()
    }

    /// Like [`starts`](Self::starts), after a bit of `file` was flipped. A start may succeed if it
    /// does not need that bit. Otherwise the error must name the file.
    pub async fn starts_or_names(&self, member: usize, file: &str) -> bool {
        let Err(error) = self.try_boot(member).await else { return true };
        let said = chain(&error);
        assert!(
            said.contains(&format!("{file} is corrupt at byte"))
                || said.contains(&format!("{file} has format")),
            "START: a bit of {file} flipped at member {member}, which reports {said}"
        );
        self.note(format!("member {member} does not start: {said}"));
        false
    }

    /// Starts a process on a machine that has none. Tries again if the machine loses power during
    /// the start.
    pub async fn boot(&self, member: usize) {
        for _ in 0..BOOTS_MAX {
            self.expect_outages(member);
            match self.try_boot(member).await {
                Ok(()) => return,
                Err(_) if !self.has_power(member) => {
                    self.note(format!("member {member} loses its power while it starts"));
                    self.reboot_disk(member, End::PowerLoss);
                }
                Err(error) => panic!("START: member {member} does not start on its disk: {error:?}"),
            }
        }
        panic!("LIVE: member {member} lost its power at each of {BOOTS_MAX} starts");
    }

    /// Schedules the power losses of this disk that have not happened yet.
    fn expect_outages(&self, member: usize) {
        let disk = self.disk(member);
        let changes = disk.points();
        for outage in self.inner.outages.lock().iter().filter(|outage| outage.machine == member) {
            let hits = changes.iter().filter(|point| **point == outage.point).count() as u64;
            if let Some(hits) = outage.hits.checked_sub(hits) {
                disk.inject_at(outage.point, hits, outage.fault);
            }
        }
    }

    /// Starts a process once. The future is boxed, because each crate that awaits an `async fn` compiles it again, and
    /// this one contains a whole member.
    #[inline(never)]
    fn try_boot(&self, member: usize) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(self.start_process(member))
    }

    async fn start_process(&self, member: usize) -> Result<(), StartError> {
        let (disk, flushes) = (self.disk(member), self.flushes(member));
        let (newest_apply_level, wall_ahead_ms, memory) = {
            let machine = &self.inner.machines.lock()[member];
            (machine.newest_apply_level, machine.wall_ahead_ms.clone(), machine.memory.clone())
        };
        let stats = Arc::new(Stats::default());
        let of_clients = self.inner.front_options.lock().clone();
        let hub = Arc::new(Hub::new(stats.clone(), Arc::new(Accounts::new(of_clients.limits, || 0))));
        let (chronicle, touched) = (self.inner.chronicle.clone(), Mutex::default());
        let witness = Arc::new(Witness {
            member,
            chronicle,
            watch: self.inner.watch.clone(),
            hub: hub.clone(),
            touched,
            has_installed_snapshot: false.into(),
        });
        let (fresh_member_id, options) = (self.fresh_member_id(), &self.inner.options);
        // Without a list of servers, the members stand for those of the operator, which have certificates.
        let has_key =
            matches!(options.configured, Configured::ByClients { .. }) && newest_apply_level >= KEY_LEVEL;
        let setup = Setup {
            log_disk: disk.clone(),
            disk,
            segment_bytes_max: self.inner.segment_bytes.load(Relaxed),
            name: address(member).name,
            joins_by_itself: true,
            fresh_member_id,
            fresh_key: has_key.then(|| Key(std::array::from_fn(|at| fresh_member_id.to_le_bytes()[at % 8]))),
            options: Options {
                newest_apply_level,
                replays_at_start: of_clients.read_only_mode,
                ..options.clone()
            },
            drivers: Drivers::Inline(flushes.pace()),
            transport: Arc::new(SimTransport::new(self.inner.network.clone(), member)),
            clock: Arc::new(RuntimeClock::<SimRuntime>::starting_now(wall_ahead_ms)),
            observer: witness.clone(),
            memory: Arc::new(move || *memory.lock()),
            swap: self.inner.machines.lock()[member].swap.take(),
        };
        let time = ProcessTime::default();
        let raft_time = time.other_thread();
        let ensemble = raft_time.run(Member::start(setup)).await?;
        ensemble.set_claim(self.inner.machines.lock()[member].claim_uid.clone());
        let random = entrance::random(fresh_member_id);
        let clients = Clients::new(ensemble, hub, stats, of_clients, Arc::default(), random);
        let process = Process { clients, witness, failed: Arc::default(), time: time.clone(), raft_time };
        self.inner.network.listen(
            &address(member).address,
            member,
            process.clients.member.clone(),
            process.raft_time.clone(),
        );
        self.inner.machines.lock()[member].process = Some(process.clone());
        let clients = process.clients.clone();
        SimRuntime::spawn(time.run(async move { clients.run().await }));
        if self.inner.notes_histories.load(Relaxed) {
            SimRuntime::spawn(time.run(self.clone().keep_noting(member, process.clone())));
        }
        SimRuntime::spawn(self.clone().await_failure(member, process));
        self.note(format!("member {member} runs"));
        Ok(())
    }

    /// Notes the history of a member until its process ends, and checks that it reports no conflict without a cause.
    async fn keep_noting(self, member: usize, process: Process) {
        let (handle, mut noted) = (&process.clients.member, None);
        while !process.clients.stop.is_cancelled() {
            let status = handle.status();
            if status.history_conflict && !self.inner.watch.has_old_disks.load(Relaxed) {
                return self
                    .chronicle()
                    .find(format!("MODEL: member {member} reports a conflict without an old disk"));
            }
            if noted.replace(status.applied_index) != Some(status.applied_index) {
                // The log reports a disk that has failed.
                let _ = handle.record_history();
            }
            SimRuntime::sleep(NOTE_INTERVAL).await;
        }
    }

    async fn await_failure(self, member: usize, process: Process) {
        let reason = process.clients.member.failed().await;
        process.failed.store(true, Relaxed);
        self.note(format!("member {member} cannot go on: {reason}"));
    }

    /// Ends the process on a machine, if there is one.
    pub async fn end(&self, member: usize, how: End) {
        let Some(process) = self.inner.machines.lock()[member].process.take() else { return };
        self.note(format!("member {member} ends: {how:?}"));
        process.time.resume();
        process.raft_time.unblock();
        if how != End::Stop {
            self.reboot_disk(member, how);
            self.inner.network.unplug(member);
        }
        process.clients.stop.cancel();
        process.clients.hub.serve(false);
        process.clients.member.shutdown().await;
        if how == End::Stop {
            if self.inner.notes_histories.load(Relaxed) {
                let _ = process.clients.member.record_history();
            }
            self.inner.network.unplug(member);
            self.reboot_disk(member, End::Kill);
        }
    }

    fn fresh_member_id(&self) -> u64 {
        let mut minted = self.inner.minted.lock();
        *minted += 1;
        self.inner.seed.wrapping_mul(31) + *minted
    }

    /// Shuts down one process and starts it again on its disk.
    pub async fn restart(&self, member: usize) {
        self.end(member, End::Stop).await;
        self.boot(member).await;
    }

    /// Simulates a power loss on one machine at any moment, and starts its process again.
    pub async fn crash(&self, member: usize) {
        self.end(member, End::PowerLoss).await;
        self.boot(member).await;
    }

    /// Simulates a power loss on all machines at once. Disks keep the synced data, and a part of
    /// the rest that the seed determines.
    pub async fn crash_all(&self) {
        for member in 0..self.machines() {
            self.reboot_disk(member, End::PowerLoss);
        }
        for member in 0..self.machines() {
            self.end(member, End::PowerLoss).await;
        }
    }

    pub async fn restart_all(&self) {
        for member in (0..self.machines()).filter(|member| !self.is_retired(*member)) {
            self.boot(member).await;
        }
    }

    pub(super) async fn stop_all(&self) {
        self.inner.network.forget();
        self.inner.watch.on_applied.lock().take();
        for member in 0..self.machines() {
            self.end(member, End::Stop).await;
        }
    }

    /// Marks the member on a machine as permanently removed.
    pub async fn retire(&self, member: usize) {
        self.inner.machines.lock()[member].retired = true;
        self.end(member, End::Stop).await;
    }

    pub fn is_retired(&self, member: usize) -> bool {
        self.inner.machines.lock()[member].retired
    }

    /// The exclusive right to end and start processes, until the guard is dropped.
    pub async fn process_control(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.inner.process_control.lock().await
    }
}
