package txn

import "cmp"

// ChangePosition is the place of a change in the order in which watches deliver changes.
type ChangePosition struct {
	TS      Timestamp
	Expired bool
	OID     string
}

// Compare orders by timestamp, then expiries before writes, then by name. An object can expire at the timestamp of an unrelated
// transaction, whose writes must stay together.
func (p ChangePosition) Compare(other ChangePosition) int {
	switch {
	case p.TS != other.TS:
		return cmp.Compare(p.TS, other.TS)
	case p.Expired == other.Expired:
		return cmp.Compare(p.OID, other.OID)
	case p.Expired:
		return -1
	default:
		return 1
	}
}
