// Command viewline sets up, runs and uses viewline clusters.
package main

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/threads"
)

func main() {
	if len(os.Args) > 1 && slices.Contains([]string{"start", "node", "coordinator", "shardserver"}, os.Args[1]) {
		threads.Rest()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second interrupt ends the process at once
	code := run(ctx, os.Args[1:], cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Program: cli.ProgramName(os.Args[0])})
	stop()
	os.Exit(code)
}
