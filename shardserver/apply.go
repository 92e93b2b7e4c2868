package shardserver

import (
	"io"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// stateMachine implements the group's state machine.
type stateMachine struct{ server *Server }

// Apply executes operations. An invalid operation has no effect; history counts it and answers accordingly. The
// results are nil if this replica has proposed nothing, because then they are not read.
func (m *stateMachine) Apply(first replication.OpNumber, encoded [][]byte) [][]byte {
	s, operations := m.server, make([]history.Operation, len(encoded))
	var results []history.Result // nil: they are not read
	var proposals []*proposal
	known := false
	s.loop.Step(func() {
		if len(s.proposed) == 0 {
			return
		}
		results = make([]history.Result, len(encoded))
		if proposals, known = s.findProposals(encoded, operations); known {
			s.apply(txn.OpNumber(first), operations, results)
		}
	})
	if !known { // it was not all proposed here
		s.decode(first, encoded, operations)
		s.loop.Step(func() { s.apply(txn.OpNumber(first), operations, results) })
	}
	answers := make([][]byte, len(encoded))
	for i, p := range proposals {
		// A nil answer would mean 'nothing known'.
		if p != nil { // it gets the result itself, which is not used before it is answered
			p.result = outcomeOf(&results[i])
			answers[i] = []byte{}
			continue
		}
		// A Verdict has only numbers and byte strings, so encoding cannot fail.
		answers[i], _ = encodeResult(results[i])
	}
	return answers
}

// findProposals finds the operations that this replica has proposed, and so has parsed already. It reports whether these are
// all.
func (s *Server) findProposals(encoded [][]byte, into []history.Operation) (proposals []*proposal, all bool) {
	proposals, all = make([]*proposal, len(encoded)), true
	for i := range encoded {
		if len(encoded[i]) > 0 {
			proposals[i] = s.proposed[&encoded[i][0]]
		}
		if proposals[i] != nil {
			into[i] = proposals[i].parsed
		}
		all = all && into[i] != nil
	}
	return proposals, all
}

// decode parses the operations that are not known yet, outside the turn.
func (s *Server) decode(first replication.OpNumber, encoded [][]byte, into []history.Operation) {
	for i := range encoded {
		if into[i] != nil {
			continue
		}
		operation, err := DecodeOperation(encoded[i])
		if err != nil {
			s.options.Logger.Error("an operation of the log makes no sense", "shard", s.options.Shard,
				"op", uint64(first)+uint64(i), "error", err)
			continue
		}
		into[i] = operation
	}
}

// apply executes a batch, and writes its results into a slice if that is not nil. Requests that waited for its decisions
// continue in the same turn.
func (s *Server) apply(first txn.OpNumber, operations []history.Operation, results []history.Result) {
	before, prepared := s.state.Counters(), s.counters.prepared
	for i, operation := range operations {
		result := s.state.Apply(first+txn.OpNumber(i), operation)
		s.counters.applied(operation, &result)
		if results != nil {
			results[i] = result
		}
		switch o := operation.(type) { // it is no longer in flight, if this primary admitted it under its present Lead
		case history.PrepareTxn:
			s.primary.RemoveInFlight(o.Lead, o.Txn.Attempt)
		case history.CommitOnePhase:
			s.primary.RemoveInFlight(o.Lead, o.Txn.Attempt)
		case history.BeginTerm:
			s.format.Store(s.state.Format())
		}
	}
	if s.term != nil && !s.primary.Serving() {
		s.endTerm(s.term) // another primary's Lead was applied before this replica heard that it no longer leads
	}
	s.resumeUnblocked()
	s.watches.update()
	after := s.state.Counters()
	if s.counters.prepared > prepared {
		s.terminator.scheduleScan()
	}
	if after.Unended > 0 && s.term != nil {
		s.terminator.scheduleRedrive()
	}
	if broken := after.InvariantBreaks - before.InvariantBreaks; broken > 0 {
		s.options.Logger.Error("the log contradicts what is recorded", "shard", s.options.Shard,
			"first op", uint64(first), "operations", len(operations), "contradictions", broken)
	}
}

// Snapshot captures the state. It is written while later operations are applied.
func (m *stateMachine) Snapshot() (replication.Snapshot, error) {
	captured := &snapshot{}
	m.server.loop.Step(func() { captured.state = m.server.state.Snapshot() })
	return captured, nil
}

// Restore replaces the state by that of a checkpoint. Requests that wait on the old state are answered that this
// replica is not the primary.
func (m *stateMachine) Restore(r io.Reader) error {
	s := m.server
	state, err := readCheckpoint(s.historyOptions(), r)
	if err != nil {
		return err
	}
	s.loop.Step(func() {
		s.endTerm(s.term)
		err = s.install(state)
		s.terminator.scheduleScan()
	})
	return err
}
