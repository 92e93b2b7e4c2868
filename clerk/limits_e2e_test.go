//go:build e2e

package clerk_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// The numbers in this file are those of docs/guide/TRANSACTIONS.md, as literals. All keys are on one shard, so that a transaction is one
// message and one log entry.

func onOneShard(t *testing.T, backend string, test func(ctx context.Context, t *testing.T, c *clerk.Clerk)) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		test(ctx, t, clustertest.Clerk(t, c))
	})
}

// keysOfSize returns ascending keys of one length.
func keysOfSize(count, size int) []string {
	oids := make([]string, count)
	for i := range oids {
		oids[i] = fmt.Sprintf("%0*d", size, i)
	}
	return oids
}

func putEach(tx *clerk.Txn, oids []string, value []byte) error {
	for _, oid := range oids {
		if err := tx.Put(oid, value); err != nil {
			return err
		}
	}
	return nil
}

func requireExceeded(t *testing.T, err error, limit uint64) {
	t.Helper()
	var exceeded *txn.LimitError
	require.ErrorAs(t, err, &exceeded)
	require.Equal(t, []uint64{limit, limit + 1}, []uint64{exceeded.Limit, exceeded.Actual})
}

// Each function fills a transaction with exactly 16 MiB and then extra bytes.
func largestTransactions() map[string]func(ctx context.Context, tx *clerk.Txn, extra int) error {
	return map[string]func(context.Context, *clerk.Txn, int) error{
		"50,000 keys, read and written": func(ctx context.Context, tx *clerk.Txn, extra int) error {
			oids := keysOfSize(50_000, 8)
			_, err := tx.GetMulti(ctx, oids...)
			const rest = 16<<20 - 2*8*50_000 - 49_999*310
			return errors.Join(err, putEach(tx, oids[1:], make([]byte, 310)), tx.Put(oids[0], make([]byte, rest+extra)))
		},
		"longest keys": func(_ context.Context, tx *clerk.Txn, extra int) error {
			oids := keysOfSize(4096, 4096)
			return errors.Join(putEach(tx, oids[1:], nil), tx.Put(oids[0], make([]byte, extra)))
		},
		"1,000 scans with the longest bounds": func(ctx context.Context, tx *clerk.Txn, extra int) error {
			bounds := keysOfSize(1001, 4096)
			for i := range 1000 {
				for _, err := range tx.Scan(ctx, clerk.Range{From: bounds[i], To: bounds[i+1]}, clerk.ScanOptions{}) {
					if err != nil {
						return err
					}
				}
			}
			const rest = 16<<20 - 1000*2*4096 - 8<<20 - len("x")
			return errors.Join(putEach(tx, keysOfSize(8, 1), make([]byte, 1<<20-1)), tx.Put("x", make([]byte, rest+extra)))
		},
	}
}

func TestLargestTransactions(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for name, fill := range largestTransactions() {
			t.Run(backend+"/"+name, func(t *testing.T) {
				onOneShard(t, backend, func(ctx context.Context, t *testing.T, c *clerk.Clerk) {
					requireExceeded(t, c.Update(ctx, func(tx *clerk.Txn) error { return fill(ctx, tx, 1) }), 16<<20)
					require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error { return fill(ctx, tx, 0) }))
				})
			})
		}
	}
}

// The last possible key has no successor of a valid length, which scans and watches use as a bound.
func TestLongestKeyWithLargestValue(t *testing.T) {
	onOneShard(t, cluster.BackendVR, func(ctx context.Context, t *testing.T, c *clerk.Clerk) {
		oid, value := strings.Repeat("\xff", 4096), bytes.Repeat([]byte{1}, 1<<20)
		require.NoError(t, c.Put(ctx, oid, value))
		got, err := c.Get(ctx, oid)
		require.NoError(t, err)
		require.True(t, bytes.Equal(value, got))
		for _, options := range []clerk.ScanOptions{{}, {Limit: 1}, {Reverse: true, Limit: 1}} {
			require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
				found := 0
				for object, err := range tx.Scan(ctx, txn.Prefix(oid), options) {
					require.NoError(t, err)
					require.True(t, object.OID == oid && bytes.Equal(value, object.Value))
					found++
				}
				require.Equal(t, 1, found, "%+v", options)
				return tx.Put("other", nil)
			}))
		}
	})
}

func TestLargestReads(t *testing.T) {
	onOneShard(t, cluster.BackendVR, func(ctx context.Context, t *testing.T, c *clerk.Clerk) {
		read := func(oids ...string) error {
			_, err := c.GetMulti(ctx, oids...)
			return err
		}
		large := keysOfSize(16, 2)
		for _, oid := range large {
			require.NoError(t, c.Put(ctx, oid, make([]byte, 1<<20)))
		}
		require.NoError(t, c.Put(ctx, "small", []byte("x")))
		require.NoError(t, read(large...))
		require.NoError(t, read(append(large, "small")...), "in two responses")
		_, err := c.GetMulti(callopt.WithSplitReads(ctx, false), append(large, "small")...)
		requireExceeded(t, err, 16<<20)
		require.NoError(t, read(keysOfSize(50_000, 8)...))
		require.NoError(t, read(keysOfSize(4096, 4096)...))
		require.ErrorIs(t, read(keysOfSize(5120, 4096)...), txn.ErrLimit, "20 MiB of keys leave no space for the rest of the message")
	})
}

// Values that a transaction reads or appends to do not count towards its 16 MiB, so no message may carry them all.
func TestTransactionsOverMoreThanAMessageOfValues(t *testing.T) {
	onOneShard(t, cluster.BackendVR, func(ctx context.Context, t *testing.T, c *clerk.Clerk) {
		oids := keysOfSize(22, 2)
		for _, oid := range oids {
			require.NoError(t, c.Put(ctx, oid, make([]byte, 1<<20-1)))
		}
		appendToEach := func(tx *clerk.Txn) (err error) {
			for _, oid := range oids {
				err = errors.Join(err, tx.Append(oid, []byte("x")))
			}
			return err
		}
		runs := 0
		require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
			runs++
			for _, oid := range oids {
				value, err := tx.Get(ctx, oid)
				require.NoError(t, err)
				require.Equal(t, 1<<20-2+runs, len(value))
			}
			if runs == 1 { // this run cannot be ordered before the appends, so all its reads are stale
				require.NoError(t, c.Update(ctx, func(rival *clerk.Txn) error {
					_, err := rival.GetMulti(ctx, "other")
					return errors.Join(err, appendToEach(rival))
				}))
			}
			return tx.Put("other", nil)
		}))
		require.Equal(t, 2, runs)
		require.ErrorIs(t, c.Update(ctx, appendToEach), clerk.ErrUnfit)
	})
}
