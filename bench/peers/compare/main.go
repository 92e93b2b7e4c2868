// Command compare compares this tree with another build of viewline, or with etcd, PostgreSQL, Badger or bbolt. It
// needs Linux, and TMPDIR on a disk. docs/internals/BENCHMARKING.md describes the method.
//
//	go run -C bench/peers ./compare --with HEAD~1 --rows txn1,transfer --pairs 6
//
// A pair is one new system for each side, each run by a worker process. An interval is that of the pairs' ratios, so
// drift in the machine's speed cancels out. settings.go selects the rows, sides.go makes the builds, pair.go measures a
// pair, rounds.go repeats that, and report.go prints the result. Packages loads, features and costs have the rows.
//
// This is a separate module, so that viewline does not depend on its peers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/internal/measure/runner"
)

func main() {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	o, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		fmt.Print(help())
		return
	}
	if err == nil {
		err = compare(ctx, o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

// compare measures all rows. When it fails or is interrupted, it still reports the pairs that are complete, unless the
// host has stayed busy.
func compare(ctx context.Context, o options, output io.Writer) (err error) {
	settings, err := o.settings()
	if err != nil {
		return err
	}
	root, err := repository.Enter()
	if err != nil {
		return err
	}
	work, err := makeWorkDirectory()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	s := &sides{options: o, root: root, work: work}
	if err := s.prepare(ctx, settings); err != nil {
		return err
	}
	r := rounds{options: o, terms: s.terms, start: s.start, progress: os.Stderr}
	records, err := r.measure(ctx, settings)
	if len(records) == 0 || errors.Is(err, runner.ErrInconclusive) {
		return err
	}
	result := newReport(s.versions, settings, records)
	if err == nil && o.csv != "" {
		err = os.WriteFile(o.csv, []byte(result.summary().CSV()), 0o644)
	}
	return errors.Join(err, result.write(output, o.format, o.wide))
}

// makeWorkDirectory creates the directory for the builds and all data. It rejects tmpfs, where fsync is free.
func makeWorkDirectory() (string, error) {
	const tmpfs = 0x01021994
	var system syscall.Statfs_t
	if err := syscall.Statfs(os.TempDir(), &system); err != nil {
		return "", fmt.Errorf("%s: %w", os.TempDir(), err)
	}
	if system.Type == tmpfs {
		return "", fmt.Errorf("%s is in memory, where fsync costs nothing: set TMPDIR to a directory on a disk", os.TempDir())
	}
	work, err := os.MkdirTemp("", "viewline-compare-")
	if err != nil {
		return "", err
	}
	return work, os.Chmod(work, traversable)
}
