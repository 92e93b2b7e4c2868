// Package alternate compares two running systems in short turns. A machine's speed drifts within seconds, so whole runs
// that follow each other cancel little of it. The comparisons of releases, of backends and with other stores use this
// schedule. It does not suit a load whose calls outlast a turn, such as optimistic transactions on hot keys.
//
// The turns of a Pair share the placement of its keys, primaries and files, so a Pair gives one sample of a ratio.
//
// bench/peers/compare copies this package into the trees of earlier commits, so it imports only the standard library.
package alternate

import "time"

const (
	// turnTime is the intended length of a turn's timed part. It is short compared with the machine's drift, and a node
	// that rests for two turns does not yet lower its GOMAXPROCS.
	turnTime = 200 * time.Millisecond
	// operationsPerCallerMin keeps the start and the end from dominating a turn of a slow load.
	operationsPerCallerMin = 4
	// leadInDivisor is the ratio of a turn's timed operations to its lead-in.
	leadInDivisor = 8
	// blockTurns is the number of turns in a block.
	blockTurns = 4
)

// First returns the side that goes first in a round. The sides alternate in that.
func First(round int) int { return round % 2 }

// turnOrder returns the sides that take the turns of a block. A steady drift affects both alike.
func turnOrder(round int) [blockTurns]int {
	first := First(round)
	return [...]int{first, 1 - first, 1 - first, first}
}

// speed is the number of timed operations so far, and the time that they took.
type speed struct {
	operations int
	elapsed    time.Duration
}

func (s speed) plus(other speed) speed {
	return speed{s.operations + other.operations, s.elapsed + other.elapsed}
}

// turnSize returns a turn whose timed part lasts about this long.
func (s speed) turnSize(callers int, length time.Duration) Request {
	timed := operationsPerCallerMin * callers
	if s.elapsed > 0 {
		timed = max(timed, int(time.Duration(s.operations)*length/s.elapsed))
	}
	return Request{LeadIn: max(callers, timed/leadInDivisor), Timed: timed}
}
