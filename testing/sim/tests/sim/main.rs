//! The tests of the simulation. They are one program, because each program compiles its own copy of a whole member.

mod access;
mod agreement;
mod archive;
mod clocks;
mod connections;
mod distance;
mod elections;
mod emptied;
mod first_start;
mod flipped_bits;
mod flushes;
mod full;
mod full_log;
mod levels;
mod liveness;
mod log_room;
mod log_size;
mod mutants;
mod points;
mod random;
mod short_intervals;
mod simulation;
mod slow_disks;
mod small_volumes;
mod transfer;
mod verdicts;
