// Command publish makes the measurements of docs/measure/BENCHMARKS.md with one build, writes them to docs/results, and regenerates
// the tables and plots of the documents. `make benchmarks` runs it. Start reading at plan.
//
// Some idle hosts steal over 5 % from a load with many fsyncs. If an endless loop on every core loses no time (the st
// column of vmstat), measure with --busy-retries 0.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/viewline/viewline/bench/peers/internal/loads"
	"github.com/viewline/viewline/bench/peers/internal/repository"
	"github.com/viewline/viewline/internal/measure/runner"
)

// options are the flags.
type options struct {
	results, only, etcd, postgres string
	trial, plan, docs, publish    bool
	busyRetries                   int
}

func main() {
	var o options
	flag.StringVar(&o.results, "results", "bench-results", "parent of the directory that keeps the build and the runs")
	flag.StringVar(&o.only, "only", "", "make only these measurements, and publish nothing; --plan lists the names")
	flag.StringVar(&o.etcd, "etcd", "etcd", "path of the etcd binary")
	flag.StringVar(&o.postgres, "postgres", "", "directory of PostgreSQL's programs (default: the PATH, or Debian's)")
	flag.BoolVar(&o.publish, "publish", false, "with --only: publish these measurements, and keep the other results")
	flag.BoolVar(&o.trial, "trial", false, "make one tiny run of each setting, and publish to a copy of the documents")
	flag.BoolVar(&o.plan, "plan", false, "only print the measurements and their estimated time")
	flag.BoolVar(&o.docs, "docs", false, "only regenerate the documents from docs/results")
	flag.IntVar(&o.busyRetries, runner.BusyRetriesFlag, busyRetriesDefault, "repeat a run up to this many times while "+
		"the host steals over 5 % of the CPU time; then repeat it once more, keep every run, and mark the result")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	_, err := repository.Enter()
	if err == nil {
		err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "publish:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) (err error) {
	measurements := plan(o.trial)
	if o.only != "" {
		if measurements, err = selected(measurements, o.only); err != nil {
			return err
		}
	}
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case o.busyRetries < 0:
		return fmt.Errorf("--%s must not be negative", runner.BusyRetriesFlag)
	case o.docs:
		return writeDocs(".")
	case o.plan:
		for _, m := range measurements {
			fmt.Printf("%-18s %3d runs %7v  %v\n", m.name, m.runs(), estimate(m), m)
		}
		fmt.Println("total:", estimate(measurements...))
		return nil
	}
	return measureAndPublish(ctx, o, measurements)
}

func newPipeline(o options) *pipeline {
	p := &pipeline{root: ".", postgres: o.postgres}
	if !o.trial { // a trial only checks that the tools work, so a busy host does not matter
		p.busyRetries = o.busyRetries
	}
	return p
}

func measureAndPublish(ctx context.Context, o options, measurements []measurement) (err error) {
	p := newPipeline(o)
	if slices.ContainsFunc(measurements, measurement.needsEtcd) {
		if p.etcd, err = loads.FindEtcd(o.etcd); err != nil {
			return err
		}
	}
	if p.directory, err = filepath.Abs(filepath.Join(o.results, map[bool]string{false: "publish", true: "trial"}[o.trial])); err != nil {
		return err
	}
	if err := os.MkdirAll(p.directory, 0o755); err != nil {
		return err
	}
	b, lock, err := openBuild(ctx, p.root, p.directory, o.trial, compilePrograms)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	p.build = b
	if err := p.measure(ctx, measurements); err != nil {
		return err
	}
	files, err := p.summarize(ctx, measurements)
	if err != nil || o.only != "" && !o.publish {
		return err
	}
	target := p.root
	if o.trial {
		target = p.path("copy")
		if err := copyDocs(p.root, target); err != nil {
			return err
		}
	}
	if err := p.publishRuns(target, measurements); err != nil {
		return err
	}
	if err := publish(target, files); err != nil {
		return err
	}
	if _, err := repository.Output(ctx, target, p.path(toolProtocols), "--docs"); err != nil {
		return err
	}
	fmt.Printf("published the results of commit %s in %s\n", b.Commit, filepath.Join(target, "docs"))
	return nil
}
