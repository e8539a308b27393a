//! The resident memory of one allocation, with the size classes of mimalloc, which zkd uses.

/// The unused pages at the end of a large block are not resident.
const PAGE_BYTES: usize = 4 << 10;

/// The memory of an allocation of `len` bytes. Classes are 16 bytes apart, or four for each power of two.
pub(crate) fn allocated_bytes(len: usize) -> u64 {
    let step = (len.next_power_of_two() / 8).max(16);
    ((len + step - 1) & !(step - 1)).min(len + PAGE_BYTES) as u64
}

/// The memory of an `Arc<T>`, without what `T` points to.
pub(crate) fn shared_bytes<T>() -> u64 {
    allocated_bytes(2 * size_of::<usize>() + size_of::<T>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allocation_is_rounded_up_to_its_class_or_by_a_page() {
        let lens = [0, 17, 64, 129, 1_024, 1_025, 100_000];
        assert_eq!(lens.map(allocated_bytes), [0, 32, 64, 160, 1_024, 1_280, 104_096]);
    }
}
