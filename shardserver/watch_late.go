package shardserver

import (
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/txn"
)

const (
	// A late writer is remembered for a second plus lateMemoryFactor times its age, up to lateMemoryMax. Writers like it
	// thus lose about one attempt in that many.
	lateMemoryFactor = 100
	lateMemoryMax    = 2 * defaultThresholdLag
	// lateWritersMax and lateBytesMax limit the number of writers whose keys are listed, and the size of those keys.
	lateWritersMax = 64
	lateBytesMax   = txn.TxnBytesMax
)

// lateWriters remembers the transactions that have arrived below a mark or the threshold. The watches of their keys
// trail the present, so that they overtake neither the retries nor the next writers like them. It reads no clock.
type lateWriters struct {
	listed []lateWriter // descending by until
	// merged stands for all other writers, whose keys are in mergedRange.
	merged      trail
	mergedRange txn.Range
}

type lateWriter struct {
	trail
	keys  []string // sorted
	bytes int
	claim uint64
}

// lateArrival is an attempt that has arrived late.
type lateArrival struct {
	writes   []txn.WriteEntry // at least one
	claim    uint64
	age      time.Duration
	anyRange bool // the watches of all keys must trail; see history.Primary.OvertakenByWatch
}

// trail says how far watches stay behind the present, and until when.
type trail struct {
	lag   time.Duration
	until time.Time
}

func (t *trail) extend(other trail) {
	t.lag = max(t.lag, other.lag)
	t.until = laterOf(t.until, other.until)
}

func (l *lateWriters) record(now time.Time, arrival lateArrival) {
	l.expire(now)
	writer := lateWriter{claim: arrival.claim, trail: trail{
		lag:   withMargin(arrival.age) + time.Millisecond, // the resolution of an age
		until: now.Add(min(time.Second+lateMemoryFactor*arrival.age, lateMemoryMax)),
	}}
	if arrival.anyRange {
		l.merge(writer.trail, txn.Range{})
		return
	}
	for _, write := range arrival.writes {
		writer.keys = append(writer.keys, strings.Clone(write.OID)) // do not retain the request
		writer.bytes += len(write.OID)
	}
	l.insert(writer)
}

// expect extends the trail of a listed writer that has announced the transit time of its next attempt.
func (l *lateWriters) expect(now time.Time, claim uint64, transit time.Duration) {
	i := slices.IndexFunc(l.listed, func(writer lateWriter) bool { return writer.claim == claim })
	if i < 0 {
		return
	}
	writer := l.listed[i]
	writer.extend(trail{lag: transit, until: now.Add(transit)})
	l.listed = slices.Delete(l.listed, i, i+1)
	l.insert(writer)
}

func (l *lateWriters) insert(writer lateWriter) {
	position, _ := slices.BinarySearchFunc(l.listed, writer.until, func(other lateWriter, until time.Time) int {
		return until.Compare(other.until)
	})
	l.listed = slices.Insert(l.listed, position, writer)
	l.shrink()
}

// shrink merges the writers beyond the limits. If they were forgotten, they could starve.
func (l *lateWriters) shrink() {
	kept := 0
	bytes := 0
	for _, writer := range l.listed {
		bytes += writer.bytes
		if kept < lateWritersMax && bytes <= lateBytesMax {
			kept++
		} else {
			l.merge(writer.trail, txn.Range{From: writer.keys[0], To: txn.Successor(writer.keys[len(writer.keys)-1])})
		}
	}
	l.listed = slices.Delete(l.listed, kept, len(l.listed))
}

func (l *lateWriters) merge(t trail, keys txn.Range) {
	if l.merged.lag == 0 {
		l.mergedRange = keys
	}
	l.merged.extend(t)
	l.mergedRange.From = min(l.mergedRange.From, keys.From)
	if keys.To == "" || !l.mergedRange.Contains(keys.To) {
		l.mergedRange.To = keys.To
	}
}

func (l *lateWriters) expire(now time.Time) {
	l.listed = slices.DeleteFunc(l.listed, func(writer lateWriter) bool { return now.After(writer.until) })
	if now.After(l.merged.until) {
		l.merged = trail{}
	}
}

// lagOf returns how far a watch of these ranges must trail.
func (l *lateWriters) lagOf(now time.Time, ranges []txn.Range) (lag time.Duration) {
	l.expire(now)
	overlaps := func(r txn.Range) bool { return r.Contains(l.mergedRange.From) || l.mergedRange.Contains(r.From) }
	if slices.ContainsFunc(ranges, overlaps) {
		lag = l.merged.lag
	}
	for _, writer := range l.listed {
		if writer.lag > lag && containsAny(ranges, writer.keys) {
			lag = writer.lag
		}
	}
	return lag
}
