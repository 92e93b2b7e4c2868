// Package health defines a healthy replica: one that its group can rely on if another fails now.
//
// A node evaluates its own replicas (package local), and gives the same result to /readyz, to viewline status and, in
// its heartbeats, to the planner, which also decides viewline nodes stop. Those that see a whole group also require
// that the replica responds, and measure its lag against the other members.
package health

import (
	"cmp"
	"fmt"
)

const (
	// LagMax is the largest lag, in operations, of a healthy replica. A loaded group commits thousands per second.
	LagMax = 10_000
	// stalenessMaxMillis detects a backup that is isolated, which stays in its view and shows no lag. Its primary
	// refreshes the bound several times a second.
	stalenessMaxMillis = 5000
)

// Replica is what is known about a replica.
type Replica struct {
	// Failure, State and Reason are as in replication.Status. A full disk is a Reason if it stops operations,
	// and otherwise sets DiskFull.
	Failure, State, Reason string
	DiskFull               bool
	// Condition has the replica's sickness or, without a Problem, the cause of Failure or Reason.
	Condition Condition
	// IdlePrimary is set for a primary that does not serve.
	IdlePrimary bool
	Lag         uint64
	// StalenessMillis bounds the age of a backup's state. NeverCurrent is set until it has such a bound.
	StalenessMillis uint64
	NeverCurrent    bool
}

// Problem returns zero values for a healthy replica. Otherwise problem is the rest of a sentence that begins with the
// replica's name.
func (r Replica) Problem() (cause Cause, problem string) {
	given := cmp.Or(r.Condition.Cause, Other)
	switch {
	case r.Failure != "" && given.IsSickness():
		return Other, "has stopped: " + r.Failure
	case r.Failure != "":
		return given, "has stopped: " + r.Failure
	case r.Condition.Problem != "":
		return given, r.Condition.Problem
	case r.State != "normal" && r.Reason != "":
		return given, "is " + r.State + ": " + r.Reason
	case r.State != "normal":
		return Other, "is in state " + r.State
	case r.Reason != "":
		return Other, "is rejecting operations: " + r.Reason
	case r.IdlePrimary:
		return Other, "is the primary, but is not serving: it is waiting for a majority or for the coordinator"
	case r.Lag > LagMax:
		return Other, fmt.Sprintf("lags by %d operations", r.Lag)
	case r.NeverCurrent:
		return Other, "has not caught up with a primary since it started"
	case r.StalenessMillis > stalenessMaxMillis:
		return PrimaryUnheard, fmt.Sprintf("has not heard from its primary for %d s", r.StalenessMillis/1000)
	case r.DiskFull:
		return DiskFull, "may be unable to save its votes and its log: the disk is full"
	default:
		return "", ""
	}
}
