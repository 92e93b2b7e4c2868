package clerk

import (
	"context"

	"github.com/viewline/viewline/txn"
)

// DeleteRange deletes all objects of a range when the transaction commits, and returns how many there are. The transaction
// commits only if no other transaction inserts or deletes objects there meanwhile. Errors are those of Scan; for more than 10,000 objects
// it is a *txn.LimitError. Clerk.DeleteRange has no such limit.
func (t *Txn) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	deleted, _, err = t.deleteFirst(ctx, within, 0)
	return deleted, err
}

// deleteFirst deletes the first objects of a range, or all if limit is 0. It returns how many there are, and the last one.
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

// deletesMax is how many objects one transaction of Clerk.DeleteRange deletes.
const deletesMax = 1000

// DeleteRange deletes all objects of a range, however many there are, and returns their number. It does so in several
// transactions, from the first name to the last. So others see it half done meanwhile, and objects that they add behind its back
// may stay. After an error, deleted is the number of those that are gone for sure.
func (c *Clerk) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	for {
		some, last := 0, ""
		err := c.Update(ctx, func(t *Txn) (err error) {
			some, last, err = t.deleteFirst(ctx, within, deletesMax)
			return err
		})
		if err != nil {
			return deleted, err
		}
		deleted += some
		within.From = txn.Successor(last)
		if some < deletesMax || within.To != "" && within.From >= within.To {
			return deleted, nil
		}
	}
}
