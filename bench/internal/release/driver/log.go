package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/txn"
)

// logKeys is how a transaction chooses the key of its entry in a log. The zero value means that there is no log.
type logKeys string

const (
	unorderedKeys logKeys = "unordered"
	stampedKeys   logKeys = "stamped"
)

// updateAndAppend is update, but also appends the value to the log.
func (w *workload) updateAndAppend(
	ctx context.Context, c *clerk.Clerk, reads, writes []string, random *rand.Rand,
) error {
	value := benchload.Value(random, w.options.ValueBytes)
	key := func(n uint64) string { return fmt.Sprintf("%s/log/%016x", w.options.Prefix, n) }
	entry := func(stamp txn.Timestamp) (string, []byte, error) { return key(uint64(stamp)), value, nil }
	return c.Update(ctx, func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(ctx, reads...)
		for _, oid := range writes {
			err = errors.Join(err, tx.Put(oid, value))
		}
		if w.log == stampedKeys {
			return errors.Join(err, tx.PutStamped(entry))
		}
		return errors.Join(err, tx.Put(key(random.Uint64()), value))
	})
}
