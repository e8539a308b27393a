//! The reasons for waiting, with their text for a condition.
//!
//! The doc comment of a variant whose name is a condition's reason is its row in docs/reference/conditions.md.

use std::fmt;
use std::time::Duration;

use crate::{EnsembleId, Fault, Hold};

/// The reason why the plan waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `spec.suspend` is true, so the operator applies no changes.
    Suspended,
    /// `spec.hibernate` is true. No member runs, and all volumes are kept.
    Hibernated,
    /// The ensemble is about to hibernate, and some pods have not ended yet.
    PodsEnding,
    /// Some members do not answer yet, for example because [a pod cannot start](docs/tasks/pod-not-ready.md) or
    /// [a node has failed](docs/reference/failures.md#a-node-fails).
    PodsPending { ordinals: Vec<u32> },
    /// The members have not elected a leader yet. If this lasts, allow TCP port 2888 between them.
    NoLeader,
    /// The leader has an older list of members than the operator, for example because you have restored volumes from
    /// snapshots. The other volumes may hold newer data.
    MembershipOutdated,
    /// New members are still copying the data.
    CatchingUp { ordinals: Vec<u32> },
    /// Some members are not in sync with the leader, so the operator cannot add or remove members.
    NotInSync { ordinals: Vec<u32> },
    /// Kubernetes has not yet processed the operator's change to the PodDisruptionBudget.
    BudgetPending,
    /// The leader and a volume disagree about whether that volume is part of the ensemble. If you have restored the
    /// other volumes from snapshots, keep a copy of this one: it may hold newer writes.
    MembershipUnclear { ordinal: u32 },
    /// A volume has the data of another ensemble. After a recovery, read
    /// [If the old majority returns](docs/tasks/recover.md#if-the-old-majority-returns) before you delete a PVC. During
    /// a restore or an import, read [Restore](docs/tasks/restore-new.md#restore-into-a-new-ensemble).
    IdentityConflict { ordinal: u32, found: EnsembleId, expected: Option<EnsembleId> },
    /// A majority of an ensemble from before a recovery has returned. `ordinals` omits the survivor of a recovery that
    /// is in progress.
    FormerMajority { ordinals: Vec<u32>, found: EnsembleId },
    /// The first member lost its volume before any client was served, so no data is lost.
    SeedLost,
    /// The ensemble has served clients before, but all its volumes are empty.
    DataLost,
    /// The member is replaced after its fault has lasted for `replace_after`. If that is `None`, only a user can start
    /// the replacement.
    Faulty { ordinal: u32, fault: Fault, replace_after: Option<Duration> },
    /// So many members have lost their volumes that the others are no majority. If the volumes cannot return,
    /// [recover](docs/tasks/recover.md) the ensemble or
    /// [restore a backup](docs/reference/restores.md#without-a-majority).
    DisksLost { ordinals: Vec<u32> },
    /// A voter is missing, and members that are needed for a majority
    /// [may have older copies](docs/tasks/replace-disk.md#a-volume-from-a-snapshot) of their volumes.
    VolumesRestored { ordinals: Vec<u32> },
    /// All members run, but they have elected no leader within `spec.progressDeadlineSeconds`.
    NoMajority,
    /// A volume is from a member that was removed earlier, and the volumes with the current data are missing.
    DiskRetired { ordinal: u32 },
    /// The operator has to replace a PVC, but has [no permission](docs/tasks/replace-disk.md#special-cases) to keep its
    /// volume.
    VolumeNotKept { ordinal: u32 },
    /// The StorageClass in `spec.storage` does not exist, so the operator replaces no volume.
    StorageClassMissing,
    /// A recovery or a restore waits for members that do not answer. Bring them back, or
    /// [declare them lost](docs/tasks/recover.md#give-your-consent).
    MembersNotFenced { ordinals: Vec<u32> },
    /// A [recovery](docs/tasks/recover.md) has found no member with data from which to continue.
    NoSurvivor,
    /// The version of `zkd` is [too old](docs/tasks/upgrade.md#from-an-older-release) for this operator, which
    /// therefore repairs no member.
    VersionTooOld { version: String },
    /// The operator does not carry out your ZkRecovery, because a majority still has its data.
    MajorityIntact,
    /// Members must restart, but the [update policy](docs/tasks/restarts.md) does not allow that yet.
    UpdatePending(Hold),
    /// The node has not resized this pod, and the member may not restart now.
    ResizeFailed { ordinal: u32, hold: Hold },
    /// A node has not yet applied the new CPU and memory to a member's pod.
    Resizing { ordinal: u32 },
    /// PVCs that members use are [marked for deletion](docs/tasks/troubleshoot.md#a-claim-is-marked-for-deletion). Do
    /// not restart these pods: Kubernetes may then delete their volumes.
    ClaimsBeingDeleted { ordinals: Vec<u32> },
    /// PVCs have the phase `Lost`. Do not restart their pods, because a new pod could not read the data. See
    /// [A PVC is marked for deletion](docs/tasks/troubleshoot.md#a-claim-is-marked-for-deletion).
    ClaimsLost { ordinals: Vec<u32> },
    /// `spec.bootstrap` names the initial data, but the PVCs already exist and hold other data.
    VolumesInTheWay { ordinals: Vec<u32> },
    /// The volumes do not have the [size or the attributes](docs/tasks/volumes.md#size-and-speed) of the spec yet.
    VolumesChanging { ordinals: Vec<u32> },
    /// The operator checks the data that `spec.bootstrap` names. An import also waits until ZooKeeper has stopped.
    ArchivePending,
    /// The data that `spec.bootstrap` names [cannot be used](docs/tasks/restore-new.md#if-it-does-not-work), or it is
    /// unclear which backup is the [latest](docs/tasks/restore-new.md#if-it-does-not-work).
    ArchiveRefused,
    /// Before an empty start, a Job looks for
    /// [backups of this ensemble](docs/tasks/restore-new.md#without-bootstrap).
    SearchingBackups,
    /// A new ensemble [would start empty](docs/tasks/restore-new.md#without-bootstrap), but it has backups, or their
    /// destination cannot be listed.
    EmptyStartRefused,
    /// The operator copies the data of `spec.bootstrap` or of a [ZkRestore](docs/reference/restores.md) to a member.
    Restoring,
    /// The data of `spec.bootstrap` or of a [ZkRestore](docs/reference/restores.md#if-the-archive-is-lost-after-step-4)
    /// could not be written to the first member's volume. The volume may be too small.
    RestoreFailed,
    /// A restore waits for the pod of its [safety backup](docs/reference/restores.md#the-safety-backup). Clients are
    /// still served.
    SafetyBackupStarting,
    /// A restore makes its [safety backup](docs/reference/restores.md#the-safety-backup). No client is served.
    SafetyBackupPending,
    /// A restore in place writes the archive to the first disk.
    ReplacingData,
    /// A restore in place has recorded the new id, and its Job has failed.
    ReplacingDataFailed,
    /// ZooKeeper [may have newer data](docs/tasks/migrate-kubernetes.md#if-zookeeper-runs-again-during-the-move) than
    /// the ensemble has imported, so no client is accepted.
    SourceChanged,
    /// Jobs check the chart's PVCs for the move to the operator.
    MoveChecking,
    /// All checks for the [move to the operator](docs/reference/move-to-operator.md) have passed. The chart's members
    /// still serve.
    ReadyToMove,
    /// A [check before the move](docs/reference/move-to-operator.md#refusals) to the operator has failed, so no member
    /// is stopped.
    MoveRefused,
    /// Both the chart's PVCs and the operator's may have data, for example after a rollback to an old chart.
    MoveAmbiguous { ordinals: Vec<u32> },
    /// The move to the operator waits for its new volumes. The chart's members still serve.
    MovePreparing,
    /// The move to the operator waits for the chart's members to stop.
    ChartStopping,
    /// The move to the operator cannot read enough of the chart's PVCs, and no client is served. You can still
    /// [give up](docs/reference/move-to-operator.md#give-up).
    MoveInterrupted,
    /// The move to the operator marks the chart's old PVCs as outdated. You can no longer give up.
    Sealing,
    /// The move to the operator could not mark enough of the chart's PVCs as outdated. No client is served.
    SealFailed,
    /// Kubernetes has not yet processed the operator's change to the StatefulSet.
    TemplatePending,
    /// A member is restarting with new settings, and the operator waits until it is ready.
    Renewing { ordinal: u32 },
    /// The first updated member did not become ready, so the operator has
    /// [rolled it back](docs/tasks/revert.md#when-an-update-fails).
    CanaryFailed,
    /// Kubernetes [would refuse](docs/tasks/update.md#checks-before-a-member-stops) a member's new pod, so the old one
    /// is not stopped.
    PodRefused,
    /// The update has paused, because the first updated member has too little memory for the tree.
    UpdateFillsMemory { ordinal: u32 },
    /// The members address each other under another DNS domain than `spec.clusterDomain`.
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
            // Reason `DiskLost`, `DiskCorrupt`, `NodeLost`, `NodeAway`: A member has lost its disk or its node. The
            // message says whether the operator will [replace it](docs/tasks/replace-disk.md) by itself.
            Self::Faulty { fault: Fault::DiskBlank | Fault::ClaimLost, .. } => "DiskLost",
            Self::Faulty { fault: Fault::DiskCorrupt, .. } => "DiskCorrupt",
            // Reason `HistoryConflict`: The members disagree about which writes were committed. Keep the affected
            // member's PVC, which may have the only copy. Start all members, and
            // [save the lost writes](docs/tasks/lost-writes.md).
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
