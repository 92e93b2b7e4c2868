package rpc

import (
	"slices"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// streamParkedMax limits the requests of a stream that wait for other transactions.
	streamParkedMax = 1 << 14
	// streamSpareRequests may be in flight beyond RequestsMax: the parked requests, and as many for the slots that a
	// client has at each group.
	streamSpareRequests = 2 * streamParkedMax
	// parkedPerReport is the number of parked requests that the client learns of together. Fewer leave it enough slots,
	// and most waits end too soon to be worth a frame.
	parkedPerReport = 32
)

// requestsMax returns the limit of the stream's requests in flight, apart from watches.
func (s *clientStream) requestsMax() int {
	return s.node.options.RequestsMax + streamSpareRequests
}

// parkedRequest is an entry of the next report.
type parkedRequest struct {
	id  uint64
	key string
}

// Park implements service.Parker. A request stays parked until its response.
func (c *call) Park(key string) *txn.LimitError {
	s := c.clientStream
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.isParked {
		return nil
	}
	if s.parked == streamParkedMax {
		return &txn.LimitError{Name: wire.ParkedLimit, Limit: streamParkedMax, Actual: streamParkedMax + 1}
	}
	c.isParked = true
	s.parked++
	s.unreported = append(s.unreported, parkedRequest{c.id, key})
	if len(s.unreported) == parkedPerReport {
		s.reportParked()
	}
	return nil
}

// reportParked drops a report that does not fit the budget. Its requests then keep their slots. The caller holds the
// lock.
func (s *clientStream) reportParked() {
	report := &pb.ParkedRequests{Ids: make([]uint64, parkedPerReport), KeyHashes: make([]uint32, parkedPerReport)}
	for i, request := range s.unreported {
		report.Ids[i] = request.id
		report.KeyHashes[i] = wire.KeyHash(request.key)
	}
	s.unreported = s.unreported[:0]
	if s.tryEnqueue(&pb.Response{Body: &pb.Response_Parked{Parked: report}}) {
		s.unsent++
	}
}

// unpark precedes the response. The caller holds the lock.
func (c *call) unpark() {
	if s := c.clientStream; c.isParked {
		s.parked--
		s.unreported = slices.DeleteFunc(s.unreported, func(request parkedRequest) bool { return request.id == c.id })
	}
}
