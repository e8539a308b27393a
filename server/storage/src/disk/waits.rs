//! Finds calls that could wait for a disk on a thread that must keep running. Only debug builds check them.

use std::cell::Cell;

thread_local! {
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// Forbids the calling thread to use a disk from now on.
pub fn forbid() {
    IS_FORBIDDEN.set(true);
}

/// Runs `call`, which may use a disk on any thread.
pub fn allow<T>(call: impl FnOnce() -> T) -> T {
    let was_forbidden = IS_FORBIDDEN.replace(false);
    let result = call();
    IS_FORBIDDEN.set(was_forbidden);
    result
}

/// Called before each access to a disk.
///
/// # Panics
/// In a debug build, after [`forbid`] on the same thread.
#[track_caller]
pub fn expect_allowed() {
    debug_assert!(!IS_FORBIDDEN.get(), "this thread must not wait for a disk: move the call to a worker");
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::{Disk, DiskFile, RealDisk};

    #[test]
    fn every_access_to_a_real_disk_is_checked() {
        let folder = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(folder.path()).unwrap();
        let file = disk.create("file").unwrap();
        let accesses: [&dyn Fn(); 14] = [
            &|| drop(disk.create("new")),
            &|| drop(disk.open("file")),
            &|| drop(disk.list()),
            &|| drop(disk.rename("new", "old")),
            &|| drop(disk.remove("old")),
            &|| drop(disk.sync_dir()),
            &|| drop(disk.available_bytes()),
            &|| drop(file.write_at(0, b"x")),
            &|| drop(file.read_at(0, &mut [0])),
            &|| drop(file.len()),
            &|| drop(file.sync_data()),
            &|| drop(file.allocate(1)),
            &|| drop(file.fill_zeros(2)),
            &|| drop(RealDisk::open(folder.path())),
        ];
        forbid();
        for (number, access) in accesses.into_iter().enumerate() {
            allow(access);
            assert!(catch_unwind(AssertUnwindSafe(access)).is_err(), "access {number} is not checked");
        }
    }
}
