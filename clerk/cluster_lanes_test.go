package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const (
	// openSlots is the number of reads and commits that a clerk can have in flight at a shard.
	openSlots = route.DefaultOutstandingMax - route.DefaultReservedForEnd
	// crowd is a number of calls that could take all of them.
	crowd = openSlots + 20
)

// onBothStages plays a script on each backend, with three shards.
func onBothStages(t *testing.T, play func(*testing.T, *turnStage)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			options := cluster.Options{Coordinators: 1, Shards: 3, Replicas: 1, Backend: backend}
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				s := newTurnStage(t, c, 0, "")
				defer s.running.Wait()
				play(t, s)
			})
		})
	}
}

// leaveInDoubt makes a write of a undecided until heal is called. The write does not change the value.
func (s *turnStage) leaveInDoubt() (heal func()) {
	remote := onShard(s.other, 3, "remote")
	require.NoError(s.t, s.other.Put(s.t.Context(), s.a, []byte("1")))
	s.put(s.other, remote)
	heal = clustertest.Unreachable(s.t, s.cluster, 3)
	same := func(r turnRun) error { return r.tx.Put(s.a, []byte("1")) }
	require.ErrorIs(s.t, s.start(s.other, 20*ms, same, write(remote)).wait().err, clerk.ErrOutcomeUnknown)
	return heal
}

// writeNew writes a key of a shard that no other call uses.
func (s *turnStage) writeNew(shard uint32) action {
	return func(r turnRun) error { return write(onShard(s.own, shard, string(uniqueValue())))(r) }
}

// slowestAt returns the longest of some calls of the clerk own that rewrite a key, one every 30 ms.
func (s *turnStage) slowestAt(key string, calls int) (slowest time.Duration) {
	for range calls {
		time.Sleep(30 * ms)
		slowest = max(slowest, s.commit(s.start(s.own, 0, rewrite(key))).took)
	}
	return slowest
}

func TestCommitsThatAwaitADecisionLeaveOtherKeysAlone(t *testing.T) {
	expect := func(s *turnStage) action {
		return func(r turnRun) error { return r.tx.Expect(s.a, []byte("1")) }
	}
	scanKey := func(s *turnStage) action {
		return func(r turnRun) error {
			for _, err := range r.tx.Scan(r.ctx, clerk.Range{From: s.a, To: s.a + "\x00"}, clerk.ScanOptions{}) {
				if err != nil {
					return err
				}
			}
			return nil
		}
	}
	readKey := func(s *turnStage) action { return read(s.a) }
	for name, use := range map[string]func(*turnStage) action{"read": readKey, "condition": expect, "range": scanKey} {
		for writtenShard, kind := range []string{"no writes", "one phase", "prepare"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				if writtenShard > 0 {
					testutil.SkipUnlessFull(t)
				}
				onBothStages(t, func(t *testing.T, s *turnStage) {
					// All calls have read before the transaction is in doubt, so that only their commits wait.
					require.NoError(t, s.other.Put(t.Context(), s.a, []byte("1")))
					time.Sleep(2 * time.Second)
					s.put(s.other, s.c) // the shard now regards the write of a as old, so its readers take no turns
					inDoubt := make(chan struct{})
					actions := []action{use(s), do(func() { <-inDoubt })}
					if writtenShard > 0 {
						actions = append(actions, s.writeNew(uint32(writtenShard)))
					}
					calls := s.startMany(crowd, s.own, 0, actions...)
					time.Sleep(50 * ms)
					heal := s.leaveInDoubt()
					close(inDoubt)
					// A call may meet the burst of the crowd's retries, but must not share a wait at the shard.
					assert.Less(t, s.slowestAt(s.c, 6), timeouts.Blocked*2/3)
					heal()
					assert.Zero(t, failedPercent(calls...))
				})
			})
		}
	}
}

// The holder's commit passes the blind writes that wait for it.
func TestWritesBehindATurnDelayNeitherOtherKeysNorItsHolder(t *testing.T) {
	onBothStages(t, func(t *testing.T, s *turnStage) {
		holder := s.start(s.own, 0, intend(s.a), think(80*ms))
		time.Sleep(4 * ms)
		calls := s.startMany(crowd, s.own, 0, write(s.a))
		assert.Less(t, s.slowestAt(s.c, 1), 20*ms)
		assert.Less(t, s.commit(holder).took, 90*ms)
		assert.Zero(t, retriedPercent(holder))
		assert.Zero(t, failedPercent(calls...))
	})
}

func TestAddsToOneKeyUseAllSlots(t *testing.T) {
	onBothStages(t, func(t *testing.T, s *turnStage) {
		s.replaceOwn(20 * ms)
		duration := func(key func(caller int) string) time.Duration {
			began := time.Now()
			for caller := range openSlots - 10 {
				s.running.Go(func() {
					for range 8 {
						assert.NoError(t, s.own.Add(t.Context(), key(caller), 1))
					}
				})
			}
			s.running.Wait()
			return time.Since(began)
		}
		apart := duration(func(caller int) string { return onShard(s.own, 1, fmt.Sprint("counter", caller)) })
		together := duration(func(int) string { return onShard(s.own, 1, "counter") })
		assert.Less(t, together, apart+apart/4)
	})
}

