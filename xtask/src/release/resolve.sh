#!/bin/bash
# Names the functions in one backtrace of a released program. Needs binutils.
set -eu
symbols=${1:?usage: resolve.sh PROGRAM.debug < BACKTRACE}
mapfile -t frames < <(sed -n 's/.*[0-9]: *\(0x[1-9a-f][0-9a-f]*\) - .*/\1/p')
if ((${#frames[@]} == 0)); then
    echo "the input has no addresses: run the program with RUST_BACKTRACE=full" >&2
    exit 1
fi

# Linux loads a program at a random multiple of 4,096. The last frame reveals it, because every thread begins in one
# of these functions of glibc. On arm64, the address is fixed.
base=
if readelf --file-header "$symbols" 2>/dev/null | grep -q EXEC; then
    base=0
else
    while read -r start size _; do
        distance=$((frames[-1] - 0x$start))
        if ((distance % 4096 <= 0x$size)); then base=$((distance - distance % 4096)); fi
    done < <(nm --print-size "$symbols" | grep -E '^\w+ \w+ . (_start|__clone3?)$')
fi
if [ -z "$base" ]; then
    echo "the last frame does not fit $symbols: use the whole backtrace, and the symbols of the same build" >&2
    exit 1
fi

# A frame has the address after its call, which can belong to the next function.
for frame in "${frames[@]}"; do printf '%x\n' $((frame - base - 1)); done |
    addr2line --exe="$symbols" --addresses --functions --demangle --pretty-print | sed 's/ at .*:?$//'
