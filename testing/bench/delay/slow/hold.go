package main

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// hold receives an item whenever source is readable, and releases it after delay. It never returns.
//
// The queue holds only what arrives during one delay. Go's timers are not used, because they round up to milliseconds.
func hold[T any](source int, delay time.Duration, receive func() (T, bool), release func(T)) {
	runtime.LockOSThread()
	// A disk or a network does not wait for a free core.
	must("raise the priority", unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0))
	type held struct {
		item T
		due  time.Time
	}
	var queue []held
	sources := []unix.PollFd{{Fd: int32(source), Events: unix.POLLIN}}
	for {
		for len(queue) > 0 && time.Until(queue[0].due) <= 0 {
			release(queue[0].item)
			queue = queue[1:]
		}
		var timeout *unix.Timespec
		if len(queue) > 0 {
			left := unix.NsecToTimespec(max(0, time.Until(queue[0].due).Nanoseconds()))
			timeout = &left
		}
		if ready, _ := unix.Ppoll(sources, timeout, nil); ready > 0 {
			if item, ok := receive(); ok {
				queue = append(queue, held{item, time.Now().Add(delay)})
			}
		}
	}
}
