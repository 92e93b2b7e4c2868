package history

import (
	"slices"

	"github.com/viewline/viewline/txn"
)

// watchSpansMax fits one range of each watch of a clerk. Watches have their own table of read timestamps, so that they
// do not make that of the scans overflow.
const watchSpansMax = 2*txn.WatchesMax + 1

// Changes is State.Changes up to a timestamp that may be above the threshold. The page is a snapshot read of its
// ranges: it ends below their undecided writers, and raises their read timestamps in the same step. upTo must be
// closed, or have been issued before a successful read barrier of this term began.
func (p *Primary) Changes(w Watch, upTo txn.Timestamp) (Changes, error) {
	page, err := p.state.changes(w, upTo, p.undecidedLines())
	if err != nil {
		return Changes{}, err
	}
	read := min(page.Mark, upTo) // a higher Mark only repeats w.After
	if len(page.Found) > 0 {     // rule: SplitPageIsRead
		read = max(read, page.Found[len(page.Found)-1].Version)
	}
	p.Observe(read) // rule: WatchObserves
	if read > max(p.state.Closed(), p.watchReads.lowWater) {
		for _, r := range w.Ranges {
			p.watchReads.raise(r, read)
		}
	}
	return page, nil
}

// Touched is State.touched, and includes the transactions in flight. It raises no read timestamp, so
// further writes may be admitted below upTo.
func (p *Primary) Touched(after, limit txn.Timestamp) (names []string, upTo txn.Timestamp, err error) {
	return p.state.touched(after, limit, p.undecidedLines())
}

func (p *Primary) undecidedLines() []*line {
	return []*line{&p.state.line, &p.inFlight} // rule: WatchAwaitsInFlight
}

// OvertakenByWatch reports whether a page of Changes prevents one of the transaction's writes. If anyRange is set, the
// table of read timestamps has overflowed, and the page may have been of other keys.
func (p *Primary) OvertakenByWatch(t *txn.Transaction) (overtaken, anyRange bool) {
	overtaken = slices.ContainsFunc(t.Writes, func(w txn.WriteEntry) bool { return t.TS <= p.watchReads.get(w.OID) })
	return overtaken, t.TS <= p.watchReads.lowWater
}
