package script

import (
	"cmp"

	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// Size is a lower bound of the size of a transaction, so that a reader can stop at the step that passes a limit. The
// zero value is empty.
type Size struct {
	keys  map[string]keySize
	bytes int
}

// keySize is the bytes that are written to a key, and those of the value that it is expected to have.
type keySize struct{ written, expected int }

// Add counts a step, and returns a *txn.LimitError if the transaction cannot commit.
func (s *Size) Add(step Step) error {
	if step.Verb == Scan {
		return step.Range().Check()
	}
	if err := cmp.Or(txn.CheckOID(step.OID), txn.CheckValue([]byte(step.Value))); err != nil {
		return err
	}
	if s.keys == nil {
		s.keys = map[string]keySize{}
	}
	before, known := s.keys[step.OID]
	if !known {
		s.bytes += len(step.OID)
	}
	after := before
	switch {
	case step.Verb.IsCondition():
		after.expected = max(before.expected, len(step.Value))
	case step.Verb == Append:
		after.written += len(step.Value)
	case step.Verb != Get:
		after.written = len(step.Value)
	}
	s.keys[step.OID] = after
	s.bytes += after.written + after.expected - before.written - before.expected
	return cmp.Or(wire.CheckLimit("keys of a transaction", len(s.keys), txn.TxnKeysMax),
		wire.CheckLimit("bytes of a transaction", s.bytes, txn.TxnBytesMax))
}
