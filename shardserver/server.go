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
	options   Options
	loop      *service.Runner
	hashCache hashCache
	// format is that of the state, for requests that are parsed before their first turn. It never falls.
	format atomic.Uint32

	// All other fields are used only in turns.

	state   *history.State
	primary *history.Primary
	// view is the view that this replica leads, according to the group's last event, or nil; lead is the Lead under
	// which it serves, or nil.
	view *view
	term *term
	// proposed holds the operations that this replica has proposed and that are not answered yet, by the
	// address of their first byte. The Replicator limits their number. Operations never change, so the same memory is
	// the same operation when it is applied. If a backend applies a copy, that is parsed again.
	proposed      map[*byte]*proposal
	proposedBytes int
	// proposalCount is how many operations this replica has proposed. The last known op-number of one is its place among them plus
	// ahead. This tells the numbers of those that are on their way, unless the group uses an entry itself.
	proposalCount uint64
	opOffset      uint64
	deferred      deferredProposals

	// requestBytes is the size of all requests in progress, except those that end transactions, which are counted in ending.
	requestBytes, endingBytes int64
	blocked                   map[uint64]*waiter
	lastBlockedID             uint64 // the last number of a parked request
	timestamps                *timestamps
	claims                    claims
	hot                       hotKeyCounter
	watches                   watchIndex
	resolver                  resolver
	terminator                *terminator
	timers                    timerHeap
	timersSet                 uint64 // how many alarms were ever set
	counters                  counters
}

// New returns the server of an empty replica; Attach starts it. Every error is an ErrOptions.
func New(options Options) (*Server, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	s := &Server{
		options: options, loop: service.New(options.Env), proposed: map[*byte]*proposal{}, blocked: map[uint64]*waiter{},
	}
	state, err := history.New(s.historyOptions())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if err := s.install(state); err != nil {
		return nil, err
	}
	s.terminator, s.claims, s.timestamps = newTerminator(s), newClaims(s), newTimestamps(s)
	s.deferred.timer.fire = s.flushProposals
	s.watches.server, s.resolver.server = s, s
	s.watches.timer.fire, s.resolver.timer.fire = s.watches.update, s.resolver.tick
	return s, nil
}

// install replaces the whole history.
func (s *Server) install(state *history.State) error {
	primary, err := history.NewPrimary(state, history.PrimaryOptions{
		InFlightMax: s.options.InFlightMax, WaitsMax: s.options.WaitsMax, PreparedBytesMax: s.options.PreparedBytesMax,
		HeldBackBytesMax: s.options.HeldBackBytesMax, MemoryMax: s.options.MemoryMax, Omit: s.options.OmitHistory,
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	s.state, s.primary = state, primary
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
func (s *Server) Machine() replication.StateMachine { return &stateMachine{server: s} }

// Attach connects the server to its group and starts it. It must be called once, before the first Handle that should
// be served. The server does not close the Replicator.
func (s *Server) Attach(replicator replication.Replicator) {
	s.loop.Attach(replicator, s.onEvent, s.fireTimers)
}

// Close ends the service. Waiting requests are answered that this replica is not the primary. Operations that the
// Replicator still has are answered when it finishes them. Closing twice is harmless.
func (s *Server) Close() error {
	s.loop.Close(func() {
		s.onEvent(replication.Event{})
		s.timestamps.close()
		s.flushProposals()
	})
	return nil
}
