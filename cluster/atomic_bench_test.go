package cluster_test

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// BenchmarkAtomicOperations commits from 256 callers to the same one or two keys. Groups have one replica, so that the primary's
// validation is as large a part of the time as it can be.
func BenchmarkAtomicOperations(b *testing.B) {
	for _, c := range []struct {
		name   string
		update func(tx *clerk.Txn, keys [2]string) error
	}{
		{"Add", func(tx *clerk.Txn, keys [2]string) error { return tx.Add(keys[0], 1) }},
		{"Append", func(tx *clerk.Txn, keys [2]string) error { return tx.Append(keys[0], []byte("x")) }},
		{"AddOnTwoShards", func(tx *clerk.Txn, keys [2]string) error { return errors.Join(tx.Add(keys[0], -1), tx.Add(keys[1], 1)) }},
	} {
		b.Run(c.name, func(b *testing.B) {
			k := clustertest.Clerk(b, clustertest.Start(b, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}))
			var keys [2]string
			for i := 0; keys[0] == "" || keys[1] == ""; i++ {
				keys[k.ShardOf(fmt.Sprint(i))-1] = fmt.Sprint(i)
			}
			var started atomic.Int64
			var callers sync.WaitGroup
			b.ResetTimer()
			for range 256 {
				callers.Go(func() {
					for started.Add(1) <= int64(b.N) {
						assert.NoError(b, k.Update(b.Context(), func(tx *clerk.Txn) error { return c.update(tx, keys) }))
					}
				})
			}
			callers.Wait()
			b.StopTimer()
		})
	}
}
