package server

import (
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// promptHandler keeps the status of a server from waiting for the disk: a shard holds its lock while it reads a table.
type promptHandler struct {
	rpc.Handler
	disk func() health.Disk
	// stuck counts the abandoned calls of Describe that have not returned. No further call is made meanwhile.
	stuck atomic.Int32
	last  atomic.Pointer[pb.ReplicaStatus]
}

// Describe implements rpc.Handler. While the disk holds the server up, it repeats the last description.
func (h *promptHandler) Describe(status *pb.ReplicaStatus, stateHash bool) {
	if stateHash { // it reads the whole state
		h.Handler.Describe(status, true)
		return
	}
	proto.Merge(status, h.describe())
}

func (h *promptHandler) describe() *pb.ReplicaStatus {
	if h.stuck.Load() > 0 {
		return h.last.Load()
	}
	described, done := &pb.ReplicaStatus{Counters: map[string]uint64{}}, make(chan struct{})
	go func() {
		defer close(done)
		h.Handler.Describe(described, false)
		h.last.Store(described)
	}()
	for waited := false; !waited || h.disk().Pending < diskwatch.Millis(sicknessTick); waited = true {
		select {
		case <-done:
			return described
		case <-time.After(sicknessTick):
		}
	}
	h.stuck.Add(1)
	go func() {
		<-done
		h.stuck.Add(-1)
	}()
	return h.last.Load()
}
