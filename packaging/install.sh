#!/bin/sh
# Installs or upgrades the content of this archive below /usr/local. It keeps the files in /etc, and starts nothing.
set -eu
umask 022
cd "$(dirname "$0")"
install -D -t /usr/local/bin bin/zkd bin/zke
install -D -m 644 -t /usr/local/lib/systemd/system lib/systemd/system/*
find etc -type f | while read -r file; do
    [ -e "/$file" ] || install -D -m "$(stat -c %a "$file")" "$file" "/$file"
done
./after-install.sh
