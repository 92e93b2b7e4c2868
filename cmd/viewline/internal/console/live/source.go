// Package live is the console's source for a running cluster. It polls the nodes once a second, traces them while someone is
// subscribed, and keeps a bounded history, which each subscriber reads at its own pace.
package live

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/admin/operator/tracer"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/trace"
)

const (
	seriesMax      = 600 // ten minutes
	eventsMax      = 20_000
	changesMax     = 4096
	subscribersMax = 32
)

// Errors of Subscribe.
var (
	ErrClosed      = errors.New("live: the source is closed")
	ErrSubscribers = errors.New("live: too many subscribers")
)

// Options configure a Source.
type Options struct {
	// Groups returns the current members; see cli.App.WatchGroups. It is called concurrently.
	Groups func() []operator.Group
	// Manager, if set, provides Summary.Plan.
	Manager Manager
	// Dial has the user's credentials.
	Dial []grpc.DialOption
}

// Update is what has changed since a subscriber's previous Update. Its contents must not be modified.
type Update struct {
	Summary *Summary      `json:"summary,omitempty"` // only the newest
	Series  []Point       `json:"series,omitempty"`
	Events  []trace.Event `json:"events,omitempty"`
	// Dropped counts the events, of any kind, that the subscriber missed because it was too slow.
	Dropped uint64 `json:"dropped,omitempty"`
}

// Source observes one cluster. It is safe for concurrent use.
type Source struct {
	pool    operator.Pool
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// demandChanged is signaled when a subscriber comes or goes.
	demandChanged chan struct{}

	mu      sync.Mutex
	updated chan struct{} // closed and replaced at each change
	summary *Summary
	series  window[Point]
	events  window[trace.Event]
	// changes are the faults, and the changes of view, status and membership, that have left events.
	changes                 window[trace.Event]
	latencies               latencies
	longestWait             *Wait // since the last summary
	streams                 map[string]error
	silence                 silence
	subscribers, heartbeats int // heartbeats counts the subscribers that want them
}

// Open polls the cluster once and returns a Source that keeps polling until Close. ctx limits only the first poll. Nodes that do
// not respond are part of the summary, not an error.
func Open(ctx context.Context, options Options) (*Source, error) {
	if options.Groups == nil {
		return nil, errors.New("live: Options.Groups is required")
	}
	s := &Source{demandChanged: make(chan struct{}, 1), updated: make(chan struct{})}
	dial := append(slices.Clone(options.Dial), &s.pool)
	p := &poller{groups: options.Groups, manager: options.Manager, pool: &s.pool, dial: dial}
	s.publish(p.poll(ctx))
	if ctx.Err() != nil {
		return nil, errors.Join(ctxerr.Cause(ctx), s.pool.Close())
	}
	s.ctx, s.cancel = context.WithCancel(context.WithoutCancel(ctx))
	s.running.Go(func() {
		ticker := time.NewTicker(pollInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				if summary := p.poll(s.ctx); s.ctx.Err() == nil {
					s.publish(summary)
				}
			case <-s.ctx.Done():
				return
			}
		}
	})
	s.running.Go(func() {
		s.trace(&tracer.Tracer{Groups: options.Groups, Dial: dial, Events: s.addEvents, Nodes: s.setStreams})
	})
	return s, nil
}

// Close stops the source and ends all subscriptions with ErrClosed.
func (s *Source) Close() error {
	s.cancel()
	s.running.Wait()
	return s.pool.Close()
}

// Summary returns the newest summary.
func (s *Source) Summary() *Summary {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.summary
}

// Subscribe yields the kept history and then each change, with the events that match filter. Nodes sample before this filter is
// applied. The sequence ends when ctx does, or with an error: ErrClosed, ErrSubscribers or trace.ErrFilter. A slow subscriber
// delays nothing; its updates are merged.
func (s *Source) Subscribe(ctx context.Context, filter trace.Filter) iter.Seq2[Update, error] {
	return func(yield func(Update, error) bool) {
		err := filter.Validate()
		if err == nil {
			err = s.addSubscribers(filter, 1)
		}
		if err != nil {
			yield(Update{}, err)
			return
		}
		defer func() { _ = s.addSubscribers(filter, -1) }()
		var at cursor
		for {
			update, updated := s.read(&at)
			update.Events = slices.DeleteFunc(update.Events, func(e trace.Event) bool { return !filter.Matches(&e) })
			if (update.Summary != nil || len(update.Events) > 0 || update.Dropped > 0) && !yield(update, nil) {
				return
			}
			select {
			case <-updated:
			case <-ctx.Done():
				return
			case <-s.ctx.Done():
				yield(Update{}, ErrClosed)
				return
			}
		}
	}
}

