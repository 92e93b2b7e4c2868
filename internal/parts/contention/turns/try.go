package turns

import "github.com/viewline/viewline/txn"

// A call that holds keys at one shard while it waits at another makes others wait for a waiter, and such chains leave
// most keys idle. So the first read of a run takes its keys at all shards together, or holds none:
//
//  1. It reads at all shards without waiting. This is a try.
//  2. If a key is busy, it releases the others, and waits at that shard alone.
//  3. When its turn comes there, it tries the other shards again.
//
// A call without tries waits at all shards in the order of age.

const (
	// triesMax limits the tries and runs of a call before it keeps the order of age.
	triesMax = 16
	// A call tries only in the first 1/tryShare of its time, because each try can cost it the turn of another call.
	tryShare = 4
)

// readMode says how the requests of a read wait.
type readMode uint8

const (
	waitEverywhere readMode = iota
	// learn does not wait. At a busy key, the run continues without a turn.
	learn
	try
	waitAtOneShard
)

// Blockage is what has blocked the requests of a read or a wait. The zero value means nothing.
type Blockage struct {
	Shard txn.ShardID
	// Queued is set if the call is still in a queue, and HotKey if Shard has removed it from the queue of that key.
	Queued bool
	HotKey []byte
}

// Found reports whether a request was blocked.
func (b Blockage) Found() bool { return b.Queued || b.HotKey != nil }

// Scope selects some of the keys of a read.
type Scope uint8

// The scopes of a Step.
const (
	NoKeys Scope = iota // the read is complete
	AllKeys
	KeysAtShard
	KeysElsewhere
)

// Step is what the driver does after the responses to a read or a wait.
type Step struct {
	// Refuse is set if the call fails, because it could not finish in time. Waited is then its time in queues.
	Refuse bool
	Waited int64
	// Release is set if Call.Release must come first.
	Release bool
	// Read and Shard select the keys to read next.
	Read  Scope
	Shard txn.ShardID
}

// Reads reports whether the step reads the keys of a shard.
func (s Step) Reads(shard txn.ShardID) bool {
	switch s.Read {
	case KeysAtShard:
		return shard == s.Shard
	case KeysElsewhere:
		return shard != s.Shard
	default:
		return s.Read == AllKeys
	}
}

// AfterRead continues a read whose requests have taken a round trip, besides their wait.
func (c *Call) AfterRead(blocked Blockage, waited, roundTrip int64, at Moment) Step {
	c.Waited(waited)
	c.record.readTrip = roundTrip
	if len(c.record.keys) > c.record.firstRound {
		c.record.laterReads += roundTrip
	}
	switch mode := c.run.mode; {
	case mode == learn && blocked.HotKey != nil:
		c.record.lostAt = string(blocked.HotKey)
		if blocked.Queued {
			return Step{Release: true, Read: AllKeys}
		}
		return Step{Release: true}
	case mode == try && blocked.HotKey != nil && !blocked.Queued:
		c.tries++
		c.run.mode = waitAtOneShard
		c.run.busyShard = blocked.Shard
		return Step{Release: true, Read: KeysAtShard, Shard: blocked.Shard}
	case blocked.Found() && !c.waitsAgain(blocked, at):
		return Step{Refuse: true, Waited: c.record.waited}
	case mode == waitAtOneShard && blocked.Found() && c.hasTry(at):
		return Step{Read: KeysAtShard, Shard: c.run.busyShard}
	case mode == waitAtOneShard && c.hasTry(at):
		c.run.mode = try
		c.Waited(roundTrip)
		return Step{Read: KeysElsewhere, Shard: c.run.busyShard}
	case mode == waitAtOneShard, blocked.Found():
		c.run.mode = waitEverywhere
		return Step{Read: AllKeys}
	default:
		return Step{}
	}
}

// hasTry reports whether the call may still give up its keys. A try costs a round trip, so the call has one for
// each round trip that its function takes. A shard accepts its priority again only while that is recent.
func (c *Call) hasTry(at Moment) bool {
	trips := c.record.lastTrips
	if !c.isRetry() {
		trips = c.usualWork().trips
	}
	age := at.Now - c.priority
	isRecent := age < reservationMax && (at.Deadline == 0 || age < (at.Deadline-c.priority)/tryShare)
	if c.tries+int64(c.retries) >= min(trips, triesMax) || !isRecent { // rule: TriesEnd
		return false
	}
	return c.canWasteRuns(at)
}
