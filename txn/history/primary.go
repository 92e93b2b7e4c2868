package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// Primary is the state that only the primary has, in memory: the operations in flight, the timestamps of snapshot
// reads, and the waiting requests. It must be used by the same goroutine as its State. A State has at most one
// Front, the last one created.
type Primary struct {
	state   *State
	options PrimaryOptions

	term          uint64                        // the number of the Lead under which the front serves; 0 when it does not
	inFlight      line                          // passed pre-validation, not yet applied
	copies        map[txn.Attempt][]*pendingTxn // of what is in flight
	admitted      uint64                        // the number of operations admitted so far; numbers the members of the list
	proposedOp    txn.OpNumber                  // see Reached
	lastOperation Operation                     // see Operation
	commits       uint64                        // the decided CommitOnePhase that were admitted under this Lead
	commitLost    bool                          // see lacksOne
	pendingFences map[txn.Attempt]int           // how many operations are on their way that end it; see Ending
	closed        txn.Timestamp                 // see Close
	shardAssigned map[txn.Attempt]bool          // what AdmitNow has admitted and is in flight, with the timestamp that stands for it

	// keyReads has the largest snapshot reader of each object, and in format 2 every reader.
	keyReads   keyReadTimestamps
	rangeReads rangeReadTimestamps // the readers of ranges

	waits       waitTable
	unreachable map[txn.ShardID]bool // shards that do not answer
	maxObserved txn.Timestamp        // see Met
}

// NewPrimary returns the front of a state. It does not serve until Lead is called. The error is an ErrOptions.
func NewPrimary(state *State, options PrimaryOptions) (*Primary, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	p := &Primary{state: state, options: options.withDefaults()}
	p.waits = newWaitTable(p.isBlocking)
	state.primary = p
	p.reset()
	return p, nil
}

func (p *Primary) reset() {
	objects := newObjectTable()
	objects.order = nil
	if p.state.primary == p {
		p.state.line.useObjects(objects)
	}
	p.inFlight = newLine(objects)
	p.inFlight.inFlight, p.inFlight.indexed = true, true
	p.copies = map[txn.Attempt][]*pendingTxn{}
	p.proposedOp = 0
	p.commits, p.commitLost, p.pendingFences, p.closed, p.shardAssigned = 0, false, map[txn.Attempt]int{}, 0, map[txn.Attempt]bool{}
	p.keyReads, p.rangeReads = newKeyReadTimestamps(objects, p.options.SnapStampsMax), newRangeReadTimestamps(p.options.RangeStampsMax)
}

// StartServing starts service under the Lead operation with this number, which must be this primary's own and have just
// been applied. If it is not the state's current Lead, the method changes nothing and returns false.
//
// The in-flight list and the snapshot stamps start empty: operations in flight under an earlier Lead no longer have
// any effect, and the floor of this Lead covers earlier snapshot reads. This requires that the caller logged the
// Lead in its current view, with a floor that it fetched in that view before it served anything. Requests that
// still wait under an earlier Lead are released.
func (p *Primary) StartServing(number uint64) bool {
	if number == 0 || number != p.state.term {
		return false
	}
	p.StopServing()
	p.term = number
	return true
}

// StopServing ends service and releases all waiting requests.
func (p *Primary) StopServing() {
	p.term = 0
	p.reset()
	p.waits.releaseAll()
}

// Serving reports whether the front serves and its Lead is still the state's.
func (p *Primary) Serving() bool { return p.term != 0 && p.term == p.state.term }

// Term returns the number of the Lead under which the front serves, or 0 when it does not.
func (p *Primary) Term() uint64 { return p.term }

// MaxObserved returns the largest timestamp that this primary has met. Objects that have expired at it are absent in the newest state. So
// who was refused because of that sees it when it reads again.
func (p *Primary) MaxObserved() txn.Timestamp {
	return max(p.maxObserved, p.state.floor, p.state.threshold)
}

// Observe raises Met to a timestamp that the coordinator has issued.
func (p *Primary) Observe(ts txn.Timestamp) { p.maxObserved = max(p.maxObserved, ts) }

// RecordSnapshotRead records that the objects are read as of r. The order must be: RaiseSnapStamps, wait for writers,
// read. In any other order a writer could get in between.
func (p *Primary) RecordSnapshotRead(oids []string, r txn.Timestamp) {
	p.maxObserved = max(p.maxObserved, r)
	for _, oid := range oids {
		p.keyReads.raise(oid, r)
	}
}

// ReadTimestampCount returns how many objects have a read stamp at the primary.
func (p *Primary) ReadTimestampCount() int { return p.keyReads.byTS.len() }

// BlockersAt returns the prepared and in-flight transactions that write one of the objects with a timestamp up to
// r, in ascending timestamp order. A snapshot read at r must wait for them.
func (p *Primary) BlockersAt(oids []string, r txn.Timestamp) []txn.Attempt {
	var blockers []txn.Attempt
	note := func(m *pendingTxn) bool {
		blockers = append(blockers, m.txn.Attempt)
		return true
	}
	for _, oid := range oids {
		access := p.state.line.accessOf(oid)
		eachBetween(access.prepared.writers, 0, r, note)
		eachBetween(access.inFlight.writers, 0, r, note) // rule: InFlight
	}
	slices.SortFunc(blockers, compareAttempts)
	return slices.Compact(blockers)
}

// Blockers is BlockersAt without an upper timestamp.
func (p *Primary) Blockers(oids []string) []txn.Attempt {
	return p.BlockersAt(oids, txn.Timestamp(^uint64(0)))
}

// InFlight returns how many operations are in flight.
func (p *Primary) InFlight() int { return p.inFlight.len() }

// IsUndecided reports whether an attempt is prepared or in flight.
func (p *Primary) IsUndecided(attempt txn.Attempt) bool {
	return len(p.copies[attempt]) > 0 || p.state.IsPrepared(attempt)
}
