package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/clerk"
)

// writeLarge writes more keys to each of two shards in one transaction than release 1.2.0 allows. It prints the
// timestamp.
func writeLarge(ctx context.Context) error {
	report := func(committed clerk.Committed) { fmt.Println(uint64(committed.Attempt.TS)) }
	c, err := dialWith(ctx, clerk.Hooks{Committed: report})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = c.Update(ctx, func(tx *clerk.Txn) (err error) {
		for i := 0; i < 24_000 && err == nil; i++ {
			err = tx.Put(fmt.Sprint("large/", i), nil)
		}
		return err
	})
	return errors.Join(err, c.Close())
}
