//! Compact collections. They depend on nothing else in this crate.

pub(crate) mod allocation;
pub(crate) mod arena;
pub(crate) mod capture;
pub(crate) mod interned;
pub(crate) mod path_map;
pub(crate) mod shrink;
pub(crate) mod slot_table;
