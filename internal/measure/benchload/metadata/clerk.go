package metadata

import (
	"context"
	"iter"

	"github.com/viewline/viewline/clerk"
)

// clerkReader is the Reader of a clerk.Txn or a clerk.Snapshot.
type clerkReader struct {
	source interface {
		GetMulti(context.Context, ...string) ([]clerk.Value, error)
		Scan(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]
	}
}

// Get implements Reader.
func (r clerkReader) Get(ctx context.Context, keys ...string) ([][]byte, error) {
	found, err := r.source.GetMulti(ctx, keys...)
	values := make([][]byte, len(found))
	for i, value := range found {
		values[i] = value.Bytes
	}
	return values, err
}

// Scan implements Reader.
func (r clerkReader) Scan(ctx context.Context, prefix string, limit int, visit func(string, []byte)) error {
	for object, err := range r.source.Scan(ctx, clerk.Prefix(prefix), clerk.ScanOptions{Limit: limit}) {
		if err != nil {
			return err
		}
		visit(object.OID, object.Value)
	}
	return nil
}

// InSnapshot runs an operation that has View set.
func (o Operation) InSnapshot(ctx context.Context, s *clerk.Snapshot) error {
	_, err := o.Run(ctx, clerkReader{s})
	return err
}

// InTxn runs the operation in a transaction, and returns Change.Inodes.
func (o Operation) InTxn(ctx context.Context, tx *clerk.Txn) (int64, error) {
	change, err := o.Run(ctx, clerkReader{tx})
	if err != nil {
		return 0, err
	}
	for _, write := range change.Writes {
		if write.Value == nil {
			err = tx.Delete(write.Key)
		} else {
			err = tx.Put(write.Key, write.Value)
		}
		if err != nil {
			return 0, err
		}
	}
	return change.Inodes, nil
}

// OnClerk runs operations in View or Update.
func OnClerk(c *clerk.Clerk) Transact {
	return func(ctx context.Context, o Operation) (inodes int64, err error) {
		if o.View {
			return 0, c.View(ctx, func(s *clerk.Snapshot) error { return o.InSnapshot(ctx, s) })
		}
		err = c.Update(ctx, func(tx *clerk.Txn) (err error) {
			inodes, err = o.InTxn(ctx, tx)
			return err
		})
		return inodes, err
	}
}
