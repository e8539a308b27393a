#!/bin/sh
# Cargo runs this in place of rustc for the crates of the workspace, to link their programs statically. With the same
# options in RUSTFLAGS, all libraries would be compiled again.
if [ -n "$CARGO_BIN_NAME" ]; then
    exec "$@" -C target-feature=+crt-static -C link-arg=xtask/src/image/name_services.c
fi
exec "$@"
