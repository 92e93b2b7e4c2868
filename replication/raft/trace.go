package raft

import (
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// TraceEvent is a message or a status, for Options.Trace.
type TraceEvent struct {
	// Message was sent to Peer or received from it. It must not be changed, and is valid only until the function returns.
	Message *pb.RaftMessage
	Peer    replication.ReplicaID
	Sent    bool
	// Status is set instead of Message when the view, primary, protocol state or members may have changed. Such events are
	// not concurrent with each other. A state that lasts very briefly may be missed.
	Status *replication.Status
}

func (rpcs *rpc) trace(peer replication.ReplicaID, m *pb.RaftMessage, sent bool) {
	if rpcs.options.Trace != nil {
		rpcs.options.Trace(TraceEvent{Message: m, Peer: peer, Sent: sent})
	}
}

// signalStatus wakes traceStatus. It does not block.
func (r *Replica) signalStatus() { env.Notify(r.statusChanged) }

// statusPoll is how often traceStatus checks whether a temporary state, such as recovering, has ended.
const statusPoll = 100 * time.Millisecond

// traceStatus reports the status at the start, after each change, and when the replica stops.
func (r *Replica) traceStatus() {
	// The library reports changes of role and leader, and vote requests, to the filter.
	observer := hraft.NewObserver(nil, false, func(*hraft.Observation) bool {
		r.signalStatus()
		return false
	})
	r.raft.RegisterObserver(observer)
	defer r.raft.DeregisterObserver(observer)
	for stopped := false; ; {
		status := r.Status()
		r.options.Trace(TraceEvent{Status: &status})
		if stopped {
			return
		}
		var poll <-chan time.Time
		if status.Protocol != "normal" && status.Protocol != "left" {
			poll = time.After(statusPoll)
		}
		select {
		case <-poll:
		case <-r.statusChanged:
		case <-r.stopping:
			stopped = true
		}
	}
}
