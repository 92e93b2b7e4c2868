package shardserver

import (
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/internal/placement"
	"github.com/viewline/viewline/internal/service"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn/history"
)

// Server serves one replica of one shard. Create it with New, pass Machine to the group's Replicator, and the
// Replicator to Attach.
type Server struct {
	options Options
	turns   *service.Runner
	hashes  hashes
	// format is that of the state, for requests that are parsed before their first turn. It never falls.
	format atomic.Uint32

	// All other fields are used only in turns.

	state *history.State
	front *history.Primary
	// view is the view that this replica leads, according to the group's last event, or nil; lead is the Lead under
	// which it serves, or nil.
	view *view
	lead *lead
	// proposed holds the operations that this replica has proposed and that are not answered yet, by the
	// address of their first byte. The Replicator limits their number. Operations never change, so the same memory is
	// the same operation when it is applied. If a backend applies a copy, that is parsed again.
	proposed      map[*byte]*proposal
	proposedBytes int
	// sent is how many operations this replica has proposed. The last known op-number of one is its place among them plus
	// ahead. This tells the numbers of those that are on their way, unless the group uses an entry itself.
	sent  uint64
	ahead uint64
	later later

	// underWay is the size of all requests in progress, except those that end transactions, which are counted in ending.
	underWay, ending int64
	parked           map[uint64]*waiter
	lastParked       uint64 // the last number of a parked request
	timestamps       *timestamps
	claims           claims
	hot              hotObjects
	watches          watches
	marks            marks
	terminator       *terminator
	alarms           alarms
	alarmsSet        uint64 // how many alarms were ever set
	counts           counts
}

// New returns the server of an empty replica; Attach starts it. Every error is an ErrOptions.
func New(options Options) (*Server, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	s := &Server{
		options: options, turns: service.New(options.Env), proposed: map[*byte]*proposal{}, parked: map[uint64]*waiter{},
	}
	state, err := history.New(s.historyOptions())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if err := s.install(state); err != nil {
		return nil, err
	}
	s.terminator, s.claims, s.timestamps = newTerminator(s), newClaims(s), newTimestamps(s)
	s.later.alarm.ring = s.proposeNow
	s.watches.server, s.marks.server = s, s
	s.watches.alarm.ring, s.marks.alarm.ring = s.watches.follow, s.marks.next
	return s, nil
}

// install replaces the whole history.
func (s *Server) install(state *history.State) error {
	front, err := history.NewPrimary(state, history.PrimaryOptions{
		InFlightMax: s.options.InFlightMax, WaitsMax: s.options.WaitsMax, PreparedBytesMax: s.options.PreparedBytesMax,
		HeldBackBytesMax: s.options.HeldBackBytesMax, MemoryMax: s.options.MemoryMax, Omit: s.options.OmitHistory,
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	s.state, s.front = state, front
	s.format.Store(state.Format())
	return nil
}

func (s *Server) historyOptions() history.Options {
	return history.Options{
		Shard: s.options.Shard, SlotOf: placement.Slot, ReadStampsMax: s.options.ReadStampsMax,
		DecisionsMax: s.options.DecisionsMax, PreparedMax: s.options.PreparedMax, Omit: s.options.OmitHistory,
	}
}

// Machine returns the state machine that the shard's group replicates. It may be used before Attach.
func (s *Server) Machine() replication.StateMachine { return &machine{server: s} }

// Attach connects the server to its group and starts it. It must be called once, before the first Handle that should
// be served. The server does not close the Replicator.
func (s *Server) Attach(replicator replication.Replicator) {
	s.turns.Attach(replicator, s.onEvent, s.wake)
}

// Close ends the service. Waiting requests are answered that this replica is not the primary. Operations that the
// Replicator still has are answered when it finishes them. Closing twice is harmless.
func (s *Server) Close() error {
	s.turns.Close(func() {
		s.onEvent(replication.Event{})
		s.timestamps.close()
		s.proposeNow()
	})
	return nil
}
