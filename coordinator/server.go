package coordinator

import (
	"context"
	"strconv"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/service"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// Server serves one replica of the coordinator. Create it with New, pass StateMachine to the group's Replicator,
// and the Replicator to Attach.
type Server struct {
	options Options
	layout  *state.Map
	run     *service.Runner
	done    chan struct{} // closed when the server is closed and has no watchers

	// Only steps of run may use the fields below.

	closed    bool
	counts    counts
	state     *state.State
	applied   replication.OpNumber
	oracle    *state.Oracle
	common    *state.Common
	time      state.Time
	clocks    clocks
	lag       markLag
	primaries state.Primaries
	// unissued is what this replica's last term has left. It spares the wait for the mark if the replica succeeds itself.
	unissued state.Unissued
	// nodeCounts are those of the failure detector.
	nodeCounts nodeCounts
	// primary and membership describe the coordinator's own group, as it last reported them.
	primary    state.Primary
	membership membership
	// term is nil unless this replica is the primary.
	term *term
	// changed is closed and replaced whenever there is an update for the watchers.
	watchers int
	changed  chan struct{}
}

// New returns the server of an empty replica; Attach starts it. Every error is an errOptions.
func New(options Options) (*Server, error) {
	layout, err := options.layout()
	if err != nil {
		return nil, err
	}
	options = options.withDefaults()
	return &Server{
		options: options, layout: layout, run: service.New(options.Env, options.Backlog), done: make(chan struct{}), changed: make(chan struct{}),
		state: state.New(), oracle: state.NewOracle(), common: state.NewCommon(),
		primaries: state.NewPrimaries(), clocks: clocks{origin: options.Env.Now()}, unissued: options.Unissued,
	}, nil
}

// StateMachine returns the state machine that the coordinator's group replicates. It may be used before Attach.
func (s *Server) StateMachine() replication.StateMachine { return machine{server: s} }

// Attach connects the server to its group and starts it. It must be called once. The server does not close the
// Replicator.
func (s *Server) Attach(replicator replication.Replicator) {
	s.run.Attach(replicator, s.onEvent, s.refresh)
}

// Close stops the server. It fails the waiting requests, ends the watchers' streams and waits for them. A watcher that
// does not read delays Close until its connection is closed, so stop the gRPC server first. Close is idempotent.
func (s *Server) Close() error {
	s.run.Close(func() {
		s.closed = true
		s.stepDown()
		s.publish()
		s.signalIfDone()
	})
	env.Receive(context.Background(), s.options.Env, s.done)
	return nil
}

// Unissued returns a value for Options.Unissued. ok is false before Close, or if no timestamps are left.
func (s *Server) Unissued() (left state.Unissued, ok bool) {
	s.run.Step(func() {
		if s.closed {
			left = s.oracle.Unissued()
		}
	})
	return left, left.After < left.Mark
}

// mapOrLayout returns the replicated map, the layout if there is none yet, or nil.
func (s *Server) mapOrLayout() *state.Map {
	if current := s.state.Map(); current != nil {
		return current
	}
	return s.layout
}

// address returns the address of a member of the coordinator's group, or "" if it is unknown. It must not be called
// within a step, because AddressOf may call the group.
func (s *Server) address(layout *state.Map, replica replication.ReplicaID) string {
	if s.options.AddressOf != nil {
		return s.options.AddressOf(replica)
	}
	if layout == nil {
		return ""
	}
	member, _ := layout.Coordinator.Member(uint32(replica))
	return member.Address
}

// counts are totals since the start.
type counts struct {
	requests, refused, rounds, timestamps, lowMarks, proposals, refusedOperations, terms uint64

	movedBytes uint64
	moves      [state.MoveCancelled + 1]uint64 // ended, by decision
}

// Describe adds the coordinator's part to the status of its replica: whether it serves, its counters, and the hash
// of its state at `applied`. The state is small, so the hash is always included.
func (s *Server) Describe(status *pb.ReplicaStatus, _ bool) {
	if status.Counters == nil {
		status.Counters = map[string]uint64{}
	}
	s.run.Step(func() {
		s.sampleClocks()
		hash := s.state.Hash()
		status.StateHash, status.Applied, status.Serving = hash[:], uint64(s.applied), s.term != nil && s.term.serving
		status.Format = s.state.Format()
		s.describeNodes(status.Counters)
		s.describeMoves(status.Counters)
		version, waiting := uint64(0), 0
		if current := s.state.Map(); current != nil {
			version = current.Version
			status.Counters["map_members.0"] = uint64(len(current.Coordinator.Members))
			for _, shard := range current.Shards {
				status.Counters["map_members."+strconv.FormatUint(uint64(shard.ID), 10)] = uint64(len(shard.Members))
			}
		}
		if s.term != nil {
			waiting = len(s.term.waiting) + len(s.term.round)
		}
		for name, value := range map[string]uint64{
			"mark": uint64(s.state.Mark()), "watchers": uint64(s.watchers), "primaries": uint64(len(s.primaries.All())),
			"map_version": version, "waiting": uint64(waiting), "clocks": uint64(len(s.clocks.others)),
			"requests": s.counts.requests, "refused": s.counts.refused, "rounds": s.counts.rounds, "timestamps": s.counts.timestamps,
			"low_marks": s.counts.lowMarks, "proposals": s.counts.proposals, "refused_operations": s.counts.refusedOperations, "leads": s.counts.terms,
		} {
			status.Counters[name] = value
		}
	})
}
