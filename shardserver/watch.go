package shardserver

import (
	"cmp"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

const (
	// pollsPerHistory is the least number of responses that an idle watch gets within the retained history.
	pollsPerHistory = 4
	// watchesMax and watchBytesMax limit the number and the size of waiting watch requests. A multi-shard watch can
	// have two requests at one shard.
	watchesMax    = 4 * txn.WatchesMax
	watchBytesMax = 32 << 20
	// watchStepsMax limits the changes that watches examine in one step of the event loop. The rest follows after
	// watchYield.
	watchStepsMax = 4096
	watchYield    = time.Millisecond
)

// watchCall is a long poll for changes. The server keeps no state about a watch between its requests.
type watchCall struct {
	waiter
	watch history.Watch
	share uint64        // see checkShare
	reach txn.Timestamp // respond when the resolved timestamp gets here; 0 if unset
	index int           // position in watchIndex.idle
	// undecided is the prepared transaction that holds back the resolved timestamp of the watched ranges, or zero.
	undecided txn.Attempt
}

// watchIndex holds the waiting watch requests.
//
// Invariant: the ranges of an idle request have no changes in (After, checkedUpTo], and can get none, unless the
// request waits for an undecided transaction. So the shard examines each change once, not once per idle watch.
type watchIndex struct {
	server      *Server
	idle        []*watchCall
	bytes       int
	checkedUpTo txn.Timestamp
	// undecided lists the transactions for which idle requests wait or have waited.
	undecided []txn.Attempt
	steps     int // the number of changes that individual requests have examined
	// woken holds the requests that may have changes and must be polled.
	woken []*watchCall
	timer timer
}

func (c *call) parseWatch(request *pb.WatchRequest) (*watchCall, error) {
	w := &watchCall{waiter: waiter{call: c, reason: waitChanges}, reach: txn.Timestamp(request.GetReach()), watch: history.Watch{
		After: txn.Timestamp(request.GetAfter()), NamesOnly: request.GetNamesOnly(), Bytes: c.server.options.PageBytesMax,
		Split: request.GetSplit(), Last: wire.ChangePosition(request.GetLast()),
	}}
	c.bytes, w.share = c.bytes+len(w.watch.Last.OID), request.GetShare()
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

func (w *watchCall) begin() {
	w.server.counters.watches++
	if t, ts := w.server.timestamps, max(w.watch.After, w.reach); t.isIssued(ts) {
		w.start()
	} else {
		t.awaitIssued(w.call, ts, w.start)
	}
}

// start needs no read barrier: the changes up to the resolved timestamp are the same on every replica.
func (w *watchCall) start() {
	s := w.server
	// The slots change only with the term, which fails all watches, so one check suffices.
	if err := cmp.Or(s.checkServing(), s.checkFormat(history.FormatScans), s.checkShare(w.share)); err != nil {
		w.fail(err)
		return
	}
	if w.share == 0 {
		s.recordShareless()
	}
	w.setTimeout(s.longPollTimeout())
	w.poll(false)
}

// longPollTimeout returns how long a watch request may wait. Its client resumes from the last response after a
// reconnect or a failover, so that must be well within the history, which the memory limit can shorten.
func (s *Server) longPollTimeout() time.Duration {
	return min(timeouts.WatchPoll, max(s.retention(s.state.VersionHorizon(), s.options.VersionHorizonLag), historyMin)/pollsPerHistory)
}

// poll responds if there are changes, the requested timestamp is resolved, or the request has timed out. Otherwise it
// adds the request to the index. It returns the number of changes examined.
func (w *watchCall) poll(timedOut bool) (steps int) {
	s := w.server
	page, err := s.state.Changes(w.watch)
	switch {
	case err != nil:
		w.failTooOld(w.watch.After)
	case timedOut || len(page.Found) > 0 || page.More || w.reach > 0 && page.Mark >= w.reach:
		w.replyWith(func() *pb.Response { return changesOf(page, w.watch.NamesOnly) })
	default:
		w.watch.After, w.undecided = page.Mark, page.Undecided
		s.watches.add(w)
	}
	s.watches.steps += page.Steps
	return page.Steps
}

func changesOf(page history.Changes, keysOnly bool) *pb.Response {
	response := &pb.WatchResponse{Mark: uint64(page.Mark)}
	if page.Undecided != (txn.Attempt{}) {
		response.Undecided = wire.Attempt(page.Undecided)
	}
	for _, found := range page.Found {
		change := &pb.Change{Timestamp: uint64(found.Version), Oid: []byte(found.OID), Present: found.Present, Expired: found.Expired}
		if !keysOnly {
			change.Value = found.Value.Value
		}
		response.Changes = append(response.Changes, change)
	}
	return &pb.Response{Body: &pb.Response_Watch{Watch: response}}
}

func (index *watchIndex) count() int { return len(index.idle) + len(index.woken) }

// add suspends a request that has no changes up to its After.
func (index *watchIndex) add(w *watchCall) {
	s := index.server
	if index.count() >= watchesMax || index.bytes+w.bytes > watchBytesMax {
		s.counters.overloaded++
		w.reply(errorResponse(index.overloaded(w)))
		return
	}
	if len(index.idle) == 0 {
		index.checkedUpTo, index.undecided = s.state.Closed(), nil
	}
	if w.undecided != (txn.Attempt{}) && !slices.Contains(index.undecided, w.undecided) {
		index.undecided = append(index.undecided, w.undecided)
	}
	s.hurryProposals() // a deferred commit holds back the resolved timestamp
	w.index, index.idle, index.bytes = len(index.idle), append(index.idle, w), index.bytes+w.bytes
	w.cancel = func() {
		index.remove(w)
		w.poll(true)
	}
	w.cancelAt(w.until)
	s.resolver.schedule()
}

// overloaded returns the error for a request that would exceed a limit of the index.
func (index *watchIndex) overloaded(w *watchCall) *pb.Error {
	refusal := &pb.Error{
		Code: pb.Code_CODE_OVERLOADED, Message: "too many watches wait for " + w.reason.String(),
		LimitName: wire.WatchLimit + " of a shard", Limit: watchesMax, Actual: uint64(index.count() + 1),
	}
	if index.count() < watchesMax {
		refusal.LimitName += " in bytes"
		refusal.Limit, refusal.Actual = watchBytesMax, uint64(index.bytes+w.bytes)
	}
	return refusal
}

// remove takes a request out of the index, and advances it past the changes known not to affect it.
func (index *watchIndex) remove(w *watchCall) {
	if w.undecided == (txn.Attempt{}) {
		w.watch.After = max(w.watch.After, index.checkedUpTo)
	}
	last := index.idle[len(index.idle)-1]
	index.idle[w.index], last.index = last, w.index
	index.idle[len(index.idle)-1] = nil
	index.idle, index.bytes = index.idle[:len(index.idle)-1], index.bytes-w.bytes
	index.server.stopTimer(&w.timer)
}

// minReach returns the smallest reach of an idle request that exceeds above, or 0.
func (index *watchIndex) minReach(above txn.Timestamp) (lowest txn.Timestamp) {
	for _, w := range index.idle {
		if w.reach > above && (lowest == 0 || w.reach < lowest) {
			lowest = w.reach
		}
	}
	return lowest
}

// update wakes the watches that newly applied operations affect.
func (index *watchIndex) update() {
	s := index.server
	if index.count() == 0 {
		return
	}
	s.resolver.schedule()
	before := len(index.undecided)
	index.undecided = slices.DeleteFunc(index.undecided, func(attempt txn.Attempt) bool {
		return !s.state.IsPrepared(attempt)
	})
	if len(index.undecided) < before {
		index.wakeMatching(func(w *watchCall) bool {
			return w.undecided != txn.Attempt{} && !s.state.IsPrepared(w.undecided)
		})
	}
	if s.state.Closed() > index.checkedUpTo && len(index.idle) > 0 {
		keys, upTo, err := s.state.Touched(index.checkedUpTo)
		index.wakeMatching(func(w *watchCall) bool {
			return w.undecided == txn.Attempt{} && (err != nil || w.reach > 0 && w.reach <= upTo || w.matchesAny(keys))
		})
		index.checkedUpTo = upTo
		if upTo < s.state.Closed() {
			s.setTimer(&index.timer, s.loop.Now().Add(watchYield))
		}
	}
	index.serveWoken()
}

// wakeMatching moves the matching idle requests to woken.
func (index *watchIndex) wakeMatching(matches func(*watchCall) bool) {
	first := len(index.woken)
	for _, w := range index.idle {
		if matches(w) {
			index.woken = append(index.woken, w)
		}
	}
	for _, w := range index.woken[first:] {
		index.remove(w)
	}
}

// matchesAny reports whether a watched range contains one of the keys, which must be sorted.
func (w *watchCall) matchesAny(keys []string) bool {
	return slices.ContainsFunc(w.watch.Ranges, func(r txn.Range) bool {
		first, _ := slices.BinarySearch(keys, r.From)
		return first < len(keys) && r.Contains(keys[first])
	})
}

// serveWoken polls the woken requests, up to watchStepsMax at a time.
func (index *watchIndex) serveWoken() {
	for steps := 0; len(index.woken) > 0; {
		if steps >= watchStepsMax {
			index.server.setTimer(&index.timer, index.server.loop.Now().Add(watchYield))
			return
		}
		w := index.woken[0]
		index.woken[0], index.woken = nil, index.woken[1:]
		if err := w.checkDeadline(); err != nil {
			w.fail(err)
		} else {
			steps += 1 + w.poll(false)
		}
	}
	index.woken = nil
}

// failAll fails all requests at the end of a term. Their clerks continue at the next primary.
func (index *watchIndex) failAll() {
	for _, w := range slices.Concat(index.woken, index.idle) {
		index.server.stopTimer(&w.timer)
		w.failNotServing()
	}
	index.woken, index.idle, index.undecided, index.bytes, index.checkedUpTo = nil, nil, nil, 0, 0
}
