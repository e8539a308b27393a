//! Chooses the pod template, and prepares the other inputs of [`zke_plan::plan`]. It changes nothing in the cluster.

pub mod existing_claims;
mod input;
pub mod quota;
pub mod template;
pub mod update_slots;
pub mod upgrade;
