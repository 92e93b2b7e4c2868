// Package solewriters is a load of transactions from Begin that have no conflicts: each writer uses keys of its own,
// and runs one transaction at a time. So none of its commits may fail during a move or a planned handover.
package solewriters

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/workload"
)

const writers = 16

// Start starts the writers, which pause after each commit. finish stops them, and fails the test if a transaction has
// failed, or has missed the previous one of its writer.
func Start(t testing.TB, c *clerk.Clerk, pause time.Duration) (finish func()) {
	driver := workload.NewDriver(t.Context())
	t.Cleanup(func() { _ = driver.Finish() }) // finish reports the errors
	var commits atomic.Int64
	options := workload.Options{Clerks: []*clerk.Clerk{c}, Clients: writers, Timeout: testutil.Timeout, Pause: pause}
	driver.Start(func(ctx context.Context, writer *workload.Client) error {
		tx := c.Begin()
		defer tx.Abort()
		if err := advance(ctx, tx, writer); err != nil {
			return err
		}
		_, err := tx.Commit(ctx)
		commits.Add(1)
		return err
	}, options)
	return func() {
		t.Helper()
		require.NoError(t, driver.Finish())
		require.Greater(t, commits.Load(), int64(2*writers))
		t.Logf("%d commits", commits.Load())
	}
}

// advance checks that a writer's keys have the number of its commits, and increments them. Writers have one to four
// keys, and half of them also list those.
func advance(ctx context.Context, tx *clerk.Txn, writer *workload.Client) error {
	folder := fmt.Sprintf("writer/%d/", writer.ID)
	if writer.ID >= writers/2 {
		for _, err := range tx.Scan(ctx, clerk.Prefix(folder), clerk.ScanOptions{KeysOnly: true}) {
			if err != nil {
				return err
			}
		}
	}
	for i := range 1 + writer.ID%4 {
		key := folder + strconv.Itoa(i)
		value, err := tx.Get(ctx, key)
		if errors.Is(err, clerk.ErrNotFound) {
			value = []byte("0")
		} else if err != nil {
			return err
		}
		if string(value) != strconv.Itoa(writer.Steps) {
			return fmt.Errorf("%s is %s after %d commits", key, value, writer.Steps)
		}
		if err := tx.Put(key, []byte(strconv.Itoa(writer.Steps+1))); err != nil {
			return err
		}
	}
	return nil
}
