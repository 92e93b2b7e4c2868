package live

import (
	"github.com/viewline/viewline/internal/admin/operator/tracer"
	"github.com/viewline/viewline/internal/parts/trace"
)

// silence turns missed polls into events, because the trace of a node that hangs stays open for a long time.
type silence struct {
	// responds has the nodes whose polls are reported, with the result of the last one.
	responds map[string]bool
}

// update returns an event for each node that has stopped or begun to respond. It leaves a node to the tracer while its
// stream has an error.
func (s *silence) update(summary *Summary, streams map[string]error) (events []trace.Event) {
	before := s.responds
	s.responds = make(map[string]bool, len(summary.Nodes))
	for i := range summary.Nodes {
		node := &summary.Nodes[i]
		if streams[node.Address] != nil {
			continue
		}
		s.responds[node.Address] = node.Reachable
		if responded, isKnown := before[node.Address]; isKnown && responded != node.Reachable {
			events = append(events, tracer.ConnectionEvent(node.Address, node.Reachable, summary.Time))
		}
	}
	return events
}
