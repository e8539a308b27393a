//! Every reason for which a server does not start on its directories, each with its advice.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use zke_storage::StorageError;

#[derive(Debug, Clone, thiserror::Error)]
pub enum Refusal {
    #[error(
        "{} is data of Apache ZooKeeper. To continue with it in place, set zke.replaceZooKeeper=true on all servers \
         (ZKD_ZKE_REPLACEZOOKEEPER=true in Compose): see docs/tasks/move-in.md. \
         Or run zkd import --from {source_dirs} --data-dir NEW and start zkd with \
         the directory NEW. In an ensemble, do that on one server, with --myid N and a --from for each server. On the \
         other servers, or to begin with an empty tree, move version-2 elsewhere, or do not mount its volume",
        file.display()
    )]
    ZooKeeper { file: PathBuf, source_dirs: String },
    #[error(
        "{} is a snapshot without a log and without the file identity. Keep all files. If an import or a restore did not \
         finish, run it again with a new directory. Otherwise check dataDir and dataLogDir",
        file.display()
    )]
    Unfinished { file: PathBuf },
    #[error(
        "{} is the log of a server, but the file identity is missing in dataDir. Keep all files. Check dataDir and dataLogDir, \
         or copy identity from a backup of this directory. If the other servers have a majority, you can instead \
         move both directories elsewhere, and start with new ones that contain only myid",
        file.display()
    )]
    NoIdentity { file: PathBuf },
    #[error(
        "{} is a log in dataDir, but dataLogDir is another directory. If you have changed dataLogDir, move its files too. \
         If both directories have files log-*, keep only the newer set in dataLogDir, and move the other set elsewhere",
        file.display()
    )]
    SecondLog { file: PathBuf },
    #[error(
        "{} is data of Apache ZooKeeper. To continue with it, set ensemble.dropIn, which sets \
         zke.replaceZooKeeper: see docs/tasks/swap.md. To begin with an empty tree, use new claims, or rename that folder",
        file.display()
    )]
    ZooKeeperInChart { file: PathBuf },
    #[error(
        "{} has the data of a member under the operator: remove ensemble.dropIn, or set ensemble.useOperator back to true. To run without \
         the operator, restore a backup to new claims: see docs/tasks/chart-operations.md",
        dir.display()
    )]
    OfOperator { dir: PathBuf },
    #[error(
        "{} has the data of a server without the operator: set ensemble.dropIn back to true, or ensemble.useOperator back to false. To move to \
         the operator, set ensemble.moveToOperator: see docs/tasks/chart-operations.md",
        dir.display()
    )]
    OfChart { dir: PathBuf },
    #[error(
        "the volume of {} is sealed, because its data has moved to the operator, which may have newer writes. To run \
         the operator's members again, apply the values with ensemble.moveToOperator=move. For other ways, see docs/reference/move-to-operator.md",
        data_dir.display()
    )]
    Sealed { data_dir: PathBuf },
    #[error(
        "this server does not begin empty, because the data of its ensemble has moved to the operator. To serve that \
         data again, apply the values with ensemble.moveToOperator=move. To begin empty nevertheless, remove the \
         ensemble's ConfigMap NAME-moved"
    )]
    Moved,
    #[error("cannot start on ZooKeeper's directory {}: {why}", dir.display())]
    Swap { dir: PathBuf, why: String },
    #[error(
        "cannot start with dataDir={} and dataLogDir={}. If you have changed one of them, move its files too. \
         If files are lost, and a majority of the servers runs without this one, move the data of both \
         directories away and keep only myid",
        data_dir.display(),
        log_dir.display()
    )]
    LostFiles { data_dir: PathBuf, log_dir: PathBuf, source: StorageError },
    #[error(
        "{} does not exist, and datadir.autocreate is false: check the path and its volume, or create the directory",
        dir.display()
    )]
    MissingDirectory { dir: PathBuf },
    #[error(
        "{} has no data, and db.autocreate is false: check the path and its volume. To begin with an empty tree, \
         create the file initialize in it",
        data_dir.display()
    )]
    NotInitialized { data_dir: PathBuf },
    #[error(
        "cannot replace ZooKeeper, because its files are missing in {}: check dataDir and dataLogDir. To begin with an \
         empty tree, remove zke.replaceZooKeeper",
        dir.display()
    )]
    NothingToReplace { dir: PathBuf },
    #[error(
        "the configuration has group.N or weight.N, but zkd has no hierarchical quorums: any majority of the servers \
         acknowledges a write, even if all of them are in one group. To accept that, set zke.acceptPlainMajority=true \
         on all servers"
    )]
    Weights,
    #[error("cannot open the data directory")]
    Storage(#[source] StorageError),
    #[error("cannot look for earlier data in {}: give zkd the right to read it", folder.display())]
    Unreadable { folder: PathBuf, source: Arc<io::Error> },
    #[error("{0}")]
    Unsearchable(Arc<io::Error>),
}

impl Refusal {
    /// Whether the cause may be a lack of permissions.
    pub(super) fn may_be_denial(&self) -> bool {
        matches!(self, Self::Swap { .. } | Self::Storage(_) | Self::Unreadable { .. })
    }
}
