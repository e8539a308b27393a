//! Applies libFuzzer's mutations to one element of a DER input. Shared by the targets `pkcs12` and `x509`.

/// The names of a certificate in a PKCS#12 store are about 20 levels deep.
const DEPTHS: usize = 24;

libfuzzer_sys::fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let (at, depth) = (seed as usize / DEPTHS % size.max(1), seed as usize % DEPTHS);
    let changed = zkd::hostile::change_der(&data[..size], at, depth, |content| {
        let (len, max_len) = (content.len(), 2 * content.len() + 16);
        content.resize(max_len, 0);
        let len = libfuzzer_sys::fuzzer_mutate(content, len, max_len);
        content.truncate(len);
    });
    let size = changed.len().min(max_size);
    data[..size].copy_from_slice(&changed[..size]);
    size
});
