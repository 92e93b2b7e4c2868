// Command release compares two builds of viewline, which take short turns on running clusters. A build is a directory
// with the programs viewline and driver. scripts/bench-release.sh makes both builds and calls this command.
//
//	go run ./bench/internal/release --old OLD --new NEW --rows txn2-zipf,transfer --pairs 4 --results pairs.jsonl
//
// Arguments after -- are flags of the driver that apply to every row.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	c, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		var records []record
		records, err = c.measure(ctx, c.runPair, os.Stderr)
		fmt.Print(c.report(records, errors.Is(err, runner.ErrInconclusive)))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func parse(arguments []string) (*comparison, error) {
	c := &comparison{}
	flags := flag.NewFlagSet("release", flag.ContinueOnError)
	flags.StringVar(&c.directories[oldBuild], "old", "", "directory of the released build")
	flags.StringVar(&c.directories[newBuild], "new", "", "directory of the build to compare with it")
	rows := benchload.Rows(benchload.Release)
	names := flags.String("rows", benchload.Names(rows), "loads to measure")
	newFlags := flags.String("new-flags", "", "driver flags for the new build only")
	flags.IntVar(&c.pairs, "pairs", 6, "pairs of clusters for each row")
	flags.IntVar(&c.busyRetries, runner.BusyRetriesFlag, runner.BusyRetriesDefault, runner.BusyRetriesUsage)
	flags.DurationVar(&c.duration, "duration", 3*time.Second, "measured load on each cluster")
	flags.DurationVar(&c.warmUp, "warm-up", 500*time.Millisecond, "load on each cluster before the measurement")
	flags.StringVar(&c.results, "results", "", "append each pair to this file, and skip the pairs that it already has")
	if err := flags.Parse(arguments); err != nil {
		return nil, err
	}
	if c.directories[oldBuild] == "" || c.directories[newBuild] == "" {
		return nil, errors.New("--old and --new are required")
	}
	if c.pairs < 1 || c.duration <= 0 || c.warmUp < 0 {
		return nil, fmt.Errorf("invalid arguments: %d pairs, duration %v, warm-up %v", c.pairs, c.duration, c.warmUp)
	}
	if c.busyRetries < 0 {
		return nil, fmt.Errorf("--%s must not be negative", runner.BusyRetriesFlag)
	}
	c.flags, c.newFlags = flags.Args(), strings.Fields(*newFlags)
	var err error
	c.rows, err = benchload.Select(rows, *names)
	return c, err
}
