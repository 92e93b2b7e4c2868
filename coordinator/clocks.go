package coordinator

import (
	"time"

	"github.com/viewline/viewline/coordinator/state"
)

// clocks is what this replica knows about the time.
type clocks struct {
	// origin is the origin of the steady time; only its monotonic reading is used.
	origin time.Time
	// others are the readings of the other members' clocks, relative to the steady time, in microseconds.
	others    []int64
	sampledAt int64
}

// sampleClocks updates the readings of the other members' clocks.
func (s *Server) sampleClocks() {
	s.clocks.others = s.clocks.others[:0]
	for _, clock := range s.options.Clocks() {
		s.clocks.others = append(s.clocks.others, clock.UnixMicro())
	}
	s.clocks.sampledAt = s.monotonicMicros()
}

func (s *Server) monotonicMicros() int64 { return s.run.Now().Sub(s.clocks.origin).Microseconds() }

// readClocks returns the current readings of all clocks.
func (s *Server) readClocks() state.Reading {
	steady, members := s.monotonicMicros(), 0
	others := make([]int64, len(s.clocks.others))
	for i, clock := range s.clocks.others {
		others[i] = clock + steady - s.clocks.sampledAt
	}
	if s.membership.group != nil {
		members = len(s.membership.group.Members)
	} else if layout := s.mapOrLayout(); layout != nil {
		members = len(layout.Coordinator.Members)
	}
	return state.Read(steady, s.options.Now().UnixMicro(), others, members)
}

// nowMillis returns the time that timestamps follow while this replica leads.
func (s *Server) nowMillis() uint64 { return s.time.Millis(s.readClocks()) }
