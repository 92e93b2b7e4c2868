// Command release compares two builds of viewline in interleaved runs of `viewline bench`. Each build runs its own
// servers and clerks. scripts/bench-release.sh builds both and calls it.
//
//	go run ./bench/internal/release --old OLD --new NEW --rows txn2-zipf,transfer --pairs 4 --results runs.jsonl
//
// Arguments after -- are flags of `viewline bench` that apply to every row.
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
		records, err = c.measure(ctx, runBench, os.Stderr)
		fmt.Print(c.report(records))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func parse(arguments []string) (*comparison, error) {
	c := &comparison{}
	flags := flag.NewFlagSet("release", flag.ContinueOnError)
	flags.StringVar(&c.oldProgram, "old", "", "path of the released viewline")
	flags.StringVar(&c.newProgram, "new", "", "path of the viewline to compare with it")
	names := flags.String("rows", strings.Join(rowNames(), ","), "loads to measure")
	flags.IntVar(&c.pairs, "pairs", 6, "runs of each build for each row")
	duration := flags.Duration("duration", 10*time.Second, "measured part of each run")
	warmUp := flags.Duration("warm-up", time.Second, "load before the measured part")
	flags.StringVar(&c.results, "results", "", "append each run to this file, and skip the runs that it already has")
	if err := flags.Parse(arguments); err != nil {
		return nil, err
	}
	if c.oldProgram == "" || c.newProgram == "" {
		return nil, errors.New("--old and --new are required")
	}
	if c.pairs < 1 || *duration <= 0 || *warmUp < 0 {
		return nil, fmt.Errorf("invalid arguments: %d pairs, duration %v, warm-up %v", c.pairs, *duration, *warmUp)
	}
	c.flags = append([]string{"--warm-up", warmUp.String(), "--duration", duration.String()}, flags.Args()...)
	var err error
	c.rows, err = rowsOf(*names)
	return c, err
}
