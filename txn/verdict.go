package txn

import "github.com/viewline/viewline/internal/base/enum"

// Status is the state of an attempt at one shard.
type Status uint8

// The statuses. Prepared, Committed, Aborted and Forgotten come from the shard's log. Refused does not: this copy
// of the request had no effect, but another copy may still have one.
const (
	StatusUnknown Status = iota
	StatusPrepared
	StatusCommitted
	StatusAborted
	StatusRefused
	StatusForgotten
)

// String returns the status's name.
func (s Status) String() string {
	names := [...]string{"unknown", "prepared", "committed", "aborted", "refused", "forgotten"}
	return enum.Name(s, names[:], "status %d")
}

// Reason says why an attempt was rejected or aborted.
type Reason uint8

// The reasons. Their values are part of the wire format.
const (
	ReasonNone           Reason = iota
	TooOld                      // the timestamp is at or below the shard's threshold or floor
	NeedsNewerTimestamp         // the attempt may pass with a later timestamp
	StaleRead                   // a key or range that was read has changed
	ConflictWithPrepared        // an earlier undecided transaction writes a key that was read
	ReadByLater                 // a key to be written was read at a later timestamp
	Fenced                      // a Fence or AbortTxn ended the attempt
	OtherLead                   // the primary's term has changed, or it cannot admit the attempt right now
	WrongShard                  // the shard does not serve one of the keys
	Forgotten                   // the attempt is at or below the record horizon
	Limit                       // the shard is at a limit; see Verdict.Detail and Verdict.Exceeded
	Superseded                  // another attempt of the transaction has replaced this one
	Invariant                   // the request is malformed or contradicts the log
	ConditionFailed             // a Condition does not hold
	Unfit                       // an atomic operation does not fit the key's value; see WriteEntry.Apply

	ReasonMax = Unfit // the last one
)

// String returns the reason's name.
func (r Reason) String() string {
	names := [...]string{
		"none", "too old", "needs newer timestamp", "stale read", "conflict with prepared", "read by later", "fenced",
		"other lead", "wrong shard", "forgotten", "limit", "superseded", "invariant",
		"condition failed", "change does not fit",
	}
	return enum.Name(r, names[:], "reason %d")
}

// Retimeable reports whether the transaction's reads may still be valid, so that the clerk can retry with a new
// timestamp without running the transaction's function again.
func (r Reason) Retimeable() bool {
	return r == TooOld || r == NeedsNewerTimestamp || r == ReadByLater || r == OtherLead || r == Limit
}

// Verdict is a shard's response about one attempt.
type Verdict struct {
	Status Status
	Reason Reason
	// Attempt is the attempt that the verdict concerns. In the response to a fence by id, it may have a timestamp that
	// the sender did not know.
	Attempt Attempt
	// OIDs are all keys to which Reason applies.
	OIDs []string
	// Other is the conflicting transaction, if there is one.
	Other Attempt
	Shard ShardID
	View  uint64
	// Op is the log position of the verdict, or 0 if nothing was logged.
	Op OpNumber
	// Participants is set in the response to a fence if the shard knows the attempt.
	Participants []ShardID
	// Detail describes the limit and the cause when the primary refuses with Limit. Clerks get it as an error.
	Detail string
	// Slowed is set with Detail if the transaction must wait until data have moved from memory to disk.
	Slowed bool
	// Exceeded is set instead of Detail if a retry would exceed the limit too.
	Exceeded *LimitError
}

// Logged reports whether the verdict is a decision in the log, which no copy of the request can change.
func (v Verdict) Logged() bool { return v.Op != 0 }
