// Package state is the coordinator's logic: the replicated shard map, users and settings (state.go), the timestamp
// oracle (oracle.go; start reading there), and the clock that timestamps follow (clock.go).
//
// This is an implementation package. Applications run a store with package cluster.
//
// # Timestamps
//
// [State] holds a replicated high-water mark. [Oracle] is volatile and runs only on the primary. It never issues a
// timestamp above the mark, and a new primary starts above the mark that it inherited. So timestamps increase across
// failovers although none is logged. The new primary first waits until its clock reaches the inherited mark, so with
// correct clocks no timestamp is ahead of real time.
//
// # Clocks
//
// Timestamps must follow real time, because shards use them to decide what to garbage-collect. [Time] advances from
// the inherited mark with a monotonic clock, and stays between two bounds: a majority of the members' clocks has
// reached the lower one, and a majority has not passed the upper one. The primary's own clock is used only if it is
// within ten seconds of these bounds. As a result:
//
//   - A single wrong clock, fast or slow, on the primary or elsewhere, has no lasting effect.
//   - After the whole cluster was down, timestamps are current again as soon as a majority's clocks are known.
//   - While too few clocks are known, for example with members of older releases, timestamps continue from where they
//     were. A group of one member trusts its own clock.
//   - Timestamps that are up to ten seconds ahead of real time pause until it catches up. Further ahead, they advance
//     an eighth slower than real time, so that garbage collection never stops.
//
// The package has no clock or goroutine; the time is an argument. A State and an Oracle must be used by one goroutine
// at a time. A validated Map is immutable.
package state
