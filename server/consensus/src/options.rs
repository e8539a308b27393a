//! The settings of consensus, and the openraft configuration that is made from them.
//!
//! Every field of that configuration that changes behaviour is set here, because openraft may change its defaults.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy, StepDownPolicy};
use zke_tree::Settings;
use zke_wire::Server;

use crate::timeouts::Timeouts;

/// The time after a quorum acknowledged a leader in which no other member can be elected, in milliseconds. A leader
/// that was killed cannot be replaced earlier.
pub const LEADER_LEASE_MS: u64 = 200;
/// The time for which a leader keeps leading after its removal, in milliseconds: enough to notify the others that the
/// change is committed.
const REMOVED_LEADER_STAYS_MS: u64 = 150;

/// The settings that a daemon may choose.
#[derive(Clone, Debug)]
pub struct Options {
    /// The smallest session timeout that this ensemble grants. It determines the length of the serving lease.
    pub session_timeout_ms_min: u64,
    /// `syncLimit` × `tickTime`: the longest stall that a member tolerates. See [`Timeouts`].
    pub sync_limit_ms: u64,
    /// The size of the entries that may wait for the next flush of the log. The flush in progress can have as many again.
    pub log_queue_bytes: u64,
    /// The time between two searches for containers and TTL nodes that have to be deleted, in milliseconds.
    pub container_check_interval_ms: u64,
    /// A snapshot is taken after this many applied entries. Without a number, the interval grows with the tree.
    pub snapshot_entries: Option<u64>,
    /// A snapshot is also taken after this many bytes of the log, since an entry may contain one small write or
    /// hundreds of large ones. Only whole segments count. At most half of these bytes are kept after a snapshot.
    /// Without a number, the limit grows with the tree.
    pub snapshot_log_bytes: Option<u64>,
    /// The number of entries that are kept after a snapshot, so that a member that was briefly down needs no snapshot.
    /// For a large tree, only the limit in bytes applies.
    pub keep_entries: u64,
    /// Whether the previous process kept its log for an archiver. The start then counts as a report of that archiver.
    pub has_archiver: bool,
    /// The CPU limit of the process, above 0. Snapshots are written slowly enough to stay below it. Not for simulation.
    pub cpu_limit_cores: Option<f64>,
    /// Whether clients are admitted as soon as there is a leader. Set for an ensemble without an operator; otherwise
    /// the operator decides.
    pub serve_at_once: bool,
    /// Whether a start applies the entries that are known to be committed, for reads without a quorum. Otherwise they are
    /// applied when a leader answers, and the member can vote meanwhile.
    pub replays_at_start: bool,
    /// Whether a new ensemble follows ZooKeeper. No client is admitted before that is in the log.
    pub follows: bool,
    /// The settings that this member writes into entries while it leads.
    pub settings: Settings,
    pub configured: Configured,
    /// Whether this member, while it leads, replaces a member whose server now runs on a blank disk. Applies only to
    /// [`Configured::ByClients`].
    pub replace_blank_disks: bool,
    /// Whether the Helm chart writes the list of servers, which the membership then follows.
    pub is_in_chart: bool,
    /// Whether a new ensemble waits for all participants, without a time limit.
    pub first_start_needs_all: bool,
    /// Whether a blank disk may create an empty ensemble. Otherwise it only joins one.
    pub may_found: bool,
    /// The newest apply level that this member supports. The ensemble uses the newest one that all members support.
    pub newest_apply_level: u32,
    /// The highest level to which this member raises the apply level by itself, while it leads.
    pub apply_level_max: Option<u32>,
    /// The time for which all members must support a level before an ensemble that has served raises it by itself.
    pub apply_level_delay_ms: u64,
}

/// The relation between the configuration in `/zookeeper/config` and the membership: one is changed, and the other
/// follows.
#[derive(Clone, Debug, Default)]
pub enum Configured {
    /// There is no configuration, as in a standalone ZooKeeper.
    #[default]
    Nowhere,
    /// The first configuration consists of the servers in a file. Clients can change it.
    ByClients { first: Vec<Server> },
    /// The configuration follows the membership.
    ByOperator,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            session_timeout_ms_min: 4_000,
            sync_limit_ms: 10_000,
            log_queue_bytes: Options::LOG_QUEUE_BYTES,
            // The same default as in ZooKeeper.
            container_check_interval_ms: 60_000,
            snapshot_entries: None,
            snapshot_log_bytes: None,
            keep_entries: 20_000,
            has_archiver: false,
            cpu_limit_cores: None,
            serve_at_once: false,
            replays_at_start: false,
            follows: false,
            settings: Settings::default(),
            configured: Configured::Nowhere,
            replace_blank_disks: true,
            is_in_chart: false,
            first_start_needs_all: false,
            may_found: true,
            newest_apply_level: zke_tree::newest_apply_level(),
            apply_level_max: None,
            apply_level_delay_ms: 0,
        }
    }
}

