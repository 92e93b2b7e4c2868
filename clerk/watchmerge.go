package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// watchMerge polls the shards of a watch and merges their changes into one order.
type watchMerge struct {
	clerk   *Clerk
	options WatchOptions
	ranges  []*pb.NameRange
	shards  []*watchedShard
	answers chan watchAnswer
	// returned is the position up to which all changes were returned, and mark the timestamp.
	returned txn.ChangePosition
	mark     txn.Timestamp
	started  bool          // every shard has closed the timestamp at which the watch began
	stalled  time.Duration // spent waiting for shards since returned last advanced
	backoff  time.Duration // after the next failure
}

// watchedShard is what one shard has sent.
type watchedShard struct {
	id txn.ShardID
	// received is the position up to which all its changes have arrived; events are those that were not returned yet.
	received txn.ChangePosition
	events   []Event
	// asked are the requests in flight: one that waits for changes and, when another shard has some, one that does not.
	asked    []*watchRequest
	accepted bool   // it has answered a request
	trouble  string // why its last response did not advance, if known
}

type watchRequest struct {
	of    *watchedShard
	reach txn.Timestamp
	sent  route.Sent
}

type watchAnswer struct {
	request  *watchRequest
	response *pb.Response
	err      error
}

// positionAfter returns the position between the changes at a timestamp and all later ones. Every position up to which a watch has
// come lies within the timestamp that follows its mark.
func positionAfter(mark txn.Timestamp) txn.ChangePosition {
	return txn.ChangePosition{TS: mark + 1, Expired: true}
}

func (e *Event) position() txn.ChangePosition {
	return txn.ChangePosition{TS: e.Timestamp, Expired: e.Expired, OID: e.OID}
}

func compareEvents(a, b Event) int { return a.position().Compare(b.position()) }

func (s *watchedShard) mark() txn.Timestamp { return s.received.TS - 1 }

func newWatchMerge(c *Clerk, after txn.Timestamp, options WatchOptions, ranges []*pb.NameRange, shards []txn.ShardID) *watchMerge {
	w := &watchMerge{
		clerk: c, options: options, ranges: ranges, answers: make(chan watchAnswer, 2*len(shards)),
		returned: positionAfter(after), mark: after, backoff: c.options.BackoffMin,
	}
	for _, id := range shards {
		w.shards = append(w.shards, &watchedShard{id: id, received: w.returned})
	}
	return w
}

// stop cancels the requests in flight.
func (w *watchMerge) stop() {
	for _, s := range w.shards {
		for _, request := range s.asked {
			request.sent.GiveUp()
		}
	}
}

func (w *watchMerge) slowest() *watchedShard {
	return slices.MinFunc(w.shards, func(a, b *watchedShard) int { return a.received.Compare(b.received) })
}

// pass yields the changes up to the position of the slowest shard: only these are complete. It returns false if the loop has ended.
func (w *watchMerge) pass(ctx context.Context, yield func(Event, error) bool) bool {
	slowest := w.slowest()
	if slowest.received == w.returned {
		return true
	}
	if !w.started && w.options.Marks && !yield(Event{Mark: w.mark}, nil) {
		return false
	}
	w.started, w.returned, w.stalled = true, slowest.received, 0
	var events []Event
	for _, s := range w.shards {
		complete, found := slices.BinarySearchFunc(s.events, w.returned, func(e Event, p txn.ChangePosition) int { return e.position().Compare(p) })
		if found {
			complete++
		}
		events, s.events = append(events, s.events[:complete]...), slices.Delete(s.events, 0, complete)
	}
	slices.SortFunc(events, compareEvents)
	mark := slowest.mark()
	for i, event := range events {
		if ctx.Err() != nil {
			return true
		}
		if i == len(events)-1 || events[i+1].Timestamp != event.Timestamp {
			w.mark = min(event.Timestamp, mark)
		}
		if event.Mark = w.mark; !yield(event, nil) {
			return false
		}
	}
	if w.options.Marks && mark > w.mark && !yield(Event{Mark: mark}, nil) {
		return false
	}
	w.mark = mark
	return true
}

// ask polls each shard whose changes were all returned. A shard has to respond as soon as it has closed a timestamp that the
// caller waits for: that of another shard's changes, or one above the start for the first mark.
func (w *watchMerge) ask() {
	reach := txn.Timestamp(0)
	if w.options.Marks && !w.started {
		reach = w.mark + 1 // a response repeats the request's own timestamp even if that is not closed
	}
	for _, s := range w.shards {
		if last := len(s.events) - 1; last >= 0 {
			reach = max(reach, s.events[last].Timestamp)
		}
	}
	for _, s := range w.shards {
		behind := reach > s.mark() && !slices.ContainsFunc(s.asked, func(request *watchRequest) bool { return request.reach > 0 })
		if len(s.events) == 0 && (len(s.asked) == 0 || behind) {
			w.send(&watchRequest{of: s, reach: reach})
		}
	}
}

