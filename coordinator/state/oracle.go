package state

import (
	"errors"
	"math"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/txn"
)

// Errors of Oracle.Allocate. In all cases no timestamp was issued.
var (
	// errNotLeading means that the replica is not the primary.
	errNotLeading = errors.New("coordinator/state: not leading")
	// ErrMark means that the high-water mark must be raised before the caller retries.
	ErrMark = errors.New("coordinator/state: the high-water mark is too low")
	// errExhausted means that there are no larger timestamps.
	errExhausted = errors.New("coordinator/state: timestamps are exhausted")
	// errCount means that the number of timestamps is zero or too large.
	errCount = errors.New("coordinator/state: a request is for 1 to 65536 timestamps")
)

// The headroom is how far the high-water mark is set ahead of the clock. The mark is raised again when half of it is
// left, so that requests normally do not wait for replication. It is small because the next primary must wait until its
// clock reaches the mark.
const (
	headroomMillisDefault = 600
	// headroomMillisHandover applies for handoverMillis after BeginHandover.
	headroomMillisHandover, handoverMillis = 20, 5000
	// In a slow group the headroom is headroomRounds replication rounds, up to headroomMillisMax.
	headroomRounds, headroomMillisMax = 4, timeouts.BoundAheadMillis
)

// millisMax is the last millisecond that a Timestamp can hold.
const millisMax = math.MaxUint64 >> txn.CounterBits

// Oracle issues timestamps up to the high-water mark while its replica is the primary. A deposed primary may apply its
// successor's marks before it learns of the view change, so the oracle uses only marks that it proposed in its own
// term.
type Oracle struct {
	leading bool
	// mark is the inherited high-water mark, or the newest one confirmed in this term. Invariant: last <= mark.
	mark txn.Timestamp
	// applied is the replicated high-water mark, from any term.
	applied txn.Timestamp
	// last is the largest timestamp that any primary may have issued.
	last txn.Timestamp
	// roundMillis is how long the last mark took to replicate. handoverUntil is when an announced handover counts as
	// failed.
	roundMillis, handoverUntil uint64
}

// NewOracle returns an oracle that issues nothing until Lead.
func NewOracle() *Oracle { return &Oracle{} }

// lead starts a term. mark is the replicated high-water mark after all inherited operations are applied: earlier
// primaries may have issued every timestamp up to it, and none above it.
func (o *Oracle) lead(mark txn.Timestamp) {
	o.leading, o.mark, o.applied, o.handoverUntil = true, mark, mark, 0
	o.last = max(o.last, mark) // rule: AboveInherited
}

// Unissued says that no timestamp above After has been issued, for as long as the replicated high-water mark is Mark.
// That never becomes false, because every primary raises the mark before it issues a timestamp.
type Unissued struct{ After, Mark txn.Timestamp }

// Unissued returns what the last term has left of its high-water mark. It is valid only after StepDown.
func (o *Oracle) Unissued() Unissued { return Unissued{After: o.last, Mark: o.mark} }

// Resume is Lead for a replica that knows what some earlier term has left unissued. It returns the largest timestamp
// that may have been issued.
func (o *Oracle) Resume(mark txn.Timestamp, left Unissued) (last txn.Timestamp) {
	last = min(left.After, mark)
	if left.Mark != mark { // rule: UnissuedAtMark
		last = mark
	}
	o.lead(last)
	o.applied = mark
	return last
}

// Mark returns the limit of the timestamps of this term. Those of other replicas' later terms are above it.
func (o *Oracle) Mark() txn.Timestamp { return o.mark }

// StepDown ends the term.
func (o *Oracle) StepDown() { o.leading = false }

// Applied records that the replicated high-water mark has risen, whichever primary proposed it.
func (o *Oracle) Applied(mark txn.Timestamp) {
	o.applied = max(o.applied, mark) // rule: OwnMark
}

// Raised records that a high-water mark proposed in this term took effect in the same view. Every later term starts
// above it, so the oracle may use it.
func (o *Oracle) Raised(mark txn.Timestamp) { o.mark = max(o.mark, mark) }

