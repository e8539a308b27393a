// Command slow runs a program with the delays of a cloud.
//
//	slow network ROUND_TRIP NEAR FAR PROGRAM...
//	slow volume WRITE FOLDER PROGRAM...
//	slow check FILE FAR
//
// The delays are in devices, so they apply to every system call. It needs root, and namespaces of its own for the
// network and for mounts.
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
	runtime.GOMAXPROCS(schedulerSlots)
	switch words := os.Args[1:]; {
	case len(words) == 3 && words[0] == "check":
		check(words[1], words[2])
	case len(words) > 4 && words[0] == "network":
		mirror(words[2], words[3], duration(words[1])/2)
		os.Exit(run(words[4:]...))
	case len(words) > 3 && words[0] == "volume":
		unmount := mountVolume(words[2], duration(words[1]))
		code := run(words[3:]...)
		unmount()
		os.Exit(code)
	default:
		log.Fatal("usage: slow network ROUND_TRIP NEAR FAR PROGRAM... | slow volume WRITE FOLDER PROGRAM... | slow check FILE FAR")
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
