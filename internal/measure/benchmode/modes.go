// Package benchmode has the table of the benchmark's concurrency modes. The flag --concurrency, its help and its
// validation, the quick sweep, the reports and the published results all derive from it. To add a mode, append a row
// to All.
package benchmode

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/callopt"
)

// Mode is a row of the table.
type Mode struct {
	// Name is the value of --concurrency, and identifies the mode in stored results.
	Name string
	// Clerk selects the mode in the clerk, and determines its default backoff and whether it uses locks.
	Clerk callopt.Mode
	// Hint follows the name in the help of --concurrency. A mode with locks may omit it.
	Hint string
	// Label names the mode in a report's legends and sentences, and Note explains it below the first plot.
	Label, Note string
	// Color is that of the published plots. It must equal the color that a report takes from its palette for this row.
	Color string

	// Published includes the mode in the published measurement of contention, whose stored results must then have it.
	Published bool
	// Baseline gives a published mode a search for its best backoff, and a column in the comparison of workloads.
	Baseline bool
}

// Default is the name of the mode that applications use.
const Default = "dependencies"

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
		Name: Default, Clerk: callopt.ModeDependencies, Hint: "adds commit dependencies",
		Label: "dependencies", Color: "#009e73",
		Note: "With dependencies, the default mode, transactions are optimistic, " +
			"but take turns on a hot key instead of aborting each other. " +
			"One that spans shards can prepare before its predecessor is decided.",
		Published: true,
	}, {
		Name: "no-wait", Clerk: callopt.ModeNoWait,
		Label: "no-wait locking", Color: "#b08900",
		Note:      "With no-wait locking, a transaction backs off and retries if a lock is taken.",
		Published: true, Baseline: true,
	}, {
		Name: "wait-die", Clerk: callopt.ModeWaitDie,
		Label: "wait-die locking", Color: "#a11d33",
		Note:      "With wait-die locking, a transaction waits for the locks of younger ones, and otherwise retries.",
		Published: true, Baseline: true,
	}}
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

// Names returns the name of each mode.
func Names(modes []Mode) (names []string) {
	for _, m := range modes {
		names = append(names, m.Name)
	}
	return names
}
