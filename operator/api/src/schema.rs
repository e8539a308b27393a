//! The field types that several kinds share, and the files that are generated from all schemas.

pub(crate) mod crd;
pub(crate) mod duration;
pub(crate) mod label;
pub(crate) mod name;
pub(crate) mod quantity;
pub(crate) mod reference;
