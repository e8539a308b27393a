// Command slow runs a program with the delays of a cloud: slow flushes and a slow network.
//
//	slow run FLUSH ROUND_TRIP NEAR FAR PROGRAM...
//	slow check FILE FAR
//
// The kernel applies both delays, so they reach every descendant, whether it calls the C library or not.
// It needs root, and a network namespace of its own.
package main

import (
	"errors"
	"log"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// Threads that wait in system calls keep their slots in Go's scheduler. With spare slots, they delay no other thread.
const schedulerSlots = 8

func main() {
	log.SetFlags(0)
	switch words := os.Args[1:]; {
	case len(words) == 3 && words[0] == "check":
		check(words[1], words[2])
	case len(words) > 5 && words[0] == "run":
		runtime.GOMAXPROCS(schedulerSlots)
		mirror(words[3], words[4], duration(words[2])/2)
		delayFlushes(duration(words[1]))
		os.Exit(run(words[5:]...))
	default:
		log.Fatal("usage: slow run FLUSH ROUND_TRIP NEAR FAR PROGRAM... | slow check FILE FAR")
	}
}

// run returns the exit code of a program.
func run(words ...string) int {
	program := exec.Command(words[0], words[1:]...)
	program.Stdout, program.Stderr = os.Stdout, os.Stderr
	var ended *exec.ExitError
	if err := program.Run(); !errors.As(err, &ended) {
		must("start "+words[0], err)
	}
	return program.ProcessState.ExitCode()
}

func duration(text string) time.Duration {
	value, err := time.ParseDuration(text)
	must("read a delay", err)
	return value
}

func must(attempt string, err error) {
	if err != nil {
		log.Fatalf("cannot %s: %v", attempt, err)
	}
}
