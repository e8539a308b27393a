//! Chunks of the log archive.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| zke_storage::hostile::chunk(bytes));
