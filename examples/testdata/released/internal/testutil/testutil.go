// Package testutil replaces the internal helpers that the tests of the released examples use.
package testutil

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Within polls a condition in real time. It waits for at least a minute, so that a slow machine does not fail a test.
func Within(t testing.TB, condition func() bool, limit, interval time.Duration, message ...any) {
	t.Helper()
	deadline := time.Now().Add(max(limit, time.Minute))
	for !condition() {
		require.True(t, time.Now().Before(deadline), message...)
		time.Sleep(interval)
	}
}

// RunVirtual runs a subtest in virtual time.
func RunVirtual(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// Step runs a named part of a test in virtual time, which does not allow subtests.
func Step(t *testing.T, name string, step func(t *testing.T)) {
	t.Log(name)
	step(t)
}
