// Command viewline sets up, runs and uses viewline clusters. It only reads flags and configuration, calls the other
// packages, and prints their results.
package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/viewline/viewline/internal/threads"
)

func main() {
	if len(os.Args) > 1 && slices.Contains([]string{"start", "node", replicaVerb(0), replicaVerb(1)}, os.Args[1]) {
		threads.Rest()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second interrupt ends the process at once
	code := run(ctx, os.Args[1:], Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Program: ProgramName(os.Args[0])})
	stop()
	os.Exit(code)
}
