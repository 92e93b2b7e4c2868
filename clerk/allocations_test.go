//go:build !race

package clerk_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// The limits are for a transaction that reads and writes two keys. It runs alone, so it shares no timestamp request.
func TestAllocationsOfATransaction(t *testing.T) {
	const commits = 30
	together := func(ctx context.Context, tx *clerk.Txn, a, b string) error {
		_, err := tx.GetMulti(ctx, a, b)
		return err
	}
	successive := func(ctx context.Context, tx *clerk.Txn, a, b string) error {
		_, first := tx.Get(ctx, a)
		_, second := tx.Get(ctx, b)
		return errors.Join(first, second)
	}
	cases := []struct {
		name                   string
		read                   func(ctx context.Context, tx *clerk.Txn, a, b string) error
		shards, allocationsMax int
	}{
		{"GetMulti, one shard", together, 1, 36},
		{"GetMulti, two shards", together, 2, 58},
		{"Get, one shard", successive, 1, 39},
	}
	clustertest.Run(t, unreplicated(2), func(t *testing.T, nodes *cluster.Cluster) {
		ctx, c, value := t.Context(), clustertest.Clerk(t, nodes), make([]byte, 128)
		defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
		for _, want := range cases {
			a, b := onShard(c, 1, "a"), onShard(c, uint32(want.shards), "b")
			run := func() {
				for range commits {
					require.NoError(t, c.Update(ctx, func(tx *clerk.Txn) error {
						return errors.Join(want.read(ctx, tx, a, b), tx.Put(a, value), tx.Put(b, value))
					}))
				}
				time.Sleep(time.Second) // for CommitTxn and EndTxn
			}
			runtime.MemProfileRate = 0
			run()
			before := clerkAllocations()
			runtime.MemProfileRate = 1
			run()
			runtime.MemProfileRate = 0
			each := float64(clerkAllocations()-before) / commits
			t.Logf("%s: %.1f allocations", want.name, each)
			assert.Positive(t, each)
			assert.LessOrEqual(t, each, float64(want.allocationsMax), want.name)
		}
	})
}

// clerkAllocations returns the number of profiled allocations by package clerk and its callees. Unlike
// testing.AllocsPerRun, it omits those of gRPC and of the nodes in this process.
func clerkAllocations() (objects int64) {
	runtime.GC() // publishes the profile
	var records []runtime.MemProfileRecord
	for n, complete := 0, false; !complete; {
		records = make([]runtime.MemProfileRecord, n)
		n, complete = runtime.MemProfile(records, true)
	}
	for _, record := range records {
		for _, pc := range record.Stack() {
			name := runtime.FuncForPC(pc - 1).Name()
			if strings.Contains(name, "checkedSession") { // it passes each frame on to gRPC
				break
			}
			if strings.Contains(name, "viewline/clerk.") || strings.Contains(name, "viewline/clerk/internal/") {
				objects += record.AllocObjects
				break
			}
		}
	}
	return objects
}
