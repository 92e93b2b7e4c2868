package clerk

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func getA(ctx context.Context, c *Clerk) error {
	_, err := c.Get(ctx, "a")
	return err
}

func scanAll(ctx context.Context, c *Clerk) error {
	return c.View(ctx, func(s *Snapshot) error {
		for _, err := range s.Scan(ctx, Range{}, ScanOptions{}) {
			return err
		}
		return errors.New("no keys")
	})
}

// callsOfEachKind differ in their first request to a shard.
func callsOfEachKind() map[string]func(context.Context, *Clerk) error {
	return map[string]func(context.Context, *Clerk) error{
		"get":         getA,
		"scan":        scanAll,
		"blind write": func(ctx context.Context, c *Clerk) error { return c.Put(ctx, "a", nil) },
		"condition":   func(ctx context.Context, c *Clerk) error { return c.CompareAndSet(ctx, "b", nil, []byte("1")) },
		"read and write": func(ctx context.Context, c *Clerk) error {
			return c.Update(ctx, func(tx *Txn) error {
				_, err := tx.Get(ctx, "a")
				return errors.Join(err, tx.Put("a", nil))
			})
		},
	}
}

func TestOldNodeIsRefused(t *testing.T) {
	calls := callsOfEachKind()
	calls["watch"] = func(ctx context.Context, c *Clerk) error {
		for _, err := range c.Watch(ctx, 1, WatchOptions{}, Range{}) {
			return err
		}
		return nil
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dialFake(t, &fake{hasNoFormat: true, shard: func(request *pb.Request) *pb.Response {
					assert.Fail(t, "the node got a request", "%v", request)
					return nil
				}})
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				began := time.Now()
				err := call(ctx, c)
				require.ErrorIs(t, err, ErrUpgrade)
				require.ErrorContains(t, err, "1.4.0 or older")
				require.NotErrorIs(t, err, ErrOutcomeUnknown)
				require.Less(t, time.Since(began), 10*time.Second)
			})
		})
	}
}
