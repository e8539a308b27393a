//! The tests of the load generator.

mod minimal;
mod zke_load;
