package clerk_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const (
	// openSlots is the number of reads and commits that a clerk can have in flight at a node.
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

// The holder's commit passes the blind writes that wait for it, both at the shard and in its clerk.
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

// A run has passed an older call at c. Its commit is then held behind writes of a, which wait for that call.
func TestHeldCommitIsNotAwaited(t *testing.T) {
	onBothStages(t, func(t *testing.T, s *turnStage) {
		d := onShard(s.own, 1, "d")
		s.put(s.own, d)
		s.occupy(d, 30*ms)
		s.start(s.other, 0, intend(d))
		time.Sleep(2 * ms)
		older := s.start(s.other, 0, intend(s.a), read(d, s.c), write(s.c))
		time.Sleep(6 * ms)
		s.startMany(openSlots/2+10, s.own, 0, write(s.a))
		time.Sleep(4 * ms)
		s.commit(s.start(s.own, 0, rewrite(s.c), write(s.a)))
		assert.Less(t, s.commit(older).took, 70*ms)
	})
}

// A transaction is prepared at shard 2, and held at shard 1 behind commits that wait for a decision.
func TestHeldPrepareDoesNotBlockItsOtherShard(t *testing.T) {
	onBothStages(t, func(t *testing.T, s *turnStage) {
		heal := s.leaveInDoubt()
		calls := s.startMany(crowd, s.own, 0, read(s.a))
		time.Sleep(20 * ms)
		held := s.start(s.own, 0, write(s.a, s.b))
		time.Sleep(10 * ms)
		assert.Less(t, s.delayAt(s.b), 50.0)
		heal()
		assert.Zero(t, failedPercent(append(calls, held)...))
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
