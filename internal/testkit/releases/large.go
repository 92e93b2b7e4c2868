package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/clerk"
)

// writeLarge writes more keys to each of two shards in one transaction than release 1.2.0 allows.
func writeLarge(ctx context.Context) error {
	c, err := dialWith(ctx, clerk.Hooks{})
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
