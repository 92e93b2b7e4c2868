package state

import (
	"errors"
	"math"

	"github.com/viewline/viewline/txn"
)

// Errors of Oracle.Allocate. In all cases no timestamp was issued.
var (
	// ErrNotLeading: the oracle does not lead.
	ErrNotLeading = errors.New("coordinator/state: not leading")
	// ErrMark: the mark must be raised first; try again after that.
	ErrMark = errors.New("coordinator/state: the mark is too low")
	// ErrExhausted: there are no larger timestamps.
	ErrExhausted = errors.New("coordinator/state: timestamps are exhausted")
	// ErrCount: the number of timestamps is zero or too large.
	ErrCount = errors.New("coordinator/state: a request is for 1 to 65536 timestamps")
)

// How far the mark is set ahead of the clock, in milliseconds. It is raised again when half of that is left, so that normally no
// request waits for a replication round. The next primary waits until its clock reaches the mark, so the distance is short.
const (
	headroomMillisDefault = 600
	// headroomMillisHandover applies for handoverMillis after BeginHandover.
	headroomMillisHandover, handoverMillis = 20, 5000
	// A slow group sets the mark aheadRounds replication rounds ahead, up to aheadMillisMax.
	headroomRounds, headroomMillisMax = 4, 3000
)

// millisMax is the last millisecond that a Timestamp can hold.
const millisMax = math.MaxUint64 >> txn.CounterBits

// Oracle issues timestamps while its replica leads. A replica that has lost its role may apply marks of its
// successor before it hears of the change, so the oracle uses only marks that its own lead proposed.
type Oracle struct {
	leading bool
	// mark is the inherited mark, or the newest one that this lead proposed and saw applied. Invariant: last <=
	// mark.
	mark txn.Timestamp
	// applied is the replicated mark, proposed by any lead.
	applied txn.Timestamp
	// last is the largest timestamp that any primary may have issued.
	last txn.Timestamp
	// roundMillis is how long the last mark took to replicate. handoverUntil is when an announced handover counts as failed.
	roundMillis, handoverUntil uint64
}

// NewOracle returns an oracle that does not lead.
func NewOracle(Options) *Oracle { return &Oracle{} }

// Lead begins to lead. mark is the replicated mark after all inherited operations are applied: earlier primaries
// may have issued every timestamp up to it, and none above it.
func (o *Oracle) Lead(mark txn.Timestamp) {
	o.leading, o.mark, o.applied, o.handoverUntil = true, mark, mark, 0
	o.last = max(o.last, mark) // rule: AboveInherited
}

// Unlead stops leading.
func (o *Oracle) Unlead() { o.leading = false }

// Applied records that the replicated mark has risen, whichever lead proposed it.
func (o *Oracle) Applied(mark txn.Timestamp) {
	o.applied = max(o.applied, mark) // rule: OwnMark
}

// Raised records that a mark proposed by this lead took effect in its own view, so that a later lead starts above
// it.
func (o *Oracle) Raised(mark txn.Timestamp) { o.mark = max(o.mark, mark) }

// Replicated records how long the last mark took from its proposal to its result.
func (o *Oracle) Replicated(millis uint64) { o.roundMillis = millis }

// BeginHandover keeps the mark close to the clock for a while, so that the next primary can serve at once. It returns after how
// many milliseconds the present mark is that close.
func (o *Oracle) BeginHandover(nowMillis uint64) (waitMillis uint64) {
	o.handoverUntil = nowMillis + handoverMillis
	left := o.millisToMark(nowMillis)
	return min(left-min(left, o.headroomMillis(nowMillis)), headroomMillisMax)
}

// headroomMillis returns how far ahead of the clock the next mark is set.
func (o *Oracle) headroomMillis(nowMillis uint64) uint64 {
	least := uint64(headroomMillisDefault)
	if nowMillis < o.handoverUntil {
		least = headroomMillisHandover
	}
	return min(max(least, headroomRounds*o.roundMillis), headroomMillisMax)
}

// millisToMark returns the milliseconds until the mark is reached.
func (o *Oracle) millisToMark(nowMillis uint64) uint64 {
	return (o.mark - min(o.mark, max(timestampAt(nowMillis), o.last))).Millis()
}

// Allocate issues count consecutive timestamps, starting at first. They correspond to the clock's time; or, if that
// time was already reached or passed, they directly follow the last timestamps. If a clock stops, jumps back or is
// behind that of an earlier primary, or if all counter values of a millisecond are used, the timestamps simply run
// ahead of the clock.
func (o *Oracle) Allocate(nowMillis uint64, count uint32) (first txn.Timestamp, err error) {
	if !o.leading { // rule: OwnLead
		return 0, ErrNotLeading
	}
	if count == 0 || count > txn.TimestampsMax { // rule: Count
		return 0, ErrCount
	}
	first = timestampAt(nowMillis)
	if first <= o.last { // rule: Increasing
		first = o.last + 1
	}
	last := first + txn.Timestamp(count) - 1
	if first == 0 || last < first { // rule: Range
		return 0, ErrExhausted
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

// NeedMark returns the mark to propose next, if a new one is needed now. It is always above the replicated mark,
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
		mark = o.applied + 1 // the result of one of this lead's own operations was unknown
	}
	return mark, mark > o.mark
}

// Rest returns after how many milliseconds a new mark is needed, if few timestamps are issued until then.
func (o *Oracle) Rest(nowMillis uint64) uint64 {
	left := o.millisToMark(nowMillis)
	return min(left-min(left, o.headroomMillis(nowMillis)/2)+1, headroomMillisDefault)
}

// timestampAt returns the first timestamp of a millisecond, or of the last possible millisecond if the clock is beyond it.
func timestampAt(millis uint64) txn.Timestamp { return txn.TimestampAt(min(millis, millisMax)) }
