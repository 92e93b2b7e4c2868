package rpc

import (
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// call is one request that a handler is working on.
type call struct {
	clientStream *clientStream
	replica      *Replica
	id           uint64
	bytes        int32 // reserved in the requestBudget
	watch        bool
	isParked     bool // guarded by the stream's lock
	responded    atomic.Bool
	// These are set if the request is timed; see Options.RequestObserver.
	observe  func(*pb.Response, time.Duration)
	received time.Time
	// These are nil unless the request is traced.
	arrival *trace.Arrival
	request *pb.Request
}

// respond queues the handler's response. Further calls are ignored.
func (c *call) respond(response *pb.Response) {
	if !c.responded.CompareAndSwap(false, true) {
		c.clientStream.node.counters.duplicateResponses.Add(1)
		return
	}
	s := c.clientStream
	if c.bytes > 0 {
		s.node.requests.release(c.replica.Group, int(c.bytes))
	}
	if c.observe != nil {
		c.observe(response, s.node.options.Env.Now().Sub(c.received))
	}
	if c.arrival != nil {
		c.replica.Trace.Respond(c.arrival, c.request, response)
		c.request = nil // the other calls of the frame may last long
	}
	if response == nil || response.GetBody() == nil {
		response = &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{
			Code: pb.Code_CODE_INTERNAL, Message: "the handler returned an empty response",
		}}}
	}
	c.replica.addPrimary(response)
	sanitizeError(response)
	response.Id = c.id
	response = limitSize(response)
	// Remove the request and queue the response atomically. Then an empty pending set implies that every response is queued,
	// and a client that has received a response can reuse its id.
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pending, c.id)
	if c.watch {
		s.watches--
	}
	c.unpark()
	s.enqueue(response)
	s.signalIdle()
}

// enqueue queues a response. If it does not fit and the request had no side effects, the client gets CODE_OVERLOADED instead.
// Otherwise the stream is aborted, because the client must not conclude that nothing happened. The caller holds the lock.
func (s *clientStream) enqueue(response *pb.Response) {
	if s.tryEnqueue(response) {
		return
	}
	if s.ended.Err() != nil {
		s.node.counters.droppedResponses.Add(1)
		return
	}
	if isSideEffectFree(response) && s.tryEnqueue(overloadedResponse(response)) {
		s.node.counters.countRejection(pb.Code_CODE_OVERLOADED)
		return
	}
	s.node.counters.droppedResponses.Add(1)
	s.abort()
}

// tryEnqueue passes a response to the writer if it fits the limits of the stream and the node. The caller holds the lock.
func (s *clientStream) tryEnqueue(response *pb.Response) bool {
	k, size, limit := classOf(response), responseBytes(response), s.node.options.ResponseBytesMax
	if k == readClass {
		limit -= s.node.options.controlReserveBytes()
	}
	if s.queuedBytes[readClass]+s.queuedBytes[controlClass]+size > limit || !s.node.budgets[k].acquire(s.queuedBytes[k], size) {
		return false
	}
	if !s.writer.Put(response) {
		s.node.budgets[k].release(size)
		return false
	}
	s.queuedBytes[k] += size
	return true
}

// abort ends the stream of a client that does not read its responses.
func (s *clientStream) abort() {
	s.end(status.Error(codes.ResourceExhausted, "the client is not reading its responses"))
	s.cancelWrites()
}

// isSideEffectFree reports whether the request changed nothing, so that its response can be replaced by an error.
func isSideEffectFree(response *pb.Response) bool {
	switch body := response.GetBody().(type) {
	case *pb.Response_Read, *pb.Response_Snapshot, *pb.Response_Scan, *pb.Response_Watch, *pb.Response_WhoServes:
		return true
	case *pb.Response_Error:
		return body.Error.GetCode() != pb.Code_CODE_OUTCOME_UNKNOWN && body.Error.GetCode() != pb.Code_CODE_INTERNAL
	default:
		return false
	}
}

func overloadedResponse(response *pb.Response) *pb.Response {
	return &pb.Response{Id: response.GetId(), Body: &pb.Response_Error{Error: &pb.Error{
		Code: pb.Code_CODE_OVERLOADED, Message: "too many responses are waiting to be read",
	}}}
}

// limitSize replaces a response that exceeds MessageBytesMax with an error.
func limitSize(response *pb.Response) *pb.Response {
	if responseBytes(response) <= MessageBytesMax {
		return response
	}
	size := proto.Size(response)
	if size <= MessageBytesMax {
		return response
	}
	rejection := &pb.Error{
		Code: pb.Code_CODE_INTERNAL, Message: fmt.Sprintf("the response has %d bytes; the limit is %d", size, MessageBytesMax),
		LimitName: "answer_bytes", Limit: MessageBytesMax, Actual: uint64(size),
	}
	if isSideEffectFree(response) {
		rejection.Code = pb.Code_CODE_LIMIT
	}
	return &pb.Response{Id: response.GetId(), Body: &pb.Response_Error{Error: rejection}}
}

