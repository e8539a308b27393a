package main

import (
	"log"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// The script that formats the file $0 and mounts it at $1. A loop device that is detached while it is mounted is freed
// with its mount. Without lazy initialisation, the file system writes nothing in the background.
const mountScript = `set -e
mkfs.ext4 -q -b 4096 -N 4096 -J size=64 -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 "$0"
loop=$(losetup --find --show --direct-io=on "$0")
trap 'losetup --detach "$loop"' EXIT
mount "$loop" "$1"`

// mountVolume mounts ext4 at folder, on a device that answers each write after delay. It returns the function that
// unmounts it.
func mountVolume(folder string, delay time.Duration) func() {
	file := folder + ".device"
	must("create a folder", os.MkdirAll(folder, 0o700))
	must("create a file", os.WriteFile(file, nil, 0o600))
	mountDevice(file, delay)
	if run("sh", "-c", mountScript, file, folder) != 0 {
		log.Fatalf("cannot mount a slow volume at %s: check that the kernel has loop devices and ext4", folder)
	}
	return func() { must("unmount "+folder, unix.Unmount(folder, unix.MNT_DETACH)) }
}
