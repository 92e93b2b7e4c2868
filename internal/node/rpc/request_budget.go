package rpc

import (
	"fmt"
	"sync"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// smallRequestBytes is the size up to which a request needs no budget. A stream limits their number, and
	// each shard their total size.
	smallRequestBytes = 4 << 10
	// Large requests get 1/requestShare of the node's memory. That counts their size on the wire, and a commit exists
	// in about three copies until it is logged. The results of reads, which are copied only while they are sent, get
	// 1/responseShare.
	requestShare, responseShare = 16, 8
)

// SetMemory sizes the budgets of clients, requests and responses for a node with this much memory. 0 is unlimited.
func (srv *StreamServer) SetMemory(bytes int64) {
	srv.memory.Store(bytes)
	srv.requests.setMax(bytes / requestShare)
	responses := int64(srv.options.ResponseBytesTotal / int(classCount))
	if bytes > 0 {
		responses = min(responses, bytes/responseShare)
	}
	srv.budgets[readClass].max.Store(responses)
}

// budgetedBytes returns the size with which a request counts in the requestBudget, or 0. Requests that end a
// transaction do not count, because those in the budget may be waiting for them. Neither do moves, which limit
// themselves.
func budgetedBytes(request *pb.Request) (bytes int) {
	switch body := request.GetBody().(type) {
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow,
		*pb.Request_Read:
		bytes = wire.RequestBytes(request)
	case *pb.Request_Snapshot:
		for _, oid := range body.Snapshot.GetOids() {
			bytes += len(oid)
		}
	}
	if bytes <= smallRequestBytes {
		return 0
	}
	return bytes
}

// requestBudget limits the size of the large requests in flight, over all streams and groups.
//
// A group that has lost its majority keeps its requests for long. So that the others can continue, a group gets no more
// once it holds as much as is free. The size of the new request does not matter, or small requests could starve a large
// one.
type requestBudget struct {
	mu        sync.Mutex
	max, used int64            // max is 0 without a limit
	held      map[uint32]int64 // by group
}

func (b *requestBudget) setMax(bytes int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.max = bytes
}

// acquire reserves bytes for a request to a group, or returns the reason to reject it.
func (b *requestBudget) acquire(group uint32, bytes int) *pb.Error {
	b.mu.Lock()
	defer b.mu.Unlock()
	free, held := b.max-b.used, b.held[group]
	if held == 0 { // one request of another group may have exceeded the budget
		free += MessageBytesMax
	}
	if b.max > 0 && held >= free {
		return &pb.Error{
			Code:    pb.Code_CODE_OVERLOADED,
			Message: fmt.Sprintf("large requests in flight have used their part of the node's memory, %d bytes", b.max),
		}
	}
	if b.held == nil {
		b.held = map[uint32]int64{}
	}
	b.held[group], b.used = held+int64(bytes), b.used+int64(bytes)
	return nil
}

func (b *requestBudget) release(group uint32, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held[group] -= int64(bytes)
	b.used -= int64(bytes)
}

// inFlight returns the reserved bytes.
func (b *requestBudget) inFlight() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return uint64(b.used)
}
