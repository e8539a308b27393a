//! The files of Apache ZooKeeper 3.4 to 3.9: snapshots, transaction logs, and the state that they contain.
//!
//! The log is replayed over a snapshot by ZooKeeper's own rules, with one difference. If a file is damaged, ZooKeeper
//! continues without its transactions. This crate reports which file is damaged, where, and what is missing.
//!
//! Only [`Place`] changes a directory of ZooKeeper. This crate does not trust lengths and counts in its files.

mod compression;
mod damage;
mod data_tree;
mod directory;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod in_place;
mod log;
mod snapshot;
mod stream;
mod volume;
mod writing;

pub use damage::Damage;
pub use data_tree::{DataTree, Node, Stat};
pub use directory::{
    Directory, DirectoryError, FileDamage, Loss, Position, Progress, Restored, restore_snapshot_file,
};
pub use in_place::{FENCE, FOLDER, Place, find_file};
pub use snapshot::{Part, Snapshot, TreeDigest};
pub use volume::{read_myid, search};
pub use writing::write_directory;
pub use zke_wire::session_password;
