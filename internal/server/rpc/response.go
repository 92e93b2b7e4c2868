package rpc

import (
	"fmt"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// call is one request that a handler is working on.
type call struct {
	session   *session
	replica   *Replica
	id        uint64
	watch     bool
	responded atomic.Bool
}

// respond accepts the handler's answer. Only the first call counts.
func (c *call) respond(response *pb.Response) {
	if !c.responded.CompareAndSwap(false, true) {
		c.session.node.counters.duplicateResponses.Add(1)
		return
	}
	s := c.session
	if response == nil || response.GetBody() == nil {
		response = &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{
			Code: pb.Code_CODE_INTERNAL, Message: "the handler returned an empty response",
		}}}
	}
	c.replica.addPrimary(response)
	sanitizeError(response)
	response.Id = c.id
	response = limitSize(response)
	// Remove the request and queue the answer in one step. A caller that finds nothing pending then knows that every
	// answer is in the writer's queue, and a client that has an answer may use its id again.
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pending, c.id)
	if c.watch {
		s.watches--
	}
	s.enqueue(response)
	s.signalIdle()
}

// enqueue queues an answer. If there is no room for it and the request had no effect, it is replaced by a refusal.
// Otherwise the session is ended, because the client must not believe that nothing happened. The caller holds the
// lock.
func (s *session) enqueue(response *pb.Response) {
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

// tryEnqueue passes an answer to the writer if the limits of the session and the node allow it. The caller holds the
// lock.
func (s *session) tryEnqueue(response *pb.Response) bool {
	k, size, most := classOf(response), responseBytes(response), s.node.options.ResponseBytesMax
	if k == readClass {
		most -= s.node.options.controlReserveBytes()
	}
	if s.queuedBytes[readClass]+s.queuedBytes[controlClass]+size > most || !s.node.budgets[k].acquire(s.queuedBytes[k], size) {
		return false
	}
	if !s.writer.Put(response) {
		s.node.budgets[k].release(size)
		return false
	}
	s.queuedBytes[k] += size
	return true
}

// abort ends the session of a client that does not read its answers.
func (s *session) abort() {
	s.end(status.Error(codes.ResourceExhausted, "the client is not reading its responses"))
	s.cancelWrites()
}

// isSideEffectFree reports whether the answered request changed nothing, so that a refusal would be correct.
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

// limitSize replaces an answer that exceeds the message limit.
func limitSize(response *pb.Response) *pb.Response {
	if responseBytes(response) <= MessageBytesMax {
		return response
	}
	size := proto.Size(response)
	if size <= MessageBytesMax {
		return response
	}
	refusal := &pb.Error{
		Code: pb.Code_CODE_INTERNAL, Message: fmt.Sprintf("the response has %d bytes; the limit is %d", size, MessageBytesMax),
		LimitName: "answer_bytes", Limit: MessageBytesMax, Actual: uint64(size),
	}
	if isSideEffectFree(response) {
		refusal.Code = pb.Code_CODE_LIMIT
	}
	return &pb.Response{Id: response.GetId(), Body: &pb.Response_Error{Error: refusal}}
}

// addPrimary adds the primary's address to a refusal without one, if the replicator knows the primary.
func (r *Replica) addPrimary(response *pb.Response) {
	refusal := response.GetError()
	if refusal.GetCode() != pb.Code_CODE_NOT_PRIMARY || refusal.GetPrimaryAddress() != "" {
		return
	}
	primary := r.Replicator.Status().Primary
	if address := r.AddressOf(primary); address != "" && uint32(primary) != r.Replica {
		// The handler may use the same error again.
		refusal = proto.Clone(refusal).(*pb.Error)
		refusal.PrimaryAddress = address
		response.Body = &pb.Response_Error{Error: refusal}
	}
}

// responseBytes returns an upper estimate of an answer's size on the wire, close to the real size. It avoids the
// slow computation by reflection on the hot path.
func responseBytes(response *pb.Response) int {
	const fields = 128 // the answer, its body, and all numbers in them
	switch body := response.GetBody().(type) {
	case *pb.Response_Read:
		return fields + valuesBytes(body.Read.GetValues())
	case *pb.Response_Snapshot:
		return fields + valuesBytes(body.Snapshot.GetValues())
	case *pb.Response_Scan:
		size := fields + len(body.Scan.GetNext()) + valuesBytes(body.Scan.GetValues())
		for _, oid := range body.Scan.GetOids() {
			size += len(oid) + 8
		}
		return size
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

// responseClass separates answers by what can be done if there is no room for one.
type responseClass uint8

const (
	// readClass can be large, and can be requested again, so they can be replaced by a refusal.
	readClass responseClass = iota
	// controlClass are all other answers: refusals, and answers of requests that may have had an effect. If there is no
	// room for one, the session ends; therefore they have room that values cannot use.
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
	// controlResponseBytes is the size reserved in a session's limit for each answer of the kind verdicts.
	controlResponseBytes = 1 << 10
	// guaranteedBytes is the size that every session may use for each kind, regardless of other sessions.
	guaranteedBytes = 64 << 10
	// shares: a session may use at most 1/shares of the free size.
	shareDivisor = 8
)

// newBudgets divides a node's total size between the kinds.
func newBudgets(total int) *[classCount]budget {
	b := &[classCount]budget{}
	for k := range b {
		b[k].max = int64(total / int(classCount))
	}
	return b
}

// budget limits the size of all answers of one kind that wait to be read by clients.
//
// Above sureBytes, a session may use only a fraction of the free size (the dynamic threshold of Choudhury and
// Hahne, "Dynamic queue length thresholds in a shared memory ATM switch", 1996). So a few clients that do not read
// get far less than the total, and leave room for the others.
type budget struct {
	max  int64
	used atomic.Int64 // Invariant: at most max, and sureBytes for each session.
}

// acquire reports whether a session that already uses held bytes may use more, and counts them if so.
func (b *budget) acquire(held, more int) bool {
	for {
		used := b.used.Load()
		if held+more > guaranteedBytes && shareDivisor*int64(held+more) > b.max-used-int64(more) {
			return false
		}
		if b.used.CompareAndSwap(used, used+int64(more)) {
			return true
		}
	}
}

// release releases bytes that no longer wait.
func (b *budget) release(bytes int) { b.used.Add(-int64(bytes)) }
