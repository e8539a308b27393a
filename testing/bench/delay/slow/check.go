package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const samples = 101

// check prints, as JSON, how long flushes of written and of new blocks, and round trips to far take.
func check(name, far string) {
	file, err := os.Create(name)
	must("create a file", err)
	defer os.Remove(name)
	flushMs := func(stride int64) float64 {
		var at int64
		return medianMs(func() {
			at += stride
			_, err := file.WriteAt([]byte{1}, at)
			must("write", err)
			must("flush", unix.Fdatasync(int(file.Fd())))
		})
	}
	listener, err := net.ListenTCP("tcp4", nil)
	must("listen", err)
	client, err := net.DialTCP("tcp4", nil, &net.TCPAddr{IP: net.ParseIP(far), Port: listener.Addr().(*net.TCPAddr).Port})
	must("connect", err)
	server, err := listener.Accept()
	must("accept", err)
	pass := func(from, to net.Conn) {
		_, err := from.Write([]byte{1})
		must("send", err)
		_, err = io.ReadFull(to, []byte{0})
		must("receive", err)
	}
	roundTripMs := medianMs(func() { pass(client, server); pass(server, client) })
	fmt.Printf(`{"flush_ms": %f, "new_block_flush_ms": %f, "round_trip_ms": %f}`, flushMs(0), flushMs(blockBytes), roundTripMs)
}

func medianMs(work func()) float64 {
	var times []float64
	for range samples {
		begun := time.Now()
		work()
		times = append(times, time.Since(begun).Seconds()*1000)
	}
	slices.Sort(times)
	return times[samples/2]
}
