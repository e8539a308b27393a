//! The reasons for waiting, with their text for a condition.

use std::fmt;
use std::time::Duration;

use crate::{EnsembleId, Fault, Hold};

/// The reason why the plan waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `spec.suspend` is set.
    Suspended,
    /// `spec.hibernate` is set, and no pod is left.
    Hibernated,
    /// `spec.hibernate` is set, and some pods have not ended yet.
    PodsEnding,
    /// The admin API of these members does not answer yet.
    PodsPending { ordinals: Vec<u32> },
    /// No leader has answered.
    NoLeader,
    /// The leader's membership is older than the end of the last operation.
    MembershipOutdated,
    /// New members have not caught up yet.
    CatchingUp { ordinals: Vec<u32> },
    /// These members are not in sync, and the membership can change only when they are.
    NotInSync { ordinals: Vec<u32> },
    /// The PodDisruptionBudget's controller has not yet observed the new value.
    BudgetPending,
    /// The disk and the leader's membership disagree about whether the disk is a member.
    MembershipUnclear { ordinal: u32 },
    /// A disk or claim belongs to another ensemble.
    IdentityConflict { ordinal: u32, found: EnsembleId, expected: Option<EnsembleId> },
    /// A majority of an ensemble from before a recovery has returned. `ordinals` omits the survivor of a recovery that
    /// is in progress.
    FormerMajority { ordinals: Vec<u32>, found: EnsembleId },
    /// The first voter's disk was lost before any client was served.
    SeedLost,
    /// According to the claims the ensemble has served clients, but every disk is blank.
    DataLost,
    /// The member is replaced after its fault has lasted for `replace_after`. If that is `None`, only a user can start
    /// the replacement.
    Faulty { ordinal: u32, fault: Fault, replace_after: Option<Duration> },
    /// These members have lost their disks, and the others are not a majority.
    DisksLost { ordinals: Vec<u32> },
    /// These members are needed for a majority, but are restored copies, and a voter does not answer.
    VolumesRestored { ordinals: Vec<u32> },
    /// All members are up, but have elected no leader for too long.
    NoMajority,
    /// The disk was removed from the ensemble earlier, and there is no leader that could let it join again.
    DiskRetired { ordinal: u32 },
    /// A claim has to be replaced and its volume kept, but the operator may not change volumes.
    VolumeNotKept { ordinal: u32 },
    /// No claim is replaced, because the storage class does not exist and a new claim would get no volume.
    StorageClassMissing,
    /// A recovery waits for these members: they do not answer, and are not known to be lost.
    MembersNotFenced { ordinals: Vec<u32> },
    /// A recovery has found no surviving disk.
    NoSurvivor,
    /// A member runs this version, or the spec asks for it, and the operator does not support it.
    VersionTooOld { version: String },
    /// A recovery is not needed, because a majority has its data.
    MajorityIntact,
    /// Healthy members have an outdated template, and may not restart now.
    UpdatePending(Hold),
    /// The node has not resized this pod, and the member may not restart now.
    ResizeFailed { ordinal: u32, hold: Hold },
    /// The node has not applied the new CPU and memory of this pod yet.
    Resizing { ordinal: u32 },
    /// The claims of these members are being deleted, and the volumes remain only as long as the pods do.
    ClaimsBeingDeleted { ordinals: Vec<u32> },
    /// The claims of these members have the phase `Lost`, and their data remains only as long as the pods do.
    ClaimsLost { ordinals: Vec<u32> },
    /// The spec names initial data, but kept claims hold other data.
    VolumesInTheWay { ordinals: Vec<u32> },
    /// These volumes do not have the size or the attributes of the spec yet.
    VolumesChanging { ordinals: Vec<u32> },
    /// The archive to be restored, or the ZooKeeper files to be imported, are being checked.
    ArchivePending,
    /// The archive or the ZooKeeper files cannot be used.
    ArchiveRefused,
    /// A Job looks for backups of an ensemble that would start empty.
    SearchingBackups,
    /// An ensemble without initial data has backups, or their destination cannot be listed.
    EmptyStartRefused,
    /// The data is being written to the first member's disk.
    Restoring,
    /// The data is good, but could not be written to the disk.
    RestoreFailed,
    /// A restore in place waits for the pod of its safety backup, while clients are served.
    SafetyBackupStarting,
    /// A restore in place waits for its safety backup.
    SafetyBackupPending,
    /// A restore in place writes the archive to the first disk.
    ReplacingData,
    /// A restore in place has recorded the new id, and its Job has failed.
    ReplacingDataFailed,
    /// After the import, ZooKeeper's files have changed, are in use, or cannot be read.
    SourceChanged,
    /// Jobs read the claims of the chart.
    MoveChecking,
    /// All checks for a move from the chart have passed, and the spec asks only for the checks.
    ReadyToMove,
    /// A check for a move from the chart has failed, so its members are not stopped.
    MoveRefused,
    /// The new claims of these members have data, and so may the claims of the chart.
    MoveAmbiguous { ordinals: Vec<u32> },
    /// The volumes for a move are not ready, so the members of the chart still run.
    MovePreparing,
    /// The members of the chart have not ended yet.
    ChartStopping,
    /// A move cannot continue after the members of the chart have stopped.
    MoveInterrupted,
    /// The claims of the chart are being sealed.
    Sealing,
    /// Too few claims of the chart could be sealed.
    SealFailed,
    /// The StatefulSet does not have the present pod template yet, or its controller has not observed it.
    TemplatePending,
    /// The pod was replaced, and its member is not back yet.
    Renewing { ordinal: u32 },
    /// The template of the spec failed on the first member, and the last good one was restored.
    CanaryFailed,
    /// Kubernetes would refuse the next pod of a member.
    PodRefused,
    /// The tree is too large for the memory of this updated member, while members that are not updated have room.
    UpdateFillsMemory { ordinal: u32 },
    /// The addresses of these voters do not match `spec.clusterDomain`, and are not changed.
    ClusterDomainDiffers { ordinals: Vec<u32> },
}

