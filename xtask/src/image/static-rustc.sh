#!/bin/sh
# Cargo runs this in place of rustc, to add options for single crates. With the same options in RUSTFLAGS, all libraries
# would be compiled again. OUTER_RUSTC_WRAPPER is the user's own wrapper, such as sccache.
if [ -n "$CARGO_BIN_NAME" ]; then
    set -- "$@" -C target-feature=+crt-static -C link-arg=xtask/src/image/name_services.c
fi
# These crates serve requests. Inlining alone gives them most of the speed of opt-level 1, in less than half of its time.
case $CARGO_PKG_NAME in
zke-consensus | zke-front | zke-daemon)
    set -- "$@" -C 'passes=cgscc(inline,function(sroa,early-cse,simplifycfg)) globaldce'
    ;;
esac
exec ${OUTER_RUSTC_WRAPPER:+"$OUTER_RUSTC_WRAPPER"} "$@"
