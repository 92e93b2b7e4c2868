// Package state holds the coordinator's state: the shard map, the mark (an upper bound for all timestamps), the
// oracle that issues timestamps below the mark, and the time that the timestamps follow.
//
// State is replicated: every replica applies the same operations in the same order. Oracle is volatile and used
// only by the primary. It never issues a timestamp above the replicated mark, and a new primary starts above the
// mark that it inherited. So timestamps increase across changes of primary, although no single timestamp is logged.
// The new primary first waits until its clock reaches that mark, so with correct clocks no timestamp is ahead of real time.
//
// Timestamps must follow real time, because shards use them to decide what to forget. Time advances from the
// inherited mark with a monotonic clock, and stays between two bounds: a majority of the members' clocks has
// reached the lower one, and a majority has not passed the upper one. The primary's own clock is used only if it is
// within ten seconds of these bounds. Therefore a single wrong clock, fast or slow, on the primary or elsewhere,
// has no lasting effect. If the whole cluster was off for a week, timestamps are current again as soon as the
// clocks of a majority are known. As long as too few are known, for example with members of older versions,
// timestamps continue from where they were. A group with one member trusts its own clock. Timestamps that are ahead
// of the real time by up to ten seconds wait for it; further ahead, they advance an eighth slower until the real
// time catches up, so that shards never stop forgetting.
//
// The package has no clock and no goroutine; the time is an argument. A State and an Oracle must be used by one
// goroutine at a time; a validated Map is immutable. Only the coordinator imports this package.
package state