impl Reason {
    /// Creates the reason for a member whose disk is not replaced automatically.
    pub const fn unusable(ordinal: u32, fault: Fault) -> Self {
        Self::Faulty { ordinal, fault, replace_after: None }
    }

    /// The CamelCase reason for conditions, events and metrics.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Suspended => "Suspended",
            Self::Hibernated => "Hibernated",
            Self::PodsEnding => "PodsEnding",
            Self::PodsPending { .. } => "PodsPending",
            Self::NoLeader => "NoLeader",
            Self::MembershipOutdated => "MembershipOutdated",
            Self::CatchingUp { .. } => "CatchingUp",
            Self::NotInSync { .. } => "NotInSync",
            Self::BudgetPending => "BudgetPending",
            Self::MembershipUnclear { .. } => "MembershipUnclear",
            Self::IdentityConflict { .. } | Self::FormerMajority { .. } => "IdentityConflict",
            Self::SeedLost => "SeedLost",
            Self::DataLost => "DataLost",
            Self::Faulty { fault: Fault::DiskBlank | Fault::ClaimLost, .. } => "DiskLost",
            Self::Faulty { fault: Fault::DiskCorrupt, .. } => "DiskCorrupt",
            Self::Faulty { fault: Fault::HistoryConflict, .. } => "HistoryConflict",
            Self::Faulty { fault: Fault::NodeGone, .. } => "NodeLost",
            Self::Faulty { fault: Fault::NodeAway | Fault::Maintenance | Fault::Outage, .. } => "NodeAway",
            Self::DisksLost { .. } => "DisksLost",
            Self::VolumesRestored { .. } => "VolumesRestored",
            Self::NoMajority => "NoMajority",
            Self::DiskRetired { .. } => "DiskRetired",
            Self::VolumeNotKept { .. } => "VolumeNotKept",
            Self::StorageClassMissing => "StorageClassMissing",
            Self::MembersNotFenced { .. } => "MembersNotFenced",
            Self::NoSurvivor => "NoSurvivor",
            Self::VersionTooOld { .. } => "VersionTooOld",
            Self::MajorityIntact => "MajorityIntact",
            Self::UpdatePending(_) | Self::ResizeFailed { .. } => "UpdatePending",
            Self::Resizing { .. } => "Resizing",
            Self::ClaimsBeingDeleted { .. } => "ClaimsBeingDeleted",
            Self::ClaimsLost { .. } => "ClaimsLost",
            Self::VolumesInTheWay { .. } => "VolumesInTheWay",
            Self::VolumesChanging { .. } => "VolumesChanging",
            Self::ArchivePending => "ArchivePending",
            Self::ArchiveRefused => "ArchiveRefused",
            Self::SearchingBackups => "SearchingBackups",
            Self::EmptyStartRefused => "EmptyStartRefused",
            Self::SafetyBackupStarting => "SafetyBackupStarting",
            Self::SafetyBackupPending => "SafetyBackupPending",
            Self::Restoring | Self::ReplacingData => "Restoring",
            Self::RestoreFailed | Self::ReplacingDataFailed => "RestoreFailed",
            Self::SourceChanged => "SourceChanged",
            Self::MoveChecking => "MoveChecking",
            Self::ReadyToMove => "ReadyToMove",
            Self::MoveRefused => "MoveRefused",
            Self::MoveAmbiguous { .. } => "MoveAmbiguous",
            Self::MovePreparing => "MovePreparing",
            Self::ChartStopping => "ChartStopping",
            Self::MoveInterrupted => "MoveInterrupted",
            Self::Sealing => "Sealing",
            Self::SealFailed => "SealFailed",
            Self::TemplatePending => "TemplatePending",
            Self::Renewing { .. } => "Renewing",
            Self::CanaryFailed => "CanaryFailed",
            Self::PodRefused => "PodRefused",
            Self::UpdateFillsMemory { .. } => "UpdateFillsMemory",
            Self::ClusterDomainDiffers { .. } => "ClusterDomainDiffers",
        }
    }

    /// Whether waiting alone cannot help, so that a person has to act.
    pub const fn needs_help(&self) -> bool {
        matches!(
            self,
            Self::IdentityConflict { .. }
                | Self::FormerMajority { .. }
                | Self::SeedLost
                | Self::DataLost
                | Self::Faulty {
                    fault: Fault::DiskBlank
                        | Fault::DiskCorrupt
                        | Fault::HistoryConflict
                        | Fault::ClaimLost
                        | Fault::NodeGone,
                    replace_after: None,
                    ..
                }
                | Self::DisksLost { .. }
                | Self::NoMajority
                | Self::MembershipOutdated
                | Self::DiskRetired { .. }
                | Self::VolumeNotKept { .. }
                | Self::StorageClassMissing
                | Self::ClaimsBeingDeleted { .. }
                | Self::ClaimsLost { .. }
                | Self::VolumesInTheWay { .. }
                | Self::NoSurvivor
                | Self::VersionTooOld { .. }
                | Self::ArchiveRefused
                | Self::EmptyStartRefused
                | Self::RestoreFailed
                | Self::ReplacingDataFailed
                | Self::SourceChanged
                | Self::MoveRefused
                | Self::MoveAmbiguous { .. }
                | Self::MoveInterrupted
                | Self::SealFailed
                | Self::CanaryFailed
                | Self::PodRefused
                | Self::UpdateFillsMemory { .. }
                | Self::ClusterDomainDiffers { .. }
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Suspended => formatter
                .write_str("spec.suspend is set: the operator changes nothing until you set it to false"),
            Self::Hibernated => formatter.write_str(
                "no member runs, and all volumes are kept: set spec.hibernate to false to start the members \
                 again",
            ),
            Self::PodsEnding => formatter.write_str("waiting for the pods to end"),
            Self::PodsPending { ordinals } => write!(formatter, "waiting for {} to start", Pods(ordinals)),
            Self::NoLeader => formatter.write_str("waiting for the members to elect a leader"),
            Self::MembershipOutdated => formatter.write_str(
                "the leader has an older list of members than status.configIndex records, so no member is \
                 updated, replaced or added. If some volumes were restored from snapshots, the other volumes \
                 may hold newer data: keep a copy if you need it. To continue with the leader's data, run \
                 `kubectl patch zke NAME --subresource=status --type=merge -p \
                 '{\"status\":{\"configIndex\":null}}'`",
            ),
            Self::CatchingUp { ordinals } => write!(formatter, "waiting for {} to catch up", Pods(ordinals)),
            Self::NotInSync { ordinals } => {
                write!(
                    formatter,
                    "the operator can add or remove members only when {} is up and in sync",
                    Pods(ordinals)
                )
            }
            Self::BudgetPending => formatter.write_str(
                "waiting for Kubernetes to process the operator's change of the PodDisruptionBudget",
            ),
            Self::MembershipUnclear { ordinal } => {
                write!(
                    formatter,
                    "the leader and the volume of member {ordinal} disagree on whether this member belongs \
                     to the ensemble. The operator is waiting until they agree. If the other volumes were \
                     restored from snapshots, they will never agree, and this volume may hold newer writes. \
                     To give up these writes and replace the member, annotate its PVC with \
                     zkensemble.dev/replace=true"
                )
            }
            Self::IdentityConflict { ordinal, found, expected } => {
                write!(formatter, "the volume of member {ordinal} has the data of ensemble {found}")?;
                match expected {
                    Some(expected) => write!(formatter, ", and this is ensemble {expected}")?,
                    None => formatter.write_str(", and other volumes have the data of another ensemble")?,
                }
                formatter.write_str(
                    ". Give the member its own volume back, delete the claims that do not belong here, or \
                     give the ZkEnsemble another name. If the member's pod is ready, it serves that data and \
                     accepts writes: stop the clients first",
                )
            }
            Self::FormerMajority { ordinals, found } => write!(
                formatter,
                "the volumes of {} have the data of ensemble {found} from before a recovery. These old \
                 members are a majority again, and may have writes that the recovered ensemble lacks. The \
                 operator changes nothing until you choose which data to keep: see \"If the old majority \
                 returns\" in docs/tasks/recover.md",
                Pods(ordinals)
            ),
            Self::SeedLost => formatter.write_str(
                "the first member's volume was lost before any client was served, so no write of a client is \
                 lost. Delete the PVCs and pods of this ZkEnsemble to start again",
            ),
            Self::DataLost => formatter.write_str(
                "the PVCs belong to an ensemble that has served clients, but every volume is empty. Bring \
                 back the volumes with their data. If that is impossible, create the ZkEnsemble again from a \
                 backup with new PVCs, or delete the PVCs to start empty",
            ),
            Self::Faulty { ordinal, fault: fault @ Fault::HistoryConflict, .. } => write!(
                formatter,
                "member {ordinal} {fault}: acknowledged writes may be lost, and this member's volume may \
                 have the only copy of them. Do not delete its PVC. Save these writes with a ZkBackup, as \
                 docs/tasks/lost-writes.md describes"
            ),
            Self::Faulty { ordinal, fault, replace_after: Some(replace_after) } => write!(
                formatter,
                "member {ordinal} {fault}: the operator replaces the member by itself when this fault has \
                 lasted for {} s",
                replace_after.as_secs()
            ),
            Self::Faulty { ordinal, fault, replace_after: None } => write!(
                formatter,
                "member {ordinal} {fault}: the operator replaces the member only if you annotate its claim"
            ),
            Self::DisksLost { ordinals } => write!(
                formatter,
                "the volumes of {} are empty, corrupt or lost, so no majority of the members has its data. \
                 Bring back these volumes if you can. Otherwise create a ZkRecovery to continue with the \
                 data of a remaining member, or a ZkRestore to continue from a backup. Both can lose recent \
                 writes",
                Pods(ordinals)
            ),
            Self::VolumesRestored { ordinals } => write!(
                formatter,
                "the volumes of {} may be older copies, because their PVCs have changed. Such a member votes \
                 only after it has caught up, or while all voters answer. Start the missing members. If they \
                 cannot return, create a ZkRecovery (see docs/tasks/recover.md), which can lose recent writes",
                Pods(ordinals)
            ),
            Self::NoMajority => formatter.write_str(
                "all members are up but elect no leader. First check that they reach each other on TCP port \
                 2888, which a NetworkPolicy can block. If they do, volumes of other members were lost: \
                 bring those volumes back, or create a ZkRecovery (see docs/tasks/recover.md)",
            ),
            Self::DiskRetired { ordinal } => write!(
                formatter,
                "the volume of member {ordinal} was retired when the ensemble was scaled down, so its data \
                 is outdated. The volumes of the present members are missing: bring them back, or delete the \
                 PVCs to start empty"
            ),
            Self::VolumeNotKept { ordinal } => write!(
                formatter,
                "the operator must replace the PVC of member {ordinal}, but has no permission to keep the \
                 old volume. If you need that volume, set the reclaim policy of its PersistentVolume to \
                 Retain yourself. Then, in either case, set spec.storage.retention.whenScaled to Delete, so \
                 that the operator continues"
            ),
            Self::StorageClassMissing => formatter.write_str(
                "the storage class in spec.storage.storageClassName does not exist, so no volume is \
                 replaced: correct the name, or create the class",
            ),
            Self::MembersNotFenced { ordinals } => write!(
                formatter,
                "the recovery waits for an answer from {}, because a member that does not answer may still \
                 run. If a node is lost, switch it off. Then delete the Node, or taint it as out of service. \
                 If a volume is lost, annotate its PVC with zkensemble.dev/replace=true",
                Pods(ordinals)
            ),
            Self::NoSurvivor => formatter.write_str(
                "no member has data from which to recover: if the ZkRecovery has spec.survivor, delete it \
                 and create one without that field. Otherwise, create a ZkRestore to continue from a backup",
            ),
            Self::VersionTooOld { version } => write!(
                formatter,
                "zkd {version} is too old for this operator, so it starts, restarts and repairs no member"
            ),
            Self::MajorityIntact => formatter.write_str(
                "the operator starts no recovery, because a majority of the members still has its data. \
                 Check that the members reach each other on TCP port 2888",
            ),
            Self::UpdatePending(Hold::Manual) => formatter.write_str(
                "the members must restart to apply a change, but spec.updatePolicy.type is Manual. To begin, \
                 set the annotation zkensemble.dev/restartedAt of the ZkEnsemble to a new value",
            ),
            Self::UpdatePending(Hold::OutsideWindow) => formatter.write_str(
                "the operator restarts the members in the next maintenance window \
                 (spec.updatePolicy.maintenanceWindows). To begin now, set the annotation \
                 zkensemble.dev/restartedAt of the ZkEnsemble to a new value",
            ),
            Self::UpdatePending(Hold::OtherUpdates) => formatter.write_str(
                "the operator restarts the members after it has updated other ensembles, because \
                 maxConcurrentUpdates in the operator's chart limits parallel updates. You need not do \
                 anything",
            ),
            Self::ResizeFailed { ordinal, hold } => write!(
                formatter,
                "the resize of member {ordinal} has failed: see the conditions of its pod. Unless you revert \
                 spec.resources, {}",
                Self::UpdatePending(*hold)
            ),
            Self::Resizing { ordinal } => write!(
                formatter,
                "waiting for the node to apply the new CPU and memory to the pod of member {ordinal}. If the \
                 node has no room for them, the operator evicts the pod"
            ),
            Self::ClaimsBeingDeleted { ordinals } => write!(
                formatter,
                "the claims of {} are marked for deletion, and each volume is deleted as soon as its pod \
                 ends, unless status.keptVolumes lists it. Do not delete or restart these pods. First back \
                 up the ensemble. Then make sure that spec.hibernate is false, and annotate these PVCs with \
                 zkensemble.dev/replace=true, so that the operator replaces the members",
                Pods(ordinals)
            ),
            Self::ClaimsLost { ordinals } => write!(
                formatter,
                "the claims of {} have lost their volumes (the PVCs have the phase Lost), so a new pod could \
                 not read the data. Do not delete or restart these pods. First back up the ensemble. Then \
                 make sure that spec.hibernate is false, and annotate these PVCs with \
                 zkensemble.dev/replace=true, so that the operator replaces the members",
                Pods(ordinals)
            ),
            Self::VolumesInTheWay { ordinals } => write!(
                formatter,
                "spec.bootstrap names initial data, but the claims of {} were kept and hold other data, so \
                 nothing was started: delete these claims to begin with the data of spec.bootstrap, or \
                 remove spec.bootstrap to keep the data of the claims",
                Pods(ordinals)
            ),
            Self::VolumesChanging { ordinals } => write!(
                formatter,
                "waiting for the storage driver to give the volumes of {} the size and attributes of \
                 spec.storage. If this takes long, read the events of the PVCs. If the spec names a \
                 VolumeAttributesClass, check that it exists",
                Pods(ordinals)
            ),
            Self::ArchivePending => formatter
                .write_str("the operator checks the data of spec.bootstrap before it starts the ensemble"),
            Self::ArchiveRefused => formatter
                .write_str("the data of spec.bootstrap cannot be used, so the ensemble has not begun"),
            Self::SearchingBackups => formatter
                .write_str("the operator looks for backups of this ensemble before it starts it empty"),
            Self::EmptyStartRefused => {
                formatter.write_str("the ensemble has not begun, because it would start empty")
            }
            Self::Restoring => formatter.write_str(
                "waiting for the data of spec.bootstrap to be copied to the first member's volume",
            ),
            Self::RestoreFailed => formatter.write_str(
                "the data of spec.bootstrap is valid, but copying it to the first member has failed",
            ),
            Self::SafetyBackupStarting => formatter.write_str(
                "a restore waits for the pod of the safety backup, which saves the present data first. Until \
                 that pod has started, clients are served",
            ),
            Self::SafetyBackupPending => formatter.write_str(
                "a restore has paused the ensemble to back up the present data first. No client is served \
                 meanwhile. To cancel the restore and serve clients again, delete the ZkRestore",
            ),
            Self::ReplacingData => formatter
                .write_str("waiting for the Job of the restore to copy the backup to a member's volume"),
            Self::ReplacingDataFailed => formatter.write_str(
                "the restore could not copy the backup to a member. No client is served, because the old \
                 data is set aside already. The operator tries again. To restore another backup instead, \
                 such as the safety backup of the old data, create a ZkRestore with spec.confirmEnsembleID \
                 set to the present status.ensembleID",
            ),
            Self::SourceChanged => formatter.write_str(
                "the ensemble accepts no clients, because the old ZooKeeper may have newer data than the \
                 operator has imported. To import again, delete this ZkEnsemble and its own PVCs (not those \
                 of ZooKeeper), and create the ZkEnsemble again",
            ),
            Self::MoveChecking => formatter.write_str(
                "waiting for the Jobs that check the PVCs of the Helm chart's members for the move to the \
                 operator",
            ),
            Self::ReadyToMove => formatter.write_str(
                "all checks for the move to the operator have passed, and the members of the Helm chart \
                 still run. To begin the move, set the Helm value ensemble.moveToOperator to `move`",
            ),
            Self::MoveRefused => formatter.write_str(
                "a check for the move from the Helm chart to the operator has failed, so the operator stops \
                 no member. Remove the cause: the operator repeats the checks by itself",
            ),
            Self::MoveAmbiguous { ordinals } => write!(
                formatter,
                "the PVCs of the Helm chart may have data, and the operator's PVCs of {} have other data, so \
                 the operator changes nothing. If the chart's members have begun empty after a rollback, \
                 delete their StatefulSet and their PVCs. If the chart's members serve the data that your \
                 applications need, delete the operator's PVCs",
                Pods(ordinals)
            ),
            Self::MovePreparing => formatter.write_str(
                "waiting until the volumes for the move are ready. The members of the Helm chart still run",
            ),
            Self::ChartStopping => formatter.write_str(
                "waiting for the members of the Helm chart to stop, so that the operator can copy their data",
            ),
            Self::MoveInterrupted => formatter.write_str(
                "the move from the Helm chart to the operator cannot continue, because the chart's PVCs \
                 cannot be read. They are unchanged, and the new members have served no client. Remove the \
                 cause, or see \"Give up\" in docs/reference/move-to-operator.md",
            ),
            Self::Sealing => formatter.write_str(
                "waiting for the Jobs that seal the old PVCs of the Helm chart, so that no server can start \
                 on their outdated data",
            ),
            Self::SealFailed => formatter.write_str(
                "the ensemble accepts no clients yet, because the operator could not seal enough old PVCs of \
                 the Helm chart. A seal keeps servers from starting on the outdated data. Remove the cause: \
                 the operator tries again by itself",
            ),
            Self::TemplatePending => {
                formatter.write_str("waiting for Kubernetes to process the new pod template")
            }
            Self::Renewing { ordinal } => {
                write!(formatter, "waiting for member {ordinal} to be back, in sync and ready")
            }
            Self::CanaryFailed => formatter.write_str(
                "the first updated member did not become ready, so the others were not restarted and the \
                 last good template was put back: change the spec, or change the annotation \
                 zkensemble.dev/restartedAt to try the same spec again",
            ),
            Self::PodRefused => formatter.write_str(
                "the operator stops no member for this change, because Kubernetes would refuse the member's \
                 new pod. Correct the spec, or the quota or policy that refuses the pod",
            ),
            Self::UpdateFillsMemory { ordinal } => write!(
                formatter,
                "the operator has paused the update, because the data tree is too large for the memory of \
                 the updated member {ordinal}. If a second member were full too, clients might be unable to \
                 create znodes. To continue, raise spec.resources.limits.memory or memoryLimitInKb, delete \
                 znodes, or revert the change",
            ),
            Self::ClusterDomainDiffers { ordinals } => write!(
                formatter,
                "spec.clusterDomain differs from the DNS domain that works for {}, so clients, backups and \
                 new members may get addresses that do not exist. If the field is wrong, correct it. If you \
                 want the new domain and it works too, replace these members one at a time: annotate each \
                 PVC with zkensemble.dev/replace=true",
                Pods(ordinals)
            ),
        }
    }
}

struct Pods<'a>(&'a [u32]);

impl fmt::Display for Pods<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if self.0.len() == 1 { "member " } else { "members " })?;
        for (position, ordinal) in self.0.iter().enumerate() {
            write!(formatter, "{}{ordinal}", if position == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}
