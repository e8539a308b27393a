//! The answers of a leader of Apache ZooKeeper to an observer.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| zke_zookeeper_peer::hostile::leader(bytes));
