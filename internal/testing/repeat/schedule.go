package main

import (
	"fmt"
	"strings"
	"time"
)

// runsMax runs find a test that fails once in 75 runs nine times out of ten.
const runsMax = 200

// test is a test function, and its runs that have passed.
type test struct {
	directory, name string
	runs            int
	spent           time.Duration
	running         bool
}

// nextBatch returns the test to run next and its number of runs, or nil. All tests get about the same time, so a slow
// one cannot take that of the others. Batches double, and leave half of the remaining time as a margin.
func nextBatch(tests []*test, remaining time.Duration) (next *test, count int) {
	for _, t := range tests {
		fits := 1
		if t.runs > 0 {
			fits = min(t.runs, runsMax-t.runs, int(remaining/2*time.Duration(t.runs)/max(t.spent, 1)))
		}
		if !t.running && fits > 0 && remaining > 0 && (next == nil || t.spent < next.spent) {
			next, count = t, fits
		}
	}
	return next, count
}

// summary lists the tests with their runs.
func summary(tests []*test) string {
	var text strings.Builder
	byRuns := map[int]int{}
	for _, t := range tests {
		byRuns[t.runs]++
		fmt.Fprintf(&text, "%3d runs  %s %s\n", t.runs, t.directory, t.name)
	}
	fmt.Fprintf(&text, "%d tests are new or changed: %d have passed %d times, and %d have finished no run\n",
		len(tests), byRuns[runsMax], runsMax, byRuns[0])
	return text.String()
}
