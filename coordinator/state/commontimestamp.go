package state

import "github.com/viewline/viewline/txn"

// commonTimestampsMax limits the transactions whose timestamp is known. Others get none.
const commonTimestampsMax = 1 << 16

// Common gives all shards of a transaction the same timestamp, while its replica leads. Two of them must never get different ones, or the
// halves of the transaction would commit at different times. So a timestamp is kept as long as anyone may ask for it.
//
// A shard also tells a timestamp that was issued before, which the transaction's clerk knew. That says when the question may not be the
// first one: a transaction with one of an earlier lead may have got its timestamp from that, and one with an old one may be forgotten here.
// So the two are at most txn.AttemptSpan apart, and shards remember for so long what they have decided by the earlier one.
type Common struct {
	floor  txn.Timestamp // no earlier lead has issued one above it
	issued map[txn.TxnID]txn.Timestamp
	order  []txn.TxnID // those in given, ascending by timestamp
}

// NewCommon returns one that gives nothing before Lead.
func NewCommon(Options) *Common { return &Common{} }

// Lead begins to lead. mark is as for Oracle.Lead.
func (c *Common) Lead(mark txn.Timestamp) {
	c.floor, c.issued, c.order = mark, map[txn.TxnID]txn.Timestamp{}, nil
}

// Of returns the timestamp of a transaction, or 0 if that gets none. next issues one if it is needed; its error is returned.
func (c *Common) Of(id txn.TxnID, placeholder txn.Timestamp, next func() (txn.Timestamp, error)) (txn.Timestamp, error) {
	if known, ok := c.issued[id]; ok {
		return known, nil
	}
	if placeholder <= c.floor { // rule: CommonOfThisLead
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
	if issued-placeholder > txn.AttemptSpan { // rule: CommonIsYoung
		return 0, nil
	}
	if len(c.order) >= commonTimestampsMax {
		return 0, nil
	}
	c.issued[id], c.order = issued, append(c.order, id)
	return issued, nil
}