func (w *watchMerge) send(request *watchRequest) {
	s := request.of
	if request.reach <= s.mark() {
		request.reach = 0
	}
	body := &pb.WatchRequest{After: uint64(s.mark()), Ranges: w.ranges, NamesOnly: w.options.KeysOnly, Reach: uint64(request.reach), Split: true}
	if s.received.OID != "" {
		body.Last = &pb.Change{Timestamp: uint64(s.received.TS), Expired: s.received.Expired, Oid: []byte(s.received.OID)}
	}
	s.asked = append(s.asked, request)
	request.sent = w.clerk.router.Send(route.Call{
		Group: uint32(s.id), Deadline: w.clerk.env.Now().Add(watchPatience), Resend: true, Request: &pb.Request{Body: &pb.Request_Watch{Watch: body}},
	}, func(response *pb.Response, err error) { w.answers <- watchAnswer{request, response, err} })
}

// wait handles the next response, or returns why the watch ends.
func (w *watchMerge) wait(ctx context.Context) error {
	limited, began := ctx, w.clerk.env.Now()
	if w.options.StallTimeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = env.WithTimeout(ctx, w.clerk.env, w.options.StallTimeout-w.stalled)
		defer cancel()
	}
	a, ok := env.Receive(limited, w.clerk.env, w.answers)
	if ok && ctx.Err() == nil {
		if err := w.handle(ctx, a); err != nil {
			return err
		}
	}
	w.stalled += w.clerk.env.Now().Sub(began)
	switch cause := context.Cause(ctx); {
	case cause != nil && w.stalled >= watchPatience:
		return fmt.Errorf("%w: %w", cause, w.stalledError())
	case cause == nil && !ok:
		return w.stalledError()
	default:
		return cause
	}
}

func (w *watchMerge) stalledError() error {
	s := w.slowest()
	reason := s.trouble
	if reason == "" {
		reason = fmt.Sprintf("shard %d has not closed a timestamp above %d: it or the coordinator is unavailable, or it waits for a slow commit",
			s.id, s.mark())
	}
	return &WatchStalledError{Mark: w.mark, Reason: reason}
}

// handle takes a response. After a failure the shard is asked again, from the same position.
func (w *watchMerge) handle(ctx context.Context, a watchAnswer) error {
	s := a.request.of
	s.asked = slices.DeleteFunc(s.asked, func(request *watchRequest) bool { return request == a.request })
	var refusal *route.Error
	switch {
	case a.err == nil:
		w.backoff = w.clerk.options.BackoffMin
		s.take(a.response.GetWatch(), w.options.KeysOnly)
		return nil
	case !s.accepted && errors.As(a.err, &refusal) && strings.HasPrefix(refusal.LimitName, wire.WatchLimit):
		// The router has retried for watchPatience, so the requests of cancelled watches are gone.
		return fmt.Errorf("%w: shard %d: %w", ErrOverloaded, s.id, &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual})
	case askAgain(a.err):
		s.trouble = a.err.Error()
		_ = w.clerk.pause(ctx, w.backoff) // wait reports the end of ctx
		w.backoff = min(2*w.backoff, w.clerk.options.BackoffMax)
		return nil
	default:
		err := w.clerk.refusedScan(a.err)
		if errors.Is(err, ErrSnapshotTooOld) {
			err = fmt.Errorf("%w; scan again and watch from there (old changes are kept as long as history in node.toml says, and not across a restore)", err)
		}
		return err
	}
}

// take adds what is new in a response. Another response may have had a part of it.
func (s *watchedShard) take(response *pb.WatchResponse, keysOnly bool) {
	s.accepted, s.trouble = true, ""
	if attempt, err := wire.ParseAttempt(response.GetUndecided()); err == nil {
		s.trouble = fmt.Sprintf("transaction %v, which writes a watched object, is undecided on shard %d", attempt, s.id)
	}
	first := len(s.events)
	for _, change := range response.GetChanges() {
		event := Event{
			OID: string(change.GetOid()), Value: Value{Present: change.GetPresent(), Bytes: change.GetValue()}, Expired: change.GetExpired(),
			Timestamp: txn.Timestamp(change.GetTimestamp()),
		}
		if event.Present && event.Bytes == nil && !keysOnly {
			event.Bytes = []byte{}
		}
		if event.position().Compare(s.received) > 0 {
			s.events = append(s.events, event)
		}
	}
	slices.SortFunc(s.events[first:], compareEvents) // older servers do not put expiries first
	if len(s.events) > first {
		s.received = s.events[len(s.events)-1].position()
	}
	if closed := positionAfter(txn.Timestamp(response.GetMark())); closed.Compare(s.received) > 0 {
		s.received = closed
	}
}
