package state

import "github.com/viewline/viewline/txn"

// commonTimestampsMax limits the transactions whose timestamps are cached. Further ones get no timestamp.
const commonTimestampsMax = 1 << 16

// Common issues shard-assigned timestamps for transactions with several participants. All participants must get the
// same timestamp, or the transaction would commit at different points in the serial order. So the primary caches each
// timestamp for as long as a participant may request it.
//
// A request includes the transaction's placeholder: an earlier timestamp that its clerk knew. If the placeholder is
// from an earlier term, or older than txn.AttemptSpan, the transaction may already have a timestamp that is not in the
// cache, and it gets none. So timestamp and placeholder are at most txn.AttemptSpan apart, which is how long shards
// keep the decisions that they recorded under a placeholder.
type Common struct {
	floor  txn.Timestamp // no earlier term issued a timestamp above it
	issued map[txn.TxnID]txn.Timestamp
	order  []txn.TxnID // the keys of issued, ascending by timestamp
}

// NewCommon returns a Common. Call Lead before Of.
func NewCommon() *Common { return &Common{} }

// Lead starts a term with an empty cache. The mark is the same as for Oracle.Lead.
func (c *Common) Lead(mark txn.Timestamp) {
	c.floor, c.issued, c.order = mark, map[txn.TxnID]txn.Timestamp{}, nil
}

// Of returns a transaction's timestamp, or 0 if it cannot get one. It calls next to issue a new timestamp, and returns
// the error of next.
func (c *Common) Of(id txn.TxnID, placeholder txn.Timestamp, next func() (txn.Timestamp, error)) (txn.Timestamp, error) {
	if known, ok := c.issued[id]; ok {
		return known, nil
	}
	if placeholder <= c.floor { // rule: AssignedInThisTerm
		return 0, nil
	}
	issued, err := next()
	if err != nil {
		return 0, err
	}
	for len(c.order) > 0 && issued-c.issued[c.order[0]] > txn.AttemptSpan {
		delete(c.issued, c.order[0])
		c.order = c.order[1:]
	}
	if issued-placeholder > txn.AttemptSpan { // rule: AssignedRecently
		return 0, nil
	}
	if len(c.order) >= commonTimestampsMax {
		return 0, nil
	}
	c.issued[id], c.order = issued, append(c.order, id)
	return issued, nil
}
