// Package testutil has the helpers that tests of several packages share.
package testutil

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/bubble"
)

const (
	// Timeout limits a wait for something that must happen. It only keeps a broken test from hanging, so it is far above what a
	// slow machine needs.
	Timeout = 2 * time.Minute
	// The interval between two checks doubles from pollMin to pollMax.
	pollMin, pollMax = time.Millisecond, 20 * time.Millisecond
	ballastBytes     = 64 << 20
)

// Main runs a package's tests, fails if they leave goroutines running, and exits. Call it from TestMain.
func Main(m *testing.M) {
	// Most tests allocate quickly in a heap of a few megabytes, and would spend a quarter of their time in the garbage
	// collector. The ballast raises the collector's target, but would distort a benchmark.
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		defer runtime.KeepAlive(make([]byte, ballastBytes))
	}
	goleak.VerifyTestMain(m)
}

// Full reports whether tests run at full size, which VIEWLINE_TEST_FULL selects. `make long ONLY=full` sets it.
func Full() bool { return os.Getenv("VIEWLINE_TEST_FULL") != "" }

// Size returns a number of seeds or operations: quick for `go test`, and full at full size.
func Size[N any](quick, full N) N {
	if Full() {
		return full
	}
	return quick
}

// SkipUnlessFull leaves a test that takes seconds of CPU time to the full size, unless -run selects it. The complete
// check selects all such tests with `-run .`.
func SkipUnlessFull(t testing.TB) {
	t.Helper()
	if !Full() && flag.Lookup("test.run").Value.String() == "" {
		t.Skip("set VIEWLINE_TEST_FULL=1, or select this test with -run")
	}
}

// SkipUnlessLarge is SkipUnlessFull for a test that needs more than about ten seconds of CPU time at its smallest size.
// `-run .` does not select it.
func SkipUnlessLarge(t testing.TB) {
	t.Helper()
	if pattern := flag.Lookup("test.run").Value.String(); !Full() && (pattern == "" || pattern == ".") {
		t.Skip("set VIEWLINE_TEST_FULL=1, or name this test with -run")
	}
}

// Long reports whether `make long` runs the tests. It sets VIEWLINE_TEST_LONG.
func Long() bool { return os.Getenv("VIEWLINE_TEST_LONG") != "" }

// SkipUnlessLong leaves a test to the entry of `make long` with this name.
func SkipUnlessLong(t testing.TB, name string) {
	t.Helper()
	if !Long() {
		t.Skipf("run `make long ONLY=%s`", name)
	}
}

// FullOrRace reports whether tests run at full size, or under the race detector.
func FullOrRace() bool {
	build, ok := debug.ReadBuildInfo()
	return Full() || (ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}))
}

// SkipUnlessFullOrRace is SkipUnlessFull for a test that the race detector must run too, at its quick size.
func SkipUnlessFullOrRace(t testing.TB) {
	t.Helper()
	if !FullOrRace() {
		SkipUnlessFull(t)
	}
}

// SkipUnlessMutants leaves a test that disables a safety rule to `make mutants`.
func SkipUnlessMutants(t testing.TB) {
	t.Helper()
	if !omit.Enabled {
		t.Skip("this test disables a safety rule: run `make mutants`")
	}
}

// Eventually waits until a condition holds, and fails the test after Timeout. Unlike require.Eventually, it calls the condition
// on the test's goroutine, so the condition may use require. In virtual time, the condition sees a system at rest.
func Eventually(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for began, interval := time.Now(), pollMin; !Holds(condition); interval = min(2*interval, pollMax) {
		if time.Since(began) > Timeout {
			t.Fatalf("timed out after %v waiting for: %s", Timeout, what)
		}
		time.Sleep(interval)
	}
}

// Within is Eventually with a limit and an interval of the caller's choice, and the arguments of require.Eventually. In
// real time the limit is at least Timeout, because a shorter one would test the speed of the machine.
func Within(t testing.TB, condition func() bool, limit, interval time.Duration, message ...any) {
	t.Helper()
	if !bubble.Inside() {
		limit = max(limit, Timeout)
	}
	for began := time.Now(); ; time.Sleep(interval) {
		holds := Holds(condition)
		if time.Since(began) > limit { // also if the condition itself has taken that long
			require.FailNow(t, fmt.Sprintf("timed out after %v waiting for a condition", limit), message...)
		}
		if holds {
			return
		}
	}
}

// Holds is one poll of a harness. It waits for rest before the condition, and again afterwards, since that may act too.
func Holds(condition func() bool) bool {
	bubble.Settle()
	defer bubble.Settle()
	return condition()
}

// OpenFiles counts the process's open files, and returns 0 on systems other than Linux. It leaves out the few io_uring
// instances that the process opens on demand and keeps.
func OpenFiles() (count int) {
	entries, _ := os.ReadDir("/proc/self/fd")
	for _, entry := range entries {
		if target, _ := os.Readlink("/proc/self/fd/" + entry.Name()); target != "anon_inode:[io_uring]" {
			count++
		}
	}
	return count
}

// RunVirtual runs a subtest in a testing/synctest bubble.
func RunVirtual(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

// RunVirtualParallel is RunVirtual for a parallel subtest.
func RunVirtualParallel(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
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
