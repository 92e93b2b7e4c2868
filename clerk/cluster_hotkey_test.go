package clerk_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// A round trip and a round of replication each take 2 ms. Without leases, some runs also wait for quorum rounds.
func TestDurationOfAConsistentTurn(t *testing.T) {
	nothing := func(*readerStage, *clerk.Txn, string) {}
	get := func(s *readerStage, tx *clerk.Txn, key string) { getsKey(s, tx, key) }
	scan := func(s *readerStage, tx *clerk.Txn, key string) { scansKey(s, tx, key) }
	put := (*readerStage).write
	for _, test := range []struct {
		name                 string
		isElsewhere          bool // the other key is not on the shard of the hot key
		before, after        func(s *readerStage, tx *clerk.Txn, key string)
		rounds, quorumRounds time.Duration
	}{
		{"alone", false, nothing, nothing, 2, 0},
		{"earlier read", false, get, nothing, 2, 0},
		{"later read", false, nothing, get, 3, 0},
		{"write elsewhere", true, nothing, put, 3, 0},
		{"earlier read elsewhere", true, get, nothing, 3, 3},
		{"earlier scan", false, scan, nothing, 3, 3},
	} {
		for _, options := range backendsAndLeases(2) {
			t.Run(fmt.Sprintf("%s/%s/leases=%t", test.name, options.Backend, options.Leases), func(t *testing.T) {
				rounds := test.rounds
				if !options.Leases {
					rounds += test.quorumRounds
				}
				clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
					s := newReaderStage(t, c)
					hot := onShard(s.reader, 1, "hot")
					shard := s.reader.ShardOf(hot)
					if test.isElsewhere {
						shard = 2
					}
					var others atomic.Int64
					turn := s.timeTurns(func(tx *clerk.Txn) {
						other := onShard(s.reader, shard, fmt.Sprint("other/", others.Add(1), "/"))
						test.before(s, tx, other)
						s.number(tx.GetMultiForUpdate, hot)
						test.after(s, tx, other)
						s.write(tx, hot)
					})
					t.Log(turn)
					require.Less(t, turn, rounds*2*time.Millisecond+time.Millisecond)
				})
			})
		}
	}
}

// backendsAndLeases returns the options of each backend, without and with leases.
func backendsAndLeases(shards int) (all []cluster.Options) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		for _, leases := range []bool{false, true} {
			all = append(all, cluster.Options{Backend: backend, Shards: shards, Leases: leases})
		}
	}
	return all
}

// timeTurns returns the mean time between the commits of several callers of a function.
func (s *readerStage) timeTurns(function func(*clerk.Txn)) time.Duration {
	const callers, calls = 6, 8
	began := time.Now()
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range calls {
				assert.NoError(s, s.reader.Update(s.Context(), func(tx *clerk.Txn) error {
					function(tx)
					return nil
				}))
			}
		})
	}
	group.Wait()
	return time.Since(began) / (callers * calls)
}