// Replicated records how long the last high-water mark took to replicate.
func (o *Oracle) Replicated(millis uint64) { o.roundMillis = millis }

// BeginHandover reduces the headroom for a while, so that the next primary can serve at once. It returns the
// milliseconds until the clock is that close to the current high-water mark.
func (o *Oracle) BeginHandover(nowMillis uint64) (waitMillis uint64) {
	o.handoverUntil = nowMillis + handoverMillis
	left := o.millisToMark(nowMillis)
	return min(left-min(left, o.headroomMillis(nowMillis)), headroomMillisMax)
}

// headroomMillis returns how far ahead of the clock the next high-water mark is set.
func (o *Oracle) headroomMillis(nowMillis uint64) uint64 {
	least := uint64(headroomMillisDefault)
	if nowMillis < o.handoverUntil {
		least = headroomMillisHandover
	}
	return min(max(least, headroomRounds*o.roundMillis), headroomMillisMax)
}

// millisToMark returns the milliseconds until timestamps reach the high-water mark.
func (o *Oracle) millisToMark(nowMillis uint64) uint64 {
	return (o.mark - min(o.mark, max(timestampAt(nowMillis), o.last))).Millis()
}

// Allocate issues count consecutive timestamps, starting at first. They correspond to the clock's time; or, if that
// time was already reached or passed, they directly follow the last timestamps. If a clock stops, jumps back or is
// behind that of an earlier primary, or if all counter values of a millisecond are used, the timestamps simply run
// ahead of the clock.
func (o *Oracle) Allocate(nowMillis uint64, count uint32) (first txn.Timestamp, err error) {
	if !o.leading { // rule: OwnTerm
		return 0, errNotLeading
	}
	if count == 0 || count > txn.TimestampsMax { // rule: Count
		return 0, errCount
	}
	first = timestampAt(nowMillis)
	if first <= o.last { // rule: Increasing
		first = o.last + 1
	}
	last := first + txn.Timestamp(count) - 1
	if first == 0 || last < first { // rule: Range
		return 0, errExhausted
	}
	if last > o.mark { // rule: BelowMark
		return 0, ErrMark
	}
	o.last = last
	return first, nil
}

// Ready reports whether the largest possible request could be served at the clock's time.
func (o *Oracle) Ready(nowMillis uint64) bool {
	largest := max(timestampAt(nowMillis), o.last) + txn.TimestampsMax
	return o.leading && (o.mark == math.MaxUint64 || largest >= o.last && largest <= o.mark)
}

// NeedMark returns the high-water mark to propose, if a new one is needed now. It is always above the replicated mark,
// because a lower one would have no effect.
func (o *Oracle) NeedMark(nowMillis uint64) (mark txn.Timestamp, need bool) {
	if !o.leading {
		return 0, false
	}
	base, ahead := max(timestampAt(nowMillis), o.last), o.headroomMillis(nowMillis)
	if left := base + timestampAt(ahead/2); left >= base && left <= o.mark {
		return 0, false
	}
	mark = base + timestampAt(ahead)
	if mark < base {
		mark = math.MaxUint64
	}
	if mark <= o.applied && o.applied < math.MaxUint64 {
		mark = o.applied + 1 // an earlier proposal of this term had an unknown outcome
	}
	return mark, mark > o.mark
}

// MillisToNextMark returns the milliseconds until a new high-water mark is needed, assuming that few timestamps are issued.
func (o *Oracle) MillisToNextMark(nowMillis uint64) uint64 {
	left := o.millisToMark(nowMillis)
	return min(left-min(left, o.headroomMillis(nowMillis)/2)+1, headroomMillisDefault)
}

// timestampAt returns the first timestamp of a millisecond, or of the last possible millisecond if the clock is beyond
// it.
func timestampAt(millis uint64) txn.Timestamp { return txn.TimestampAt(min(millis, millisMax)) }
