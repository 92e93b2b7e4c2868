package coordinator

import pb "github.com/viewline/viewline/proto/viewline/v1"

// counts are totals since the start.
type counts struct {
	requests, refused, rounds, timestamps, lowMarks, proposals, refusedOperations, terms uint64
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
		version, waiting := uint64(0), 0
		if current := s.state.Map(); current != nil {
			version = current.Version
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