// startCrowd calls a function for each key until stop. The callers arrive at a rate that is no load for the shard.
func startCrowd(t *testing.T, keys []string, call func(ctx context.Context, key string) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for i, key := range keys {
		callers.Go(func() {
			if err := call(ctx, key); ctx.Err() == nil {
				assert.NoError(t, err)
			}
		})
		if i%50 == 49 {
			time.Sleep(roundTrip)
		}
	}
	return func() {
		cancel()
		callers.Wait()
	}
}

// crowdKeys returns keys of shard 1, for more callers than a clerk has slots.
func crowdKeys(c *clerk.Clerk) []string {
	keys := make([]string, testutil.Size(3*openSlots, 5000))
	for i := range keys {
		keys[i] = onShard(c, 1, fmt.Sprint("crowd/", i, "/"))
	}
	return keys
}

// requireFreeKey checks that calls with a short timeout keep their latency at another key of shard 1.
func requireFreeKey(t *testing.T, c *clerk.Clerk) {
	key := onShard(c, 1, "free")
	for range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), 20*roundTrip)
		err := c.Update(ctx, func(tx *clerk.Txn) error { return errors.Join(getOf(ctx, tx, key), tx.Add(key, 1)) })
		cancel()
		require.NoError(t, err)
		time.Sleep(23 * ms)
	}
}

func putAll(tx *clerk.Txn, keys []string) (err error) {
	for _, key := range keys {
		err = errors.Join(err, tx.Put(key, []byte("1")))
	}
	return err
}

func TestCallersOfKeysInDoubtLeaveOtherKeysAlone(t *testing.T) {
	for name, call := range map[string]func(context.Context, *clerk.Txn, string) error{
		"get": func(ctx context.Context, tx *clerk.Txn, key string) error {
			return errors.Join(getOf(ctx, tx, key), tx.Add(key, 1))
		},
		"snapshot":  inSnapshot(getOf),
		"condition": func(_ context.Context, tx *clerk.Txn, key string) error { return tx.Expect(key, nil) },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "get" {
				testutil.SkipUnlessFull(t)
			}
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				service, writer := clustertest.Clerk(t, c), clustertest.Clerk(t, c)
				keys, remote := crowdKeys(service), onShard(service, 2, "remote")
				require.NoError(t, writer.Put(t.Context(), remote, nil))
				defer clustertest.Unreachable(t, c, 2)()
				brief, cancel := context.WithTimeout(t.Context(), 50*ms)
				defer cancel()
				err := writer.Update(brief, func(tx *clerk.Txn) error {
					return errors.Join(putAll(tx, keys), tx.Put(remote, nil))
				})
				require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
				stop := startCrowd(t, keys, func(ctx context.Context, key string) error {
					return service.Update(ctx, func(tx *clerk.Txn) error { return call(ctx, tx, key) })
				})
				defer stop()
				requireFreeKey(t, service)
				stop()
				// Each cancelled call releases its reservation. With thousands, that burst is load like any other.
				time.Sleep(time.Duration(testutil.Size(0, len(keys)/openSlots)) * roundTrip)
				requireFreeKey(t, service) // the shard still has the requests of the cancelled calls
			})
		})
	}
}

// Shard 1 prepares only some of these commits, and the clerk cannot deliver the aborts of the others.
func TestWritersOfAHungShardLeaveTheirOtherShardAlone(t *testing.T) {
	testutil.SkipUnlessFull(t)
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		service := clustertest.Clerk(t, c)
		require.NoError(t, service.Put(t.Context(), onShard(service, 2, "remote"), nil))
		defer clustertest.Unreachable(t, c, 2)()
		defer startCrowd(t, crowdKeys(service), func(ctx context.Context, key string) error {
			return service.Update(ctx, func(tx *clerk.Txn) error {
				return putAll(tx, []string{key, onShard(service, 2, key)})
			})
		})()
		for range 15 { // beyond the time after which shard 1 limits its prepares
			requireFreeKey(t, service)
		}
	})
}

func TestCallersBehindATurnLeaveOtherKeysAlone(t *testing.T) {
	for _, distinct := range []int{1, 4, math.MaxInt} {
		t.Run(fmt.Sprint(distinct, " keys"), func(t *testing.T) {
			if distinct != 4 {
				testutil.SkipUnlessFull(t)
			}
			onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
				service, other := clustertest.Clerk(t, c), clustertest.Clerk(t, c)
				keys := crowdKeys(service)
				for i := range keys {
					keys[i] = keys[i%distinct]
				}
				// A run that took 2 s makes the turn last for the rest of the test.
				slow := callopt.WithSchedule(t.Context(), callopt.Schedule{FirstRun: 2 * time.Second})
				require.NoError(t, other.Update(slow, func(holder *clerk.Txn) error {
					_, err := holder.GetMultiForUpdate(slow, keys...)
					defer startCrowd(t, keys, func(ctx context.Context, key string) error {
						return service.Update(ctx, func(tx *clerk.Txn) error {
							_, err := tx.GetMultiForUpdate(ctx, key)
							assert.Error(t, err, "it has not waited")
							return err
						})
					})()
					requireFreeKey(t, service)
					return err
				}))
			})
		})
	}
}
