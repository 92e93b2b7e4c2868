package main

import "time"

const (
	// turnTime is the intended length of a turn. It is short compared with the machine's drift, and a node that rests
	// for two turns does not yet lower its GOMAXPROCS.
	turnTime = 200 * time.Millisecond
	// operationsPerCallerMin keeps the start and the end from dominating a turn of a slow load.
	operationsPerCallerMin = 4
	// leadInDivisor is the ratio of a turn's timed operations to its lead-in.
	leadInDivisor = 8
)

// turnOrder returns the builds that take the four turns of a block. A steady drift affects both alike. The order is
// inverted in every other pair of clusters.
func turnOrder(pair int) [4]int {
	first := pair % 2
	return [4]int{first, 1 - first, 1 - first, first}
}

// turnSize returns the operations of a turn, given how long earlier ones took. Turns have equal work instead of equal
// time, so that the faster build does not accumulate more versions, log entries and checkpoints.
func turnSize(callers, operations int, elapsed time.Duration) (leadIn, timed int) {
	timed = operationsPerCallerMin * callers
	if elapsed > 0 {
		timed = max(timed, int(time.Duration(operations)*turnTime/elapsed))
	}
	return max(callers, timed/leadInDivisor), timed
}
