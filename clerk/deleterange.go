package clerk

import (
	"context"

	"github.com/viewline/viewline/txn"
)

// DeleteRange deletes all keys of a range when the transaction commits, and returns their number. The transaction
// conflicts with concurrent inserts and deletes in the range. Errors are those of Scan, including a *txn.LimitError
// above 10,000 keys. Clerk.DeleteRange has no such limit.
func (t *Txn) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	deleted, _, err = t.deleteFirst(ctx, within, 0)
	return deleted, err
}

// deleteFirst deletes the first limit keys of a range, or all if limit is 0. It returns their number and the last key.
func (t *Txn) deleteFirst(ctx context.Context, within Range, limit int) (deleted int, last string, err error) {
	for object, err := range t.Scan(ctx, within, ScanOptions{Limit: limit, KeysOnly: true}) {
		if err == nil {
			err = t.Delete(object.OID)
		}
		if err != nil {
			return 0, "", err
		}
		deleted, last = deleted+1, object.OID
	}
	return deleted, last, nil
}

// deleteBatchMax is the number of keys that Clerk.DeleteRange deletes per transaction.
const deleteBatchMax = 1000

// DeleteRange deletes all keys of a range of any size, and returns their number. It is not atomic: it runs several
// transactions in key order, so others may see it partly done, and keys inserted into the part already deleted remain.
// After an error, deleted is the number of keys that were certainly deleted.
func (c *Clerk) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	for {
		some, last := 0, ""
		err := c.Update(ctx, func(t *Txn) (err error) {
			some, last, err = t.deleteFirst(ctx, within, deleteBatchMax)
			return err
		})
		if err != nil {
			return deleted, err
		}
		deleted += some
		within.From = txn.Successor(last)
		if some < deleteBatchMax || within.To != "" && within.From >= within.To {
			return deleted, nil
		}
	}
}
