#!/bin/sh
# Stops the units before a removal, but not before an upgrade. The data, the backups and their user stay.
set -e
# dpkg passes the action, and rpm the number of versions that remain.
case "$1" in
remove | 0)
    if [ -d /run/systemd/system ]; then
        systemctl stop zkd-archive-log.service zkd-backup.timer zkd-backup.service zkd.service
    fi
    if command -v systemctl >/dev/null; then
        systemctl disable zkd-archive-log.service zkd-backup.timer zkd.service || true
    fi
    ;;
esac
