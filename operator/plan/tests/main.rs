//! The tests of the planner.

mod decisions;
mod simulation;
