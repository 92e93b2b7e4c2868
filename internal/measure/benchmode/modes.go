// Package benchmode has the table of the benchmark's concurrency modes. The flag --concurrency, its help and its
// validation, the quick sweep, the reports and the published results all derive from it. To add a mode, append a row
// to All.
package benchmode

import (
	"cmp"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// Mode is a row of the table.
type Mode struct {
	// Name is the value of --concurrency, and identifies the mode in stored results.
	Name string
	// Clerk selects the mode in the clerk, and determines whether it uses locks.
	Clerk callopt.Mode
	// Backoff is the default of --backoff, or 0 for that of the clerk. TestLockingBackoff in
	// cmd/viewline/internal/programs compares it with others. A shorter one can give no-wait slightly more commits, but
	// with many more runs, which cost CPU time.
	Backoff time.Duration
	// Hint follows the name in the help of --concurrency. A mode with locks may omit it.
	Hint string
	// Label names the mode in a report's legends and sentences, and Note explains it below the first plot.
	Label, Note string
	// Color is that of the published plots. It must equal the color that a report takes from its palette for this row.
	Color string

	// Published includes the mode in the published measurement of contention.
	Published bool
	// Baseline gives a published mode a search for its best backoff, and a column in the comparison of workloads.
	Baseline bool
}

// The names of the default of clerk.Options.Concurrency, and of clerk.Speculative.
const (
	Default     = "default"
	Speculative = "dependencies"
)

// BackoffGrowth is the factor by which the limit of a backoff grows by default, as with the clerk's defaults.
const BackoffGrowth = 100

// All returns the modes in the order of a report's legend. A row's position also selects its color there.
func All() []Mode {
	return []Mode{{
		Name: "occ", Clerk: callopt.ModeOCC, Hint: "back off and retry",
		Label: "plain OCC", Color: "#cc79a7",
		Note:      "Plain OCC backs off and retries after a conflict.",
		Published: true, Baseline: true,
	}, {
		Name: "queues", Clerk: callopt.ModeQueues, Hint: "adds wait queues",
		Label: "queues", Color: "#7a5fd0",
		Note:      "With queues, the transactions on a hot key take turns.",
		Published: true,
	}, {
		Name: Speculative, Clerk: callopt.ModeDependencies, Hint: "adds commit dependencies",
		Label: "dependencies", Color: "#009e73",
		Note: "With dependencies, transactions are optimistic, " +
			"but take turns on a hot key instead of aborting each other. " +
			"One that spans shards can prepare before its predecessor is decided.",
		Published: true,
	}, {
		Name: "no-wait", Clerk: callopt.ModeNoWait, Backoff: 300 * time.Microsecond,
		Label: "no-wait locking", Color: "#b08900",
		Note:      "With no-wait locking, a transaction backs off and retries if a lock is taken.",
		Published: true, Baseline: true,
	}, {
		Name: "wait-die", Clerk: callopt.ModeWaitDie, Backoff: time.Millisecond,
		Label: "wait-die locking", Color: "#a11d33",
		Note:      "With wait-die locking, a transaction waits for the locks of younger ones, and otherwise retries.",
		Published: true, Baseline: true,
	}, {
		Name: Default, Clerk: callopt.ModeOneState, Hint: "also shows every run one state",
		Label: "default", Color: "#173f4f",
		Note: "In the default mode, transactions take turns on a hot key, " +
			"and every run sees one state, even if it does not commit.",
		Published: true,
	}}
}

// Configure selects the mode in the options of a clerk, with a backoff and its limit. 0 selects their defaults.
func (m Mode) Configure(options *clerk.Options, backoff, limit time.Duration) {
	backoff = cmp.Or(backoff, m.Backoff)
	options.Concurrency = clerk.Concurrency(m.Clerk)
	options.BackoffMin = cmp.Or(backoff, options.BackoffMin)
	options.BackoffMax = cmp.Or(limit, BackoffGrowth*backoff, options.BackoffMax)
}

// Find returns the mode with a name.
func Find(name string) (mode Mode, found bool) {
	for _, m := range All() {
		if m.Name == name {
			return m, true
		}
	}
	return Mode{}, false
}

// Optimistic returns the modes without locks.
func Optimistic() []Mode {
	return slices.DeleteFunc(All(), func(m Mode) bool { return m.Clerk.UsesLocks() })
}

// Locking returns the modes with locks.
func Locking() []Mode {
	return slices.DeleteFunc(All(), func(m Mode) bool { return !m.Clerk.UsesLocks() })
}

// Baselines returns the names of the modes whose backoff is searched.
func Baselines() []string {
	return Names(slices.DeleteFunc(All(), func(m Mode) bool { return !m.Baseline }))
}

// Names returns the name of each mode.
func Names(modes []Mode) (names []string) {
	for _, m := range modes {
		names = append(names, m.Name)
	}
	return names
}
