package shell

import (
	"errors"

	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// checkSizes returns a *txn.LimitError if the statement's key, prefix or value is too large or too small.
func (st *statement) checkSizes() error {
	switch {
	case st.writesNode() && st.parameters()[len(st.arguments)-1] == "VALUE":
		return wire.CheckLimit("value of a node in bytes", len(st.arguments[1]), tree.ValueBytesMax)
	case !st.takesKey():
		return nil
	case st.parameters()[0] == "PREFIX":
		return st.line.Prefix().Check()
	default:
		return errors.Join(txn.CheckOID(st.step.OID), txn.CheckValue([]byte(st.step.Value)))
	}
}

// transactionSize is a lower bound of the size of a transaction on keys. The zero value is empty.
type transactionSize struct {
	values map[string]int // the bytes that are written to each key
	bytes  int
}

// add counts a step, and returns a *txn.LimitError if the transaction cannot commit.
func (s *transactionSize) add(step script.Step) error {
	if step.Verb == "" || step.Verb == script.Scan {
		return nil
	}
	if s.values == nil {
		s.values = map[string]int{}
	}
	before, known := s.values[step.OID]
	if !known {
		s.bytes += len(step.OID)
	}
	if step.Verb.IsCondition() {
		step = script.Step{Verb: script.Get, OID: step.OID} // it counts at least as much
	}
	after := len(step.Value)
	if step.Verb == script.Get || step.Verb == script.Append {
		after += before
	}
	s.values[step.OID], s.bytes = after, s.bytes+after-before
	return errors.Join(wire.CheckLimit("keys of a transaction", len(s.values), txn.TxnKeysMax),
		wire.CheckLimit("bytes of a transaction", s.bytes, txn.TxnBytesMax))
}
