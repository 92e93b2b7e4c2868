package replicationtest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
)

// T has the methods of *testing.T that the cases use.
type T interface {
	Helper()
	Logf(format string, arguments ...any)
	Errorf(format string, arguments ...any)
	FailNow()
	Failed() bool
	Cleanup(f func())
	Context() context.Context
	TempDir() string
}

// recordingT is a T that records a case's failure, without failing the enclosing test.
type recordingT struct {
	outer  *testing.T
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex // guards the fields below
	failures []string
	cleanups []func()
}

// Try runs one case and returns its failure messages, which are empty if it passed. Use it to check that the suite
// detects a bug.
func Try(t *testing.T, b Backend, name string) string {
	t.Helper()
	all := b.cases()
	at := slices.IndexFunc(all, func(c testCase) bool { return c.name == name })
	if at < 0 {
		t.Fatalf("there is no case %q", name)
	}
	a := &recordingT{outer: t}
	a.ctx, a.cancel = context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { // FailNow ends the goroutine
		defer close(ended)
		defer a.runCleanups()
		all[at].run(a, b)
	}()
	<-ended
	return strings.Join(a.failures, "\n")
}

// runCleanups runs the cleanups in reverse order.
func (t *recordingT) runCleanups() {
	t.cancel()
	for {
		t.mu.Lock()
		last := len(t.cleanups) - 1
		if last < 0 {
			t.mu.Unlock()
			return
		}
		f := t.cleanups[last]
		t.cleanups = t.cleanups[:last]
		t.mu.Unlock()
		f()
	}
}

// Helper does nothing.
func (*recordingT) Helper() {}

// Logf does nothing: the case is expected to fail.
func (*recordingT) Logf(string, ...any) {}

// Errorf records the message.
func (t *recordingT) Errorf(format string, arguments ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failures = append(t.failures, fmt.Sprintf(format, arguments...))
}

// FailNow ends the case.
func (t *recordingT) FailNow() { runtime.Goexit() }

// Failed reports whether the case has failed.
func (t *recordingT) Failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.failures) > 0
}

// Cleanup registers a function to run after the case.
func (t *recordingT) Cleanup(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cleanups = append(t.cleanups, f)
}

// Context ends with the case, before the cleanups run.
func (t *recordingT) Context() context.Context { return t.ctx }

// TempDir returns a directory of the surrounding test.
func (t *recordingT) TempDir() string { return t.outer.TempDir() }
