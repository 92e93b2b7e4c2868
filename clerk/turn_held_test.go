package clerk_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/timeouts"
)

func onEachBackend(t *testing.T, test func(*turnStage)) {
	for seed, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			options := cluster.Options{Coordinators: 1, Replicas: 1, Backend: backend}
			clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
				s := newTurnStage(t, c, uint64(seed), 0)
				defer s.running.Wait()
				test(s)
			})
		})
	}
}

// A run passes an older call at c. Its clerk then holds back its read of a, behind reads that wait for that call.
func TestNobodyWaitsForARunThatIsHeldBack(t *testing.T) {
	onEachBackend(t, func(s *turnStage) {
		s.occupy(s.a, s.between(20*ms, 40*ms))
		s.start(s.other, 0, intend(s.a))
		time.Sleep(2 * ms)
		older := s.start(s.other, 0, func(r turnRun) error {
			_, err := r.tx.GetMultiForUpdate(r.ctx, s.a, s.c)
			return errors.Join(err, write(s.a, s.c)(r))
		})
		time.Sleep(2 * ms)
		s.startMany(route.DefaultOutstandingMax/2, s.own, 0, intend(s.a))
		time.Sleep(4 * ms)
		passing := s.start(s.own, 0, intend(s.c), intend(s.a))
		assert.Less(s.t, s.commit(older).took, timeouts.Blocked/2)
		s.commit(passing)
	})
}
