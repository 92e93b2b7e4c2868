// Package benchload has what `viewline bench` shares with the comparisons in bench/peers. Their worker is also compiled
// with this package of earlier commits.
package benchload

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/viewline/viewline/clerk"
)

// The defaults of a load.
const (
	Callers    = 64
	Keys       = 100_000
	ValueBytes = 128
)

// ErrMissing means that a read did not find a key that was loaded.
var ErrMissing = errors.New("a key that was written is missing")

// Value returns a new value that cannot be compressed.
func Value(random rand.Source, size int) []byte {
	value := make([]byte, 0, (size+7)&^7)
	for len(value) < size {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return value[:size]
}

// Update reads keys that must exist, and writes keys, in one transaction. It calls value for each write.
func Update(ctx context.Context, c *clerk.Clerk, reads, writes []string, value func() []byte) error {
	return c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, reads...)
		for i, read := range values {
			if !read.Present {
				return fmt.Errorf("%w: %s", ErrMissing, reads[i])
			}
		}
		for _, key := range writes {
			err = errors.Join(err, tx.Put(key, value()))
		}
		return err
	})
}
