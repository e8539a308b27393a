//! The tests of the command line.

mod take_over;
mod zke;
