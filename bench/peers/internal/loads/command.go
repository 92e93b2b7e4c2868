// Package loads compares viewline with another store, the peer. It runs the same load on both, never at the same
// time, and each time on a new cluster of processes that sync their disks.
//
// A pair is one run of each system, in short turns if the load allows that. The interval is that of the pairs' ratios,
// so drift in the machine's speed cancels out. This is a separate module, so that viewline does not depend on its
// peers.
package loads

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/runner"
)

// Peer is a system to compare with.
type Peer interface {
	system() system
	addFlags(flags *flag.FlagSet)
	// rows returns the loads that it can run.
	rows() []benchload.Row
	// locate finds its programs, and stores its version and settings in r.
	locate(ctx context.Context, r *results) error
	// start starts a new cluster for a load.
	start(ctx context.Context, r benchload.Row) (store, error)
}

// settings are the parsed flags.
type settings struct {
	rows     []benchload.Row
	pairs    int
	retries  int // of a run on a busy host
	clients  int
	results  string
	warmUp   time.Duration
	duration time.Duration
	peer     Peer
	viewline string
	csv      string
	wide     bool
}

// results are the figures of a comparison, and how they were measured.
type results struct {
	Began    time.Time
	Cores    int
	System   system
	Peer     string
	ToAll    bool // etcd's client uses all members
	Viewline string
	WarmUp   time.Duration
	Duration time.Duration
	Clients  int
	Rows     []*comparison
}

// Main runs the command.
func Main(peer Peer) {
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	s, err := parse(peer, os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		err = compareAll(ctx, s)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, peer.system()+":", err)
		os.Exit(1)
	}
}

func parse(peer Peer, arguments []string) (*settings, error) {
	s := &settings{peer: peer}
	flags := flag.NewFlagSet(string(peer.system()), flag.ContinueOnError)
	peer.addFlags(flags)
	names := flags.String("rows", benchload.Names(peer.rows()), "workloads to measure")
	flags.IntVar(&s.pairs, "pairs", 6, "runs of each system for each row; fewer than 3 give no verdict")
	flags.IntVar(&s.retries, runner.BusyRetriesFlag, 0, runner.BusyRetriesUsage)
	flags.IntVar(&s.clients, "clients", 4, "number of clients that the callers share")
	flags.StringVar(&s.results, "results", "", "append each pair to this file, and skip the pairs that it already has")
	flags.DurationVar(&s.warmUp, "warm-up", 2*time.Second, "load before the measured part of each run")
	flags.DurationVar(&s.duration, "duration", 10*time.Second, "measured part of each run")
	flags.StringVar(&s.viewline, "viewline", "viewline", "path of the viewline binary")
	flags.BoolVar(&s.wide, "wide", false, "also print latencies and CPU time")
	flags.StringVar(&s.csv, "csv", "", "also write the medians and ratios to this CSV file")
	if err := flags.Parse(arguments); err != nil {
		return nil, err
	}
	if flags.NArg() > 0 || s.pairs < 1 || s.clients < 1 || s.warmUp < 0 || s.duration <= 0 {
		return nil, fmt.Errorf("invalid arguments: %d pairs, %d clients, duration %v, warm-up %v, extra arguments %q", s.pairs, s.clients, s.duration, s.warmUp, flags.Args())
	}
	var err error
	if s.rows, err = benchload.Select(peer.rows(), *names); err != nil {
		return nil, err
	}
	if s.viewline, err = exec.LookPath(s.viewline); err != nil {
		return nil, fmt.Errorf("%w\n`make build` builds bin/viewline; pass it with --viewline", err)
	}
	return s, nil
}

// compareAll measures all rows. When it fails or is interrupted, it still reports the pairs that are complete,
// unless the host has stayed busy.
func compareAll(ctx context.Context, s *settings) error {
	if err := checkDisk(os.TempDir()); err != nil {
		return err
	}
	r := &results{
		Began: time.Now(), Cores: runtime.NumCPU(), System: s.peer.system(),
		WarmUp: s.warmUp, Duration: s.duration, Clients: s.clients,
	}
	err := s.peer.locate(ctx, r)
	if err != nil {
		return err
	}
	if r.Viewline, err = version(ctx, s.viewline, "version"); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "%s, %s, %d cores\n", r.Viewline, r.Peer, r.Cores)
	stored, err := openStored(s.results, s.viewline, r)
	if err != nil {
		return err
	}
	r.Rows, err = measurePairs(ctx, s.rows, s.pairs, s.retries, stored, s.measurePair)
	err = errors.Join(err, stored.close())
	if errors.Is(err, runner.ErrInconclusive) {
		return err
	}
	err = errors.Join(err, r.writeText(os.Stdout, s.wide))
	if err == nil && s.csv != "" {
		err = os.WriteFile(s.csv, []byte(r.summary().CSV()), 0o644)
	}
	return err
}

// version returns the first line that a program prints.
func version(ctx context.Context, program string, argument string) (string, error) {
	output, err := exec.CommandContext(ctx, program, argument).Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", program, argument, err)
	}
	line, _, _ := strings.Cut(string(output), "\n")
	return line, nil
}

// checkDisk rejects a directory on tmpfs, where fsync is free.
func checkDisk(directory string) error {
	const tmpfs = 0x01021994
	var system syscall.Statfs_t
	if err := syscall.Statfs(directory, &system); err != nil {
		return fmt.Errorf("%s: %w", directory, err)
	}
	if system.Type == tmpfs {
		return fmt.Errorf("%s is in memory, where fsync costs nothing: set TMPDIR to a directory on a disk", directory)
	}
	return nil
}
