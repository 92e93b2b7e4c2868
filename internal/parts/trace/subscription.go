package trace

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

const (
	// BatchInterval is how often a subscription yields events. All nodes do so at its multiples on the wall clock.
	BatchInterval = 50 * time.Millisecond
	// bufferMax limits the events that wait for a subscriber.
	bufferMax = 4096
	// pollsMax limits the replicas whose progress is polled for one batch.
	pollsMax = 8
)

// Subscription is one subscriber's stream of events. Only one goroutine may call Next.
type Subscription struct {
	tap    *Tap
	filter Filter
	txn    txn.TxnID   // of filter.Txn
	sink   func(Event) // if set, it replaces the buffer and sampling

	sampler
	skipped atomic.Uint64 // message events since the last one that was kept
	dropped atomic.Uint64 // events lost since the last one that was kept

	// Only Next uses these.
	second   int64 // for which the budgets were filled
	nextPoll int
	started  bool

	mu       sync.Mutex
	buffer   []Event
	reported map[*Probe]progress
}

func newSubscription(t *Tap, filter Filter) *Subscription {
	s := &Subscription{tap: t, filter: filter, second: t.now().Unix()}
	s.txn, _ = filter.txnID()
	s.recent = new([recentSlots]recentCall)
	s.refill()
	return s
}

// Close ends the subscription. It may be called repeatedly.
func (s *Subscription) Close() { s.tap.unsubscribe(s) }

// Next returns the next batch of events, which may be empty: at once on the first call, and then at the next multiple of
// BatchInterval. It fails only if ctx ends. Next also renews the budgets, so no more events are built for a subscriber that has
// stopped reading.
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	if s.started {
		timer := time.NewTimer(BatchInterval - time.Duration(s.tap.now().UnixNano())%BatchInterval)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-ctx.Done():
			return nil, ctxerr.Cause(ctx)
		}
		s.pollProgress()
	}
	s.started = true
	if second := s.tap.now().Unix(); second != s.second {
		s.second = second
		s.refill()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	batch := s.buffer
	s.buffer = make([]Event, 0, len(batch))
	return batch, nil
}

// pollProgress reports the progress of the next few replicas.
func (s *Subscription) pollProgress() {
	probes, polled := s.tap.allProbes(), 0
	for range probes {
		s.nextPoll = (s.nextPoll + 1) % len(probes)
		p := probes[s.nextPoll]
		if !s.filter.admits(KindReplica, p.group) {
			continue
		}
		if at, ok := p.poll(); ok {
			s.pushProgress(p, at, true)
		}
		polled++
		if polled == pollsMax {
			return
		}
	}
}

// pushProgress delivers a replica's position if it is new. A polled position may be older than a reported one.
func (s *Subscription) pushProgress(p *Probe, at progress, polled bool) {
	s.tap.mu.Lock()
	defer s.tap.mu.Unlock()
	s.mu.Lock()
	last := s.reported[p]
	s.mu.Unlock()
	if at == last || at.view != p.state.View || p.state.Status == "" || polled && (at.op < last.op || at.commit < last.commit) {
		return
	}
	state := p.stateAt(ChangedProgress, at)
	s.push(p, Event{Kind: KindReplica, State: &state})
}

// push completes an event and delivers it, or drops it if the buffer is full.
func (s *Subscription) push(p *Probe, e Event) {
	if e.Time == 0 {
		e.Time = s.tap.now().UnixMicro()
	}
	e.Node, e.Group, e.Replica = s.tap.node, p.group, p.replica
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.buffer) >= bufferMax {
		s.dropped.Add(1)
		return
	}
	if state := e.State; state != nil {
		if s.reported == nil {
			s.reported = map[*Probe]progress{}
		}
		s.reported[p] = progress{state.View, state.Op, state.Commit, state.Checkpoint}
	}
	e.Seq, e.Dropped = s.tap.seq.Add(1), s.dropped.Swap(0)
	if s.sink != nil {
		s.sink(e)
	} else {
		s.buffer = append(s.buffer, e)
	}
}
