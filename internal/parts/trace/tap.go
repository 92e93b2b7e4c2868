package trace

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// SubscribersMax limits the subscriptions of a Tap.
	SubscribersMax = 4
	// HistoryMax is the number of changes of view, status and membership that a Tap keeps for new subscribers.
	HistoryMax = 256
)

// ErrSubscribers means that a Tap has SubscribersMax subscriptions.
var ErrSubscribers = errors.New("too many trace subscribers")

// Tap collects the events of one process. It is safe for concurrent use, and never waits for a subscriber.
type Tap struct {
	// subscribers is nil if there are none. The slice is immutable.
	subscribers atomic.Pointer[[]*Subscription]
	node        string
	now         func() time.Time
	seq         atomic.Uint64

	mu      sync.Mutex // guards changes of subscribers, the fields below, and Probe.state
	probes  []*Probe
	history []Event
}

// NewTap returns the Tap of a node.
func NewTap(node string) *Tap { return &Tap{node: node, now: time.Now} }

// NewSimulatedTap returns a Tap that passes every event to sink, unsampled and as it happens. now returns the time since the start
// of the simulation.
func NewSimulatedTap(node string, now func() time.Duration, sink func(Event)) *Tap {
	t := &Tap{node: node, now: func() time.Time { return time.Unix(0, int64(now())) }}
	t.subscribers.Store(&[]*Subscription{{tap: t, filter: Filter{Heartbeats: true}, sink: sink}})
	return t
}

// Probe returns a new Probe for a replica, which replaces the group's previous one. A nil Tap returns nil.
func (t *Tap) Probe(group, replica uint32) *Probe {
	if t == nil {
		return nil
	}
	p := &Probe{tap: t, group: group, replica: replica}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.probes = append(slices.DeleteFunc(slices.Clone(t.probes), func(old *Probe) bool { return old.group == group }), p)
	return p
}

// Remove forgets the Probe of a replica that has left the node. A nil Tap does nothing.
func (t *Tap) Remove(p *Probe) {
	if t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.probes = slices.DeleteFunc(slices.Clone(t.probes), func(old *Probe) bool { return old == p })
	}
}

// Subscribe starts a subscription. Its first events are the history and the current state of each replica. Errors are ErrFilter
// and ErrSubscribers.
func (t *Tap) Subscribe(filter Filter) (*Subscription, error) {
	if err := filter.Validate(); err != nil {
		return nil, err
	}
	s := newSubscription(t, filter)
	current := map[*Probe]progress{}
	for _, p := range t.allProbes() {
		current[p], _ = p.poll() // without the lock, which a replica may be waiting for
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	others := t.active()
	if len(others) >= SubscribersMax {
		return nil, fmt.Errorf("%w: a node serves at most %d; close another viewline trace or console", ErrSubscribers, SubscribersMax)
	}
	for _, e := range t.history {
		if filter.admits(KindReplica, e.Group) {
			s.buffer = append(s.buffer, e)
		}
	}
	for _, p := range t.probes {
		if p.state.Status != "" && filter.admits(KindReplica, p.group) {
			state := p.stateAt(ChangedNothing, current[p])
			s.push(p, Event{Kind: KindReplica, State: &state})
		}
	}
	all := append(slices.Clone(others), s)
	t.subscribers.Store(&all)
	return s, nil
}

func (t *Tap) unsubscribe(s *Subscription) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if rest := slices.DeleteFunc(slices.Clone(t.active()), func(other *Subscription) bool { return other == s }); len(rest) > 0 {
		t.subscribers.Store(&rest)
	} else {
		t.subscribers.Store(nil)
	}
}

func (t *Tap) active() []*Subscription {
	if all := t.subscribers.Load(); all != nil {
		return *all
	}
	return nil
}

func (t *Tap) allProbes() []*Probe {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.probes
}

// record adds a change to the history and delivers it. The caller holds mu.
func (t *Tap) record(p *Probe, state ReplicaState) {
	e := Event{Kind: KindReplica, Time: t.now().UnixMicro(), Node: t.node, Seq: t.seq.Add(1), Group: p.group, Replica: p.replica, State: &state}
	if len(t.history) == HistoryMax {
		t.history = slices.Delete(t.history, 0, 1)
	}
	t.history = append(t.history, e)
	for _, s := range t.active() {
		if s.filter.admits(KindReplica, p.group) {
			s.push(p, e)
		}
	}
}
