#!/bin/sh
# Boots a host: boot.sh NAME ROOT. The caller provides namespaces of all kinds except for users, and an empty cgroup.
# The host sees no device of the machine, and no cgroup above its own. The kernel's settings are read-only.
set -eu
echo "$1" >"$2/etc/hostname"
mount --bind "$2" "$2"
cd "$2"
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
export PATH=/usr/sbin:/usr/bin
umount --lazy /mnt
mount --make-rshared /
exec env -i container=other setpriv \
    --bounding-set=-sys_boot,-sys_module,-sys_time,-sys_rawio,-syslog,-audit_control,-audit_read,-mac_admin /sbin/init
