#!/bin/sh
# Creates the service user and its directories, unless they exist. It starts, restarts and enables nothing.
set -e
getent group zkd >/dev/null || groupadd --system zkd
getent passwd zkd >/dev/null ||
    useradd --system --gid zkd --home-dir /var/lib/zkd --no-create-home --shell /usr/sbin/nologin zkd
for dir in /var/lib/zkd /var/lib/zkd-log /var/backups/zkd; do
    # An empty directory of root, such as a new mount, is taken too.
    if [ ! -e "$dir" ] || [ -z "$(find "$dir/" -maxdepth 1 \( ! -user root -o ! -path "$dir/" \) ! -name lost+found)" ]; then
        install -d -o zkd -g zkd -m 750 "$dir"
    fi
done
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
