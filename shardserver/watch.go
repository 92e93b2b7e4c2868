package shardserver

import (
	"slices"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// watchWait is how long a watch waits for changes before it is answered without any. It is less than the time after which a
	// client gives up a connection that has not answered (route.DefaultStallTimeout).
	watchWait = 2 * time.Second
	// watchesMax and watchBytesMax limit the watch requests that wait, and their size. A watch of several shards can have two.
	watchesMax    = 4 * txn.WatchesMax
	watchBytesMax = 32 << 20
	// watchSteps is how many changes watches look at in a turn, and watchPause the time until the next one goes on.
	watchSteps = 4096
	watchPause = time.Millisecond
)

// watching is a request for changes. The server keeps nothing about who watches but the requests that wait.
type watching struct {
	waiter
	watch history.Watch
	reach txn.Timestamp // as in a WatchRequest
	place int           // among those that wait
	// undecided is the prepared transaction that holds its mark back, or zero.
	undecided txn.Attempt
}

// watches are the requests that wait for changes.
//
// Invariant: nothing in the ranges of a parked request has changed, or can change, above its After up to seen, unless the request
// waits for an undecided transaction. So the changes of the shard are examined once, and not by each idle watch.
type watches struct {
	server *Server
	parked []*watching
	bytes  int
	seen   txn.Timestamp
	// undecided are the transactions for which parked requests wait or have waited.
	undecided []txn.Attempt
	steps     int // the changes that single requests have examined
	// woken are those for which there may be something.
	woken []*watching
	alarm alarm
}

func (c *call) parseWatch(request *pb.WatchRequest) (*watching, error) {
	w := &watching{waiter: waiter{call: c, reason: waitChanges}, reach: txn.Timestamp(request.GetReach()), watch: history.Watch{
		After: txn.Timestamp(request.GetAfter()), NamesOnly: request.GetNamesOnly(), Bytes: c.server.options.PageBytesMax,
		Split: request.GetSplit(), Last: wire.ChangePosition(request.GetLast()),
	}}
	c.bytes += len(w.watch.Last.OID)
	if err := txn.CheckWatch(len(request.GetRanges())); err != nil {
		return nil, err
	}
	for _, message := range request.GetRanges() {
		within := txn.Range{From: string(message.GetFrom()), To: string(message.GetTo())}
		if err := within.Check(); err != nil {
			return nil, err
		}
		c.bytes += entryBytes + len(within.From) + len(within.To)
		w.watch.Ranges = append(w.watch.Ranges, within)
	}
	return w, nil
}

func (w *watching) begin() {
	w.server.counts.watches++
	if t, ts := w.server.timestamps, max(w.watch.After, w.reach); t.isIssued(ts) {
		w.start()
	} else {
		t.awaitIssued(w.call, ts, w.start)
	}
}

// start needs no confirmation that this is still the primary: what has been applied up to the mark is the same everywhere.
func (w *watching) start() {
	s := w.server
	if s.serving() == nil {
		w.failNotServing()
		return
	}
	if _, owned := s.state.Owned(); !owned {
		w.failUnowned()
		return
	}
	w.setTimeout(watchWait)
	if w.knows(history.FormatScans) {
		w.look(false)
	}
}

// look answers if there is something to say, or if the time is over, and waits otherwise. It returns how many changes it has
// looked at.
func (w *watching) look(late bool) (steps int) {
	s := w.server
	page, err := s.state.Changes(w.watch)
	switch {
	case err != nil:
		w.failTooOld(w.watch.After)
	case late || len(page.Found) > 0 || page.More || w.reach > 0 && page.Mark >= w.reach:
		w.answerWith(func() *pb.Response { return changesOf(page, w.watch.NamesOnly) })
	default:
		w.watch.After, w.undecided = page.Mark, page.Undecided
		s.watches.park(w)
	}
	s.watches.steps += page.Steps
	return page.Steps
}

func changesOf(page history.Changes, namesOnly bool) *pb.Response {
	response := &pb.WatchResponse{Mark: uint64(page.Mark)}
	if page.Undecided != (txn.Attempt{}) {
		response.Undecided = wire.Attempt(page.Undecided)
	}
	for _, found := range page.Found {
		change := &pb.Change{Timestamp: uint64(found.Version), Oid: []byte(found.OID), Present: found.Present, Expired: found.Expired}
		if !namesOnly {
			change.Value = found.Value.Value
		}
		response.Changes = append(response.Changes, change)
	}
	return &pb.Response{Body: &pb.Response_Watch{Watch: response}}
}

func (l *watches) count() int { return len(l.parked) + len(l.woken) }

