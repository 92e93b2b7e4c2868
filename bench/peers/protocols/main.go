// Command protocols compares VR with Raft, one difference at a time, with etcd's Raft library as the control. It writes
// docs/results/protocols.csv, and the tables and plots of docs/measure/VR-OR-RAFT.md.
// `go run -C bench/peers ./protocols` runs it, and so does `make benchmarks`.
//
// plan.go lists the settings, measure.go runs them, summary.go computes the figures, and docs.go presents them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/bench/peers/internal/etcdraft"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/internal/measure/runner"
)

// replicaArgument makes the program run one replica.
const replicaArgument = "replica"

type options struct {
	results, commit, csv string
	docs, trial          bool
	busyRetries          int
}

func main() {
	var o options
	flag.StringVar(&o.results, "results", "bin/protocols.jsonl", "append each run to this file, and skip those in it")
	flag.StringVar(&o.commit, "commit", "unknown", "commit from which this program was built")
	flag.StringVar(&o.csv, "csv", "", "write the figures to this file, and leave docs/ unchanged")
	flag.BoolVar(&o.docs, "docs", false, "measure nothing; regenerate the page and its plots from "+resultsFile)
	flag.BoolVar(&o.trial, "trial", false, "make one short run of each setting, and leave docs/ unchanged")
	flag.IntVar(&o.busyRetries, runner.BusyRetriesFlag, 0, runner.BusyRetriesUsage)
	flag.Parse()
	var err error
	if flag.Arg(0) != replicaArgument {
		_, err = repository.Enter()
	}
	switch {
	case err != nil:
	case flag.Arg(0) == replicaArgument:
		err = newRig("", backends.Terms{}).Serve(os.Stdin, os.Stdout)
	case flag.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case o.docs:
		err = writeDocs()
	default:
		err = run(o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "protocols:", err)
		os.Exit(1)
	}
}

func newRig(program string, terms backends.Terms) backends.Rig {
	return backends.NewRig([]string{program, replicaArgument}, terms, etcdWAL, etcdraft.Open)
}

func run(o options) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	program, err := os.Executable()
	if err != nil {
		return err
	}
	m := measurer{rig: newRig(program, backends.Terms{}), plan: newPlan(o.trial), commit: o.commit, progress: os.Stderr}
	m.busyRetries = o.busyRetries
	if m.fingerprint, err = runner.Fingerprint(program); err != nil {
		return err
	}
	records, err := m.measure(ctx, o.results)
	if ctx.Err() != nil {
		return errors.New("interrupted; run the same command to resume")
	} else if err != nil {
		return err
	}
	results := summarize(m.plan, records)
	if warning := busyWarning(records); warning != "" {
		fmt.Println("warning:", warning)
	}
	p := &page{results: results}
	fmt.Print("\n", p.throughputTable(), "\n", p.failoverTable())
	switch {
	case o.csv != "":
		return os.WriteFile(o.csv, []byte(results.CSV()), 0o644)
	case o.trial:
		return nil
	}
	if err := os.WriteFile(resultsFile, []byte(results.CSV()), 0o644); err != nil {
		return err
	}
	return writeDocs()
}
