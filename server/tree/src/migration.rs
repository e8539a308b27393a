//! Moves data between ensembles: from and to ZooKeeper's files, and into the first state of a new ensemble.

pub(crate) mod builder;
pub(crate) mod new_ensemble;
pub(crate) mod stored;
