package vr_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// timerLog is an Env that records when its timers fire.
type timerLog struct {
	env.Env
	mu    sync.Mutex
	fired []time.Time
}

func (l *timerLog) AfterFunc(wait time.Duration, run func()) env.Timer {
	return l.Env.AfterFunc(wait, func() {
		l.mu.Lock()
		l.fired = append(l.fired, time.Now())
		l.mu.Unlock()
		run()
	})
}

func (l *timerLog) take() (fired []time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fired, l.fired = l.fired, nil
	return fired
}

// In an idle group only the primary's timer fires, once per heartbeat, at the same moments as in any other group.
func TestIdleGroupWakesOnlyForHeartbeats(t *testing.T) {
	for _, start := range []time.Duration{0, 13 * time.Millisecond, 27 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const heartbeat = vr.HeartbeatIntervalDefault
			time.Sleep(start)
			timers := &timerLog{Env: env.Machine()}
			g := newMemoryGroup(t, 3, func(o *vr.Options) {
				o.HeartbeatInterval, o.LeaseDuration = heartbeat, testLease
			})
			defer g.closeAll()
			for i := range g.replicas {
				g.stop(i)
				g.storages[i], g.machines[i] = storage.NewMemory(), &journal{}
			}
			for i := range g.replicas {
				var err error
				g.replicas[i], err = vr.OpenIn(timers, g.options(i))
				require.NoError(t, err)
			}
			g.mustCommit(1, 1)
			leader, _ := g.primary()
			time.Sleep(3*time.Second + time.Microsecond)
			timers.take()
			time.Sleep(20 * heartbeat)
			fired := timers.take()
			require.Len(t, fired, 20)
			for _, at := range fired {
				require.Zero(t, at.UnixNano()%int64(heartbeat))
			}
			require.EqualValues(t, 1, g.value(leader, "lease"))
		})
	}
}
