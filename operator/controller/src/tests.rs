//! Tests that concern the whole operator.

mod argo_cd;
mod fields;
mod released;