// addPrimary adds the primary's address to a CODE_NOT_PRIMARY error that has none, if the replicator knows the primary.
func (r *Replica) addPrimary(response *pb.Response) {
	rejection := response.GetError()
	if rejection.GetCode() != pb.Code_CODE_NOT_PRIMARY || rejection.GetPrimaryAddress() != "" {
		return
	}
	primary := r.Replicator.Status().Primary
	if address := r.AddressOf(primary); address != "" && uint32(primary) != r.Replica {
		// The handler may use the same error again.
		rejection = proto.Clone(rejection).(*pb.Error)
		rejection.PrimaryAddress = address
		response.Body = &pb.Response_Error{Error: rejection}
	}
}

// responseBytes returns a tight upper bound on a response's wire size. It avoids proto.Size, which is slow, on the hot path.
func responseBytes(response *pb.Response) int {
	const fields = 128 // the response, its body, and all their numeric fields
	switch body := response.GetBody().(type) {
	case *pb.Response_Read:
		return fields + valuesBytes(body.Read.GetValues())
	case *pb.Response_Snapshot:
		return fields + valuesBytes(body.Snapshot.GetValues())
	case *pb.Response_Scan:
		return fields + len(body.Scan.GetNext()) + len(body.Scan.GetPacked())
	case *pb.Response_Watch:
		size := fields
		for _, change := range body.Watch.GetChanges() {
			size += len(change.GetOid()) + len(change.GetValue()) + 40
		}
		return size
	case *pb.Response_Verdict:
		v := body.Verdict
		size := fields + 96 + len(v.GetOther().GetId().GetClerk()) + 6*len(v.GetParticipants())
		for _, oid := range v.GetOids() {
			size += len(oid) + 8
		}
		return size
	case *pb.Response_EndTxn, *pb.Response_Timestamps, *pb.Response_ReportPrimary, *pb.Response_Bound:
		return fields
	default:
		return proto.Size(response) + fields
	}
}

func valuesBytes(values []*pb.Value) (size int) {
	for _, value := range values {
		size += len(value.GetValue()) + 32
	}
	return size
}

// responseClass groups responses by what happens when one does not fit into the budget.
type responseClass uint8

const (
	// readClass responses can be large, and the client can retry the request, so they can be replaced by an error.
	readClass responseClass = iota
	// controlClass is everything else: errors, and the results of requests that may have had side effects. If one does not fit,
	// the stream ends, so this class has capacity that reads cannot use.
	controlClass
	classCount
)

func classOf(response *pb.Response) responseClass {
	switch response.GetBody().(type) {
	case *pb.Response_Read, *pb.Response_Snapshot, *pb.Response_Scan, *pb.Response_Watch:
		return readClass
	default:
		return controlClass
	}
}

const (
	// controlResponseBytes is the size reserved in a stream's limit for each response of controlClass.
	controlResponseBytes = 1 << 10
	// guaranteedBytes is the size that every stream may use in each class, regardless of other streams.
	guaranteedBytes = 64 << 10
	// A stream may use at most 1/shareDivisor of the free capacity.
	shareDivisor = 8
)

// newBudgets divides a node's total capacity evenly between the classes.
func newBudgets(total int) *[classCount]budget {
	b := &[classCount]budget{}
	for k := range b {
		b[k].max.Store(int64(total / int(classCount)))
	}
	return b
}

// budget limits the size of the queued responses of one class, over all streams.
//
// Above guaranteedBytes, a stream may use only a fraction of the free capacity (the dynamic threshold of Choudhury and Hahne,
// "Dynamic queue length thresholds in a shared memory ATM switch", 1996). A few clients that do not read therefore cannot
// starve the others. While half is free, a stream that has nearly nothing queued gets a response of any size, which its
// fraction of a small budget might never fit.
type budget struct {
	max  atomic.Int64
	used atomic.Int64 // at most max or half of it and one response, plus guaranteedBytes for each stream
}

// acquire reserves more bytes for a stream that already holds held bytes, and reports whether they fit.
func (b *budget) acquire(held, more int) bool {
	for {
		used, limit := b.used.Load(), b.max.Load()
		idle := held < guaranteedBytes && used < limit/2
		if held+more > guaranteedBytes && !idle && shareDivisor*int64(held+more) > limit-used-int64(more) {
			return false
		}
		if b.used.CompareAndSwap(used, used+int64(more)) {
			return true
		}
	}
}

// release returns bytes to the budget.
func (b *budget) release(bytes int) { b.used.Add(-int64(bytes)) }
