//! Java key stores.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| zke_key_stores::hostile::jks(bytes));