// park makes a request wait, for which there is nothing up to its After.
func (l *watches) park(w *watching) {
	s := l.server
	if l.count() >= watchesMax || l.bytes+w.bytes > watchBytesMax {
		s.counts.overloaded++
		w.answer(errorResponse(l.overloaded(w)))
		return
	}
	if len(l.parked) == 0 {
		l.seen, l.undecided = s.state.Closed(), nil
	}
	if w.undecided != (txn.Attempt{}) && !slices.Contains(l.undecided, w.undecided) {
		l.undecided = append(l.undecided, w.undecided)
	}
	w.place, l.parked, l.bytes = len(l.parked), append(l.parked, w), l.bytes+w.bytes
	w.cancel = func() {
		l.unpark(w)
		w.look(true)
	}
	w.cancelAt(w.until)
	s.marks.soon()
}

// overloaded names the limit that another request would exceed.
func (l *watches) overloaded(w *watching) *pb.Error {
	refusal := &pb.Error{
		Code: pb.Code_CODE_OVERLOADED, Message: "too many watches wait for " + w.reason.String(),
		LimitName: wire.WatchLimit + " of a shard", Limit: watchesMax, Actual: uint64(l.count() + 1),
	}
	if l.count() < watchesMax {
		refusal.LimitName, refusal.Limit, refusal.Actual = refusal.GetLimitName()+" in bytes", watchBytesMax, uint64(l.bytes+w.bytes)
	}
	return refusal
}

// unpark removes a request from those that wait, and moves it past the changes that are known not to concern it.
func (l *watches) unpark(w *watching) {
	if w.undecided == (txn.Attempt{}) {
		w.watch.After = max(w.watch.After, l.seen)
	}
	last := l.parked[len(l.parked)-1]
	l.parked[w.place], last.place = last, w.place
	l.parked[len(l.parked)-1] = nil
	l.parked, l.bytes = l.parked[:len(l.parked)-1], l.bytes-w.bytes
	l.server.silence(&w.alarm)
}

// reach returns the smallest timestamp above another one that a watch wants to reach, or 0.
func (l *watches) reach(above txn.Timestamp) (least txn.Timestamp) {
	for _, w := range l.parked {
		if w.reach > above && (least == 0 || w.reach < least) {
			least = w.reach
		}
	}
	return least
}

// follow is called when operations were applied. It wakes the watches that they concern.
func (l *watches) follow() {
	s := l.server
	if l.count() == 0 {
		return
	}
	s.marks.soon()
	before := len(l.undecided)
	l.undecided = slices.DeleteFunc(l.undecided, func(attempt txn.Attempt) bool { return !s.state.IsPrepared(attempt) })
	if len(l.undecided) < before {
		l.wake(func(w *watching) bool { return w.undecided != txn.Attempt{} && !s.state.IsPrepared(w.undecided) })
	}
	if s.state.Closed() > l.seen && len(l.parked) > 0 {
		names, upTo, err := s.state.Touched(l.seen)
		l.wake(func(w *watching) bool {
			return w.undecided == txn.Attempt{} && (err != nil || w.reach > 0 && w.reach <= upTo || w.concerns(names))
		})
		if l.seen = upTo; upTo < s.state.Closed() {
			s.ringAt(&l.alarm, s.turns.Now().Add(watchPause))
		}
	}
	l.serve()
}

// wake moves the parked requests that match to those that are served next.
func (l *watches) wake(matches func(*watching) bool) {
	first := len(l.woken)
	for _, w := range l.parked {
		if matches(w) {
			l.woken = append(l.woken, w)
		}
	}
	for _, w := range l.woken[first:] {
		l.unpark(w)
	}
}

// concerns reports whether one of these names, which ascend, lies in a range of the watch.
func (w *watching) concerns(names []string) bool {
	return slices.ContainsFunc(w.watch.Ranges, func(r txn.Range) bool {
		first, _ := slices.BinarySearch(names, r.From)
		return first < len(names) && r.Contains(names[first])
	})
}

// serve answers those that were woken, a part of them if there are many.
func (l *watches) serve() {
	for steps := 0; len(l.woken) > 0; {
		if steps >= watchSteps {
			l.server.ringAt(&l.alarm, l.server.turns.Now().Add(watchPause))
			return
		}
		w := l.woken[0]
		l.woken[0], l.woken = nil, l.woken[1:]
		if !w.expired() {
			steps += 1 + w.look(false)
		}
	}
	l.woken = nil
}

// end answers all at the end of the Lead. Their clerks go on at the next primary.
func (l *watches) end() {
	for _, w := range slices.Concat(l.woken, l.parked) {
		l.server.silence(&w.alarm)
		w.failNotServing()
	}
	l.woken, l.parked, l.undecided, l.bytes, l.seen = nil, nil, nil, 0, 0
}
