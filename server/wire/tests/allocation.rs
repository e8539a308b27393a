//! Tests that a peer which claims large lengths but sends little data causes only small
//! allocations. This is the only test of its program, since it counts all allocations.

use std::alloc::System;

use bytes::Bytes;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use zke_wire::*;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Valid messages that consist of the smallest operations take about 8 bytes of memory per byte.
const WORST_FACTOR: usize = 16;

#[test]
fn decoding_allocates_in_proportion_to_the_message_size() {
    let end = i32::MAX.to_be_bytes();
    let claims = [[0; 4], end, [0, 0, 0, 1], [0, 0, 0, 40], [0, 0, 1, 0]];
    // Try every sequence of five of these words, followed by 400 bytes that make some counts
    // plausible.
    for mut choice in 0..claims.len().pow(5) {
        let mut message = Vec::with_capacity(1024);
        for _ in 0..5 {
            message.extend_from_slice(&claims[choice % claims.len()]);
            choice /= claims.len();
        }
        message.extend_from_slice(&[0; 400]);
        assert_frugal(&Bytes::from(message));
    }
    // The worst valid case: many of the smallest operations.
    let ops = vec![Request::Delete { path: String::new(), version: 0 }; 1000];
    let mut frame = Default::default();
    Request::Multi { ops }.encode(0, &mut frame);
    assert_frugal(&frame.freeze().slice(12..));
}

fn assert_frugal(message: &Bytes) {
    for &op in OpCode::ALL {
        let region = Region::new(ALLOCATOR);
        let _ = Request::decode(op, message.clone());
        let _ = Response::decode(op, message.clone());
        let allocated = region.change().bytes_allocated;
        assert!(allocated <= WORST_FACTOR * message.len(), "{op:?}: {allocated} for {}", message.len());
    }
}
