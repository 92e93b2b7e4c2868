package trace

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/replication"
)

// Probe reports the events of one replica. It is safe for concurrent use. A nil Probe is never active, and ignores entries.
type Probe struct {
	tap            *Tap
	group, replica uint32
	replicator     atomic.Pointer[replication.Replicator]
	view           atomic.Uint64
	state          ReplicaState // after the last change; guarded by Tap.mu

	mu    sync.Mutex
	links map[link]uint64 // see Repeats

	waits sync.Map // requestWait by *pb.Response; see WithWait
}

type link struct{ from, to uint32 }

// progress is a replica's position in the log.
type progress struct{ view, op, commit, checkpoint uint64 }

// Active reports whether anyone is subscribed.
func (p *Probe) Active() bool { return p != nil && p.tap.subscribers.Load() != nil }

// Replica returns the replica's id.
func (p *Probe) Replica() uint32 { return p.replica }

// Attach lets subscriptions poll the replica for progress that it does not report, or that was sampled away.
func (p *Probe) Attach(replicator replication.Replicator) {
	if p != nil {
		p.replicator.Store(&replicator)
	}
}

func (p *Probe) poll() (progress, bool) {
	replicator := p.replicator.Load()
	if replicator == nil {
		return progress{}, false
	}
	s := (*replicator).Status()
	return progress{uint64(s.View), uint64(s.Op), uint64(s.Commit), uint64(s.Checkpoint)}, true
}

// stateAt returns the state after the last change, with a later position of the same view. The caller holds Tap.mu.
func (p *Probe) stateAt(changed string, at progress) ReplicaState {
	state := p.state
	state.Changed = changed
	if at.view == state.View && at != (progress{}) {
		state.Op, state.Commit, state.Checkpoint = at.op, at.commit, at.checkpoint
	}
	return state
}

// Change records the replica's state if its view, primary, status or members have changed, also while nobody is subscribed. It
// sets state.Changed, and keeps the previous Reason within a view.
func (p *Probe) Change(state ReplicaState) {
	p.tap.mu.Lock()
	defer p.tap.mu.Unlock()
	before := &p.state
	if before.Status != "" && state.View == before.View && state.Reason == "" {
		state.Reason = before.Reason
	}
	switch {
	case before.Status == "":
		state.Changed = ChangedStatus
	case state.Epoch != before.Epoch || !slices.Equal(state.Members, before.Members):
		state.Changed = ChangedMembers
	case state.View != before.View || state.Primary != before.Primary:
		state.Changed = ChangedView
	case state.Status != before.Status:
		state.Changed = ChangedStatus
	default:
		return
	}
	p.state = state
	p.view.Store(state.View)
	p.tap.record(p, state)
}

// Progress reports the replica's position in the log.
func (p *Probe) Progress(view, op, commit, checkpoint uint64) {
	for _, s := range p.tap.active() {
		if s.filter.admits(KindReplica, p.group) && s.spend(&s.budgets.progress) {
			s.pushProgress(p, progress{view, op, commit, checkpoint}, false)
		}
	}
}

// Repeats reports whether a commit-number or acknowledgement is the same as the last one between two replicas, or 0. A message
// that carries nothing else is a heartbeat.
func (p *Probe) Repeats(from, to uint32, number uint64) bool {
	if number == 0 {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.links == nil {
		p.links = map[link]uint64{}
	}
	last, known := p.links[link{from, to}]
	p.links[link{from, to}] = number
	return !known || last == number
}

// Message reports a replication message.
func (p *Probe) Message(m Message) {
	for _, s := range p.tap.active() {
		if !s.filter.admits(KindMessage, p.group) || m.Heartbeat && !s.filter.Heartbeats {
			continue
		}
		if !s.spend(&s.budgets.messages) {
			s.skipped.Add(1)
			continue
		}
		kept := m
		kept.Skipped = s.skipped.Swap(0)
		s.push(p, Event{Kind: KindMessage, Message: &kept})
	}
}
