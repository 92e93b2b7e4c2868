// Package testutil has the helpers that tests of several packages share.
package testutil

import (
	"testing"
	"time"
)

const (
	// Timeout limits a wait for something that must happen. It only keeps a broken test from hanging, so it is far above what a
	// slow machine needs.
	Timeout = 2 * time.Minute
	// The interval between two checks doubles from pollMin to pollMax.
	pollMin, pollMax = time.Millisecond, 20 * time.Millisecond
)

// Eventually waits until a condition holds, and fails the test after Timeout. Unlike require.Eventually, it calls the condition
// on the test's goroutine, so the condition may use require.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for began, interval := time.Now(), pollMin; !condition(); interval = min(2*interval, pollMax) {
		if time.Since(began) > Timeout {
			t.Fatalf("timed out after %v waiting for: %s", Timeout, what)
		}
		time.Sleep(interval)
	}
}

// Step runs a named part of a test, and logs the name if it fails. It replaces t.Run in a testing/synctest bubble, which does not
// allow subtests. Cleanups run at the end of the whole test.
func Step(t *testing.T, name string, step func(t *testing.T)) {
	t.Helper()
	failed := t.Failed()
	defer func() {
		if t.Failed() && !failed {
			t.Logf("failed in step %q", name)
		}
	}()
	step(t)
}