func (s *Source) addSubscribers(filter trace.Filter, count int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribers+count > subscribersMax {
		return fmt.Errorf("%w: the limit is %d", ErrSubscribers, subscribersMax)
	}
	s.subscribers += count
	if filter.Heartbeats {
		s.heartbeats += count
	}
	env.Notify(s.demandChanged)
	return nil
}

// cursor is how much a subscriber has read. The zero value has read nothing.
type cursor struct{ series, events uint64 }

// read returns what follows a cursor and advances it. updated is closed when there is more.
func (s *Source) read(at *cursor) (update Update, updated <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at.series == 0 {
		update.Events = s.changes.since(0)
	} else {
		update.Dropped = s.events.first - min(s.events.first, at.events)
	}
	update.Events = append(update.Events, s.events.since(at.events)...)
	if update.Series = s.series.since(at.series); len(update.Series) > 0 {
		update.Summary = s.summary
	}
	*at = cursor{s.series.end(), s.events.end()}
	return update, s.updated
}

// notify wakes the subscribers. The caller holds mu.
func (s *Source) notify() {
	close(s.updated)
	s.updated = make(chan struct{})
}

func (s *Source) publish(summary *Summary) {
	s.mu.Lock()
	defer s.mu.Unlock()
	summary.Latency = s.latencies.next()
	summary.LongestWait, s.longestWait = s.longestWait, nil
	summary.setTraceErrors(s.streams)
	if s.subscribers > 0 {
		s.keep(s.silence.update(summary, s.streams))
	} else {
		s.silence = silence{}
	}
	s.summary = summary
	s.series.add(seriesMax, summary.Point)
	s.notify()
}

func (s *Source) addEvents(events []trace.Event) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range events {
		s.latencies.add(events[i].Request)
		s.longestWait = longerWait(s.longestWait, &events[i])
	}
	s.keep(events)
	s.notify()
	return nil
}

// keep adds events to the history. The caller holds mu.
func (s *Source) keep(events []trace.Event) {
	for _, e := range s.events.add(eventsMax, events...) {
		if e.Fault != nil || e.State != nil && e.State.Changed != trace.ChangedProgress {
			s.changes.add(changesMax, e)
		}
	}
}

func (s *Source) setStreams(streams map[string]error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams = maps.Clone(streams)
	return nil
}

// demand is what the subscribers need from the nodes.
type demand struct{ events, heartbeats bool }

// trace runs the tracer while there are subscribers. They share one stream to each node.
func (s *Source) trace(follower *tracer.Tracer) {
	var current demand
	stop := func() {}
	for {
		select {
		case <-s.demandChanged:
		case <-s.ctx.Done():
			stop()
			return
		}
		s.mu.Lock()
		wanted := demand{s.subscribers > 0, s.heartbeats > 0}
		s.mu.Unlock()
		if wanted == current {
			continue
		}
		stop()
		current, stop = wanted, func() {}
		if !wanted.events {
			_ = s.setStreams(nil)
			continue
		}
		ctx, cancel := context.WithCancel(s.ctx)
		var running sync.WaitGroup
		running.Go(func() { _ = follower.Run(ctx, trace.Filter{Heartbeats: wanted.heartbeats}) }) // the callbacks never fail
		stop = func() {
			cancel()
			running.Wait()
		}
	}
}

// window holds the last elements of a sequence.
type window[T any] struct {
	first    uint64 // the position of elements[0] in the sequence
	elements []T
}

// add appends elements, and returns those that it evicts to stay within limit.
func (w *window[T]) add(limit int, elements ...T) (evicted []T) {
	w.elements = append(w.elements, elements...)
	excess := max(0, len(w.elements)-limit)
	evicted, w.elements = w.elements[:excess], w.elements[excess:]
	w.first += uint64(excess)
	return evicted
}

func (w *window[T]) end() uint64 { return w.first + uint64(len(w.elements)) }

// since returns a copy of the elements from a position on.
func (w *window[T]) since(position uint64) []T {
	return slices.Clone(w.elements[max(position, w.first)-w.first:])
}