impl Options {
    /// The queue fills only if the disk is slower than the network, and a longer one would then only increase the latency.
    pub const LOG_QUEUE_BYTES: u64 = 16 << 20;

    /// Whether clients can add servers that this server's file never lists.
    pub(crate) fn can_grow(&self) -> bool {
        self.settings.reconfig_enabled
            && matches!(self.configured, Configured::ByClients { .. })
            && !self.is_in_chart
    }

    /// Returns the length of the serving lease, in milliseconds. The leader may delay a grant until its next heartbeat,
    /// so a lease that is shorter than its own could end before it is renewed.
    pub(crate) fn lease_ms(&self) -> u64 {
        (self.session_timeout_ms_min / 3).max(LEADER_LEASE_MS)
    }

    /// Returns the timeouts for fast disks.
    pub(crate) fn timeouts(&self) -> Timeouts {
        Timeouts::new(self.lease_ms(), self.sync_limit_ms)
    }

    /// Returns the longest round trip from a leader to its quorum at which writes are accepted. The renewal of a serving
    /// lease needs two round trips. Above twice the leader's lease, the session clock would miss ticks.
    pub(crate) fn near_round_trip(&self) -> Duration {
        Duration::from_millis((self.lease_ms() * 3).div_ceil(10).clamp(LEADER_LEASE_MS, 2 * LEADER_LEASE_MS))
    }

    pub(crate) fn raft_config(&self) -> Result<Config, ConfigError> {
        let config = Config {
            cluster_name: "zkensemble".to_owned(),
            // `elections.rs` decides when elections and heartbeats begin, and `raft/network.rs` when a call has
            // failed. Of these times, openraft uses only the leader's lease.
            enable_tick: false,
            enable_heartbeat: false,
            enable_elect: false,
            quorum_loss_probe_interval: None,
            election_timeout_min: LEADER_LEASE_MS - 1,
            election_timeout_max: LEADER_LEASE_MS,
            // A removed leader also waits this long for its successor.
            heartbeat_interval: REMOVED_LEADER_STAYS_MS,
            heartbeat_min_interval: None,
            // This timeout is not used: a transfer may take any time, and fails only when it makes no progress.
            install_snapshot_timeout: 600_000,
            // The log reader limits replication by bytes. These settings limit the number of entries, each of which is
            // a batch.
            max_payload_entries: 4_096,
            max_append_entries: Some(4_096),
            replication_lag_threshold: self.keep_entries,
            snapshot_policy: self
                .snapshot_entries
                .map_or(SnapshotPolicy::Never, SnapshotPolicy::LogsSinceLast),
            // `log_size.rs` decides when the log is purged.
            max_in_snapshot_log_to_keep: u64::MAX,
            api_channel_size: Some(4_096),
            api_batch_capacity: Some(4_096),
            // Entries are batched while an fdatasync is in progress. Waiting longer would only delay a single write.
            api_batch_linger_ms: Some(0),
            notification_channel_size: Some(65_536),
            state_machine_channel_size: Some(1_024),
            enable_unbounded_state_machine_buffer: Some(false),
            enable_local_lease_read: Some(false),
            enable_relaxed_read: Some(false),
            removed_leader_step_down: StepDownPolicy::After(REMOVED_LEADER_STAYS_MS),
            enable_pre_vote: Some(true),
            reset_backoff_on_transfer_leader: Some(true),
            // A member that starts from an older copy of its disk has lost entries that it acknowledged. It votes in
            // any case, and the next leader would send it these entries. Sending them at once shortens the time in
            // which they can be lost.
            allow_log_reversion: Some(true),
            // A former leader requests votes in its turn, like every other member.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        config.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tiny_session_timeout_leaves_time_to_renew_the_lease() {
        let lease_ms =
            |session_timeout_ms_min| Options { session_timeout_ms_min, ..Options::default() }.lease_ms();
        assert_eq!([1, 30, 600, 6_000].map(lease_ms), [200, 200, 200, 2_000]);
    }
}
