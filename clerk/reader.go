package clerk

import (
	"context"
	"iter"
)

// Reader has the read methods that Txn and Snapshot share. A function that takes a Reader works in both Update and
// View.
type Reader interface {
	Get(ctx context.Context, key string) ([]byte, error)
	GetMulti(ctx context.Context, keys ...string) ([]Value, error)
	Scan(ctx context.Context, within Range, options ScanOptions) iter.Seq2[Object, error]
}

var (
	_ Reader = (*Txn)(nil)
	_ Reader = (*Snapshot)(nil)
)
