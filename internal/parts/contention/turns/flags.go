package turns

const (
	// optimisticRuns is the number of runs in which writers do not wait for the keys that a call only reads.
	optimisticRuns = 3
	// A run on several shards is not optimistic if it writes at least 1/writerShare of its keys.
	writerShare = 3
)

// Place is where a request joins the queues.
type Place uint8

// The places of a request.
const (
	PlaceByAge Place = iota // see Flags.Priority
	PlaceFirst
	PlaceNone // the read neither waits nor reserves
)

// Flags tells a shard how to queue a request.
type Flags struct {
	Place Place
	// Priority is the time that decides the call's place by age.
	Priority int64
	// ReserveAll also reserves the keys that are not contended.
	ReserveAll bool
	// Optimistic lets writers ignore the keys that the run only reads.
	Optimistic bool
	// LastWait promises that the run waits at no other shard.
	LastWait bool
	// KeepsTurn asks the shard not to pass on the turn when it accepts its part of a commit. Another shard may need a
	// further attempt. The driver releases the reservations instead.
	KeepsTurn bool
	// If LimitsWait is set, the request waits for at most WaitMax, which may be negative.
	LimitsWait bool
	WaitMax    int64
	// Extension lengthens the timeout of the reservation.
	Extension int64
}

// Request notes that a request is about to be sent, and returns its flags.
func (c *Call) Request(isRead bool, at Moment) Flags {
	flags := Flags{Priority: c.priority, ReserveAll: c.isRetry(), KeepsTurn: c.keepsTurn()}
	flags.Extension = min(c.turnLength(at)+2*c.record.transit, reservationMax) // rule: TimeoutCoversTurn
	if c.options.IsRenewal && at.Now-c.priority >= c.options.RenewalDelay {    // rule: LateRenewalGoesFirst
		flags.Place = PlaceFirst
	}
	if !c.record.usesIntents { // rule: IntentKeepsOrder (true)
		flags.Optimistic = c.isOptimistic(at) // rule: ReadsAreOptimistic
		flags.LastWait = c.run.lastWait && !c.run.unqueued
	}
	switch {
	case isRead && c.run.unqueued: // rule: LostTurnReservesNothing
		flags.Place = PlaceNone
	case isRead && (c.run.mode == learn || c.run.mode == try):
		flags.LimitsWait = true
	case c.options.IsRenewal && flags.Place == PlaceByAge: // rule: LateRenewalGoesFirst
		flags.LimitsWait = true // a request that waits keeps its place, also while the clerk holds it back
		flags.WaitMax = c.priority + c.options.RenewalDelay - at.Now
	case at.Deadline != 0:
		flags.LimitsWait = true
		flags.WaitMax = c.timeToWait(at)
	}
	return flags
}

// keepsTurn is Flags.KeepsTurn. After a slow commit, the next call would also compete with it for the link.
func (c *Call) keepsTurn() bool { return c.isStrict() || c.record.transit > 0 }

func (c *Call) isOptimistic(at Moment) bool {
	run := c.retries
	if c.run.isCommitting { // a rejection begins the turn of the next run
		run++
	}
	switch {
	case run >= optimisticRuns: // rule: OptimismEnds
	case !c.run.atOneShard && writerShare*len(c.record.writes) >= len(c.record.keys): // rule: WriterIsProtected
	case c.record.endedEarly: // rule: OptimismNeedsWrites
	default:
		return c.canWasteRuns(at)
	}
	return false
}
