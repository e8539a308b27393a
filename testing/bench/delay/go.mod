module zkensemble.dev/bench/delay

go 1.27.0

require golang.org/x/sys v0.45.0

require github.com/hanwen/go-fuse/v2 v2.12.1
