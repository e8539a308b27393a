//! Chains of certificates.

#![no_main]

mod der_mutator;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    zkd::hostile::x509(bytes);
});
