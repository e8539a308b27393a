//! Key stores in PKCS#12 and PEM.

#![no_main]

mod der_mutator;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    zkd::hostile::pkcs12(bytes);
});
