package shell

import (
	"errors"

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
