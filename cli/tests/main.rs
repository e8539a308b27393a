//! The tests of the command line.

mod hosts;
mod take_over;
mod zke;
