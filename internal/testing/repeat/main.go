// Command repeat looks for flaky tests. It runs each test that is new or changed since a commit up to 200 times, and
// stops when its time is over. Run it in the root of the repository:
//
//	go run ./internal/testing/repeat [-budget 3m] [COMMIT]
//
// Without COMMIT, it takes the uncommitted changes and the commits of the 24 hours up to HEAD. It leaves out end-to-end
// tests, which would leave processes and mounts behind if the budget ended them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"time"
)

func main() {
	budget := flag.Duration("budget", 3*time.Minute, "the time for building and running all tests")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), *budget)
	tests, err := changedTests(ctx, ".", flag.Arg(0))
	if err == nil {
		err = repeat(ctx, ".", tests, 30*time.Second)
	}
	cancel()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Print(summary(tests))
}

// repeat runs the tests on all processors until they are done, one fails, or the deadline of ctx passes. A batch
// fails as hung if it takes ten times as long as its earlier runs predict, and a further margin.
func repeat(ctx context.Context, root string, tests []*test, margin time.Duration) error {
	binaries, err := os.MkdirTemp("", "viewline-repeat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(binaries) //nolint:errcheck // it is temporary
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &runner{root: root, margin: margin, tests: tests, builds: map[string]func() (string, error){}}
	for i, t := range tests {
		r.builds[t.directory] = sync.OnceValues(func() (string, error) {
			binary := filepath.Join(binaries, strconv.Itoa(i)+".test")
			_, err := output(ctx, filepath.Join(root, t.directory), "go", "test", "-c", "-vet=off", "-o", binary)
			return binary, err
		})
	}
	failures := make([]error, runtime.NumCPU())
	var workers sync.WaitGroup
	for i := range failures {
		workers.Go(func() {
			if err := r.work(ctx); err != nil && ctx.Err() == nil {
				failures[i] = err
				cancel()
			}
		})
	}
	workers.Wait()
	return errors.Join(failures...)
}

// runner hands out batches to workers.
type runner struct {
	root   string
	margin time.Duration
	builds map[string]func() (binary string, err error) // by directory

	mu    sync.Mutex
	tests []*test
}

// work runs batches until none is left that fits into the time.
func (r *runner) work(ctx context.Context) error {
	deadline, _ := ctx.Deadline()
	for {
		r.mu.Lock()
		t, count := nextBatch(r.tests, time.Until(deadline))
		if t == nil {
			r.mu.Unlock()
			return nil
		}
		t.running = true
		r.mu.Unlock()

		binary, err := r.builds[t.directory]()
		if err != nil {
			return err
		}
		began := time.Now()
		flags := []string{"-test.run=^" + t.name + "$", "-test.count=" + strconv.Itoa(count)}
		if t.runs > 0 {
			flags = append(flags, fmt.Sprint("-test.timeout=", r.margin+10*t.spent*time.Duration(count)/time.Duration(t.runs)))
		}
		if _, err := output(ctx, filepath.Join(r.root, t.directory), binary, flags...); err != nil {
			return fmt.Errorf("%w\nto repeat it: go test -C %s -run '^%s$' -count %d", err, t.directory, t.name, runsMax)
		}
		r.mu.Lock()
		t.running, t.runs, t.spent = false, t.runs+count, t.spent+time.Since(began)
		r.mu.Unlock()
	}
}

// output runs a program in a directory. Its error includes all that the program has printed.
func output(ctx context.Context, directory, program string, arguments ...string) (string, error) {
	command := exec.CommandContext(ctx, program, arguments...)
	command.Dir, command.WaitDelay = directory, time.Second
	printed, err := command.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		printed = append(printed, exit.Stderr...)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", command, err, printed)
	}
	return string(printed), nil
}
