package server

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// lockedHandler describes itself while nothing else holds its lock.
type lockedHandler struct {
	rpc.Handler
	lock  chan struct{}
	calls atomic.Uint64
}

func (h *lockedHandler) hold(duration time.Duration) error {
	h.lock <- struct{}{}
	time.Sleep(duration)
	<-h.lock
	return nil
}

func (h *lockedHandler) Describe(status *pb.ReplicaStatus, _ bool) {
	status.Applied = h.calls.Add(1)
	_ = h.hold(0)
}

func TestAStatusDoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := &lockedHandler{lock: make(chan struct{}, 1)}
		disk := &diskwatch.Monitor{Timings: &diskwatch.Timings{}}
		handler := &promptHandler{Handler: inner, disk: disk.State}
		requireDescribed := func(call uint64, after time.Duration) {
			t.Helper()
			synctest.Wait()
			status, began := &pb.ReplicaStatus{}, time.Now()
			handler.Describe(status, false)
			require.Equal(t, call, status.GetApplied())
			require.Equal(t, after, time.Since(began))
		}
		go func() { _ = inner.hold(time.Second) }()
		requireDescribed(1, time.Second) // a busy server is not a hung disk

		go func() { _ = disk.Do(diskwatch.Read, 0, func() error { return inner.hold(time.Minute) }) }()
		requireDescribed(1, sicknessTick)
		requireDescribed(1, 0)
		time.Sleep(time.Minute)
		requireDescribed(3, 0)
	})
}
