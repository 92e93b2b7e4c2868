package shardserver

import (
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/service"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// Handle serves one request without blocking. It calls respond exactly once, from any goroutine, possibly before Handle
// returns; respond must not block. The caller must not modify the request afterwards. A zero deadline means no limit.
func (s *Server) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	s.HandleFrom(service.Caller{}, request, deadline, respond)
}

// HandleFrom is Handle for a node that knows the sender of the request. The sender's reservations count against the
// limit of its user, and last at most until EndSession.
func (s *Server) HandleFrom(caller service.Caller, request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	c := &call{
		server: s, caller: caller, deadline: deadline, respond: respond, bytes: callBytes, priority: txn.Timestamp(request.GetPriority()),
		leaseExtension: time.Duration(request.GetLeaseMillis()) * time.Millisecond, reserveAll: request.GetReserveAll(),
	}
	work, err := c.parse(request)
	s.loop.Step(func() {
		switch {
		case !c.acquire() || c.failIfExpired(): // the request has failed
		case err != nil:
			c.failArgument(err)
		default:
			work.begin()
		}
	})
}

// handler serves a parsed request. It is a readCall, watchCall, prepareCall, decisionCall, reserveCall or moveCall.
type handler interface{ begin() }

// parse decodes and checks a request. It runs outside the event loop.
func (c *call) parse(request *pb.Request) (handler, error) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		return c.parseRead(body.Read)
	case *pb.Request_Snapshot:
		return c.parseSnapshot(body.Snapshot)
	case *pb.Request_Scan:
		return c.parseScan(body.Scan)
	case *pb.Request_Watch:
		return c.parseWatch(body.Watch)
	case *pb.Request_PrepareTxn:
		return c.parsePrepare(body.PrepareTxn, false)
	case *pb.Request_PrepareNow: // with a shard-assigned timestamp
		return c.parsePrepare(body.PrepareNow, true)
	case *pb.Request_CommitOnePhase:
		return c.parseOnePhase(body.CommitOnePhase, false)
	case *pb.Request_CommitNow: // with a shard-assigned timestamp
		return c.parseOnePhase(body.CommitNow, true)
	case *pb.Request_Move:
		return c.parseMove(body.Move)
	case *pb.Request_Reserve:
		return c.parseReserve(body.Reserve)
	case *pb.Request_CommitTxn:
		return c.parseDecision(commitOperation(body.CommitTxn.GetAttempt()), body.CommitTxn.GetDeferrable())
	case *pb.Request_AbortTxn:
		return c.parseDecision(abortOperation(body.AbortTxn.GetAttempt()), false)
	case *pb.Request_Fence:
		return c.parseDecision(fenceOperation(body.Fence), false)
	case *pb.Request_EndTxn:
		c.bytes += entryBytes * len(body.EndTxn.GetIds())
		return c.parseDecision(endOperation(body.EndTxn), body.EndTxn.GetDeferrable())
	default:
		return nil, fmt.Errorf("%w: a shard does not serve requests of this kind", wire.ErrMalformed)
	}
}

// call holds the state common to all requests in progress. Exactly one step calls reply or one of its variants; the
// response is sent after that step.
type call struct {
	server *Server
	caller service.Caller
	// deadline is when the caller stops waiting; zero means never.
	deadline time.Time
	// bytes is the estimated memory that the request holds until its response.
	bytes int
	// endsTxn is set if the request decides or ends a transaction, so that other requests may be waiting for it.
	endsTxn bool
	// These are the fields of pb.Request for the wait queues.
	reserveAll     bool
	priority       txn.Timestamp
	leaseExtension time.Duration

	respond func(*pb.Response)
}

// callBytes is the estimated fixed memory of a request, and entryBytes that of each key or range in it.
const (
	callBytes  = 512
	entryBytes = 64
)

// acquire charges a new request to Options.UnderWayBytesMax, and fails it if that is exceeded. Requests that end
// transactions have a separate budget, or the requests that wait for them could starve them.
func (c *call) acquire() bool {
	if c.addBytes(c.bytes) <= c.server.options.UnderWayBytesMax {
		return true
	}
	c.server.counters.overloaded++
	c.fail(pb.Code_CODE_OVERLOADED, "more than %d bytes of requests are in flight", c.server.options.UnderWayBytesMax)
	return false
}

// addBytes adjusts the request's budget and returns the new total.
func (c *call) addBytes(bytes int) (total int64) {
	counter := &c.server.requestBytes
	if c.endsTxn {
		counter = &c.server.endingBytes
	}
	*counter += int64(bytes)
	return *counter
}

func (c *call) reply(response *pb.Response) {
	c.addBytes(-c.bytes)
	c.server.loop.Then(func() { c.respond(response) })
	c.server.queues.resume()
}

// replyWith is reply for a response that is expensive to build. It builds the response outside the event loop.
func (c *call) replyWith(response func() *pb.Response) {
	c.addBytes(-c.bytes)
	c.server.loop.Then(func() { c.respond(response()) })
	c.server.queues.resume()
}

// replyVerdict responds with the verdict of an applied operation.
func (c *call) replyVerdict(verdict *pb.Verdict) {
	if verdict == nil {
		c.fail(pb.Code_CODE_INTERNAL, "cannot decode the result of the operation")
		return
	}
	c.reply(&pb.Response{Body: &pb.Response_Verdict{Verdict: verdict}})
}

func refusal(code pb.Code, format string, arguments ...any) *pb.Response {
	return errorResponse(&pb.Error{Code: code, Message: fmt.Sprintf(format, arguments...)})
}

func errorResponse(message *pb.Error) *pb.Response {
	return &pb.Response{Body: &pb.Response_Error{Error: message}}
}

func (c *call) fail(code pb.Code, format string, arguments ...any) {
	c.reply(refusal(code, format, arguments...))
}

// failArgument fails a request that is invalid or exceeds a limit.
func (c *call) failArgument(err error) {
	var limit *txn.LimitError
	if errors.As(err, &limit) {
		c.reply(errorResponse(&pb.Error{
			Code: pb.Code_CODE_LIMIT, Message: err.Error(), LimitName: limit.Name, Limit: limit.Limit, Actual: limit.Actual,
		}))
		return
	}
	c.fail(pb.Code_CODE_INVALID_ARGUMENT, "%v", err)
}

// failNotServing fails a request that only a serving primary can handle, with a redirect to the current primary.
func (c *call) failNotServing() {
	replicator := c.server.loop.Replicator()
	if replicator == nil {
		c.fail(pb.Code_CODE_UNAVAILABLE, "the replica is not running")
		return
	}
	options := &c.server.options
	c.replyWith(func() *pb.Response {
		status := replicator.Status()
		message := &pb.Error{View: uint64(status.View), Epoch: status.Epoch}
		if status.Primary == options.Replica {
			message.Code = pb.Code_CODE_UNAVAILABLE
			message.Message = fmt.Sprintf("the primary of view %d of shard %d is not ready to serve yet", status.View, options.Shard)
		} else {
			message.Code, message.PrimaryAddress = pb.Code_CODE_NOT_PRIMARY, options.AddressOf(status.Primary)
			message.Message = fmt.Sprintf("replica %d is not the primary of view %d of shard %d", options.Replica, status.View, options.Shard)
		}
		return errorResponse(message)
	})
}

// failReplication fails a request with the code that corresponds to an error of the Replicator.
func (c *call) failReplication(err error) {
	switch {
	case !replication.DidNotHappen(err):
		c.fail(pb.Code_CODE_OUTCOME_UNKNOWN, "%v", err)
	case errors.Is(err, replication.ErrOverloaded):
		c.server.counters.overloaded++
		c.fail(pb.Code_CODE_OVERLOADED, "%v", err)
	case errors.Is(err, replication.ErrTooLarge):
		c.fail(pb.Code_CODE_LIMIT, "%v", err)
	default:
		c.failNotServing()
	}
}

// failWrongShard fails a request for a key of another shard. mapVersion is the version of the shard map that assigned
// this shard's slots.
func (c *call) failWrongShard(oid string, mapVersion uint64) {
	c.server.counters.wrongShard++
	c.reply(errorResponse(&pb.Error{
		Code: pb.Code_CODE_WRONG_SHARD, MapVersion: mapVersion,
		Message: fmt.Sprintf("shard %d does not own key %.100q", c.server.options.Shard, oid),
	}))
}

// checkShare fails a scan or watch and returns false unless the shard serves the slots that the client expects. The
// client has chosen the shards by its map, and would otherwise miss keys without noticing.
func (c *call) checkShare(share uint64) bool {
	s := c.server
	if share == 0 {
		return c.allowShareless()
	}
	if share != s.state.Share() { // rule: Share
		s.counters.wrongShard++
		mapVersion, _ := s.state.Owned()
		c.reply(errorResponse(&pb.Error{
			Code: pb.Code_CODE_WRONG_SHARD, MapVersion: mapVersion,
			Message: fmt.Sprintf("shard %d serves other slots than the client's map says; slots may be moving", s.options.Shard),
		}))
		return false
	}
	return true
}

// allowShareless handles a scan, watch or scanned range of an older client. Once slots can move, it fails the request and
// returns false.
func (c *call) allowShareless() bool {
	s := c.server
	s.lastShareless = s.loop.Now()
	if s.sharesRequired || s.state.Format() >= history.FormatMoves { // rule: ShareRequired
		c.fail(pb.Code_CODE_VERSION, "this client is too old to scan or watch a cluster whose slots can move: upgrade the client, not the cluster")
		return false
	}
	return true
}

// failNoSlots fails a request because no slots have been assigned to the shard yet.
func (c *call) failNoSlots() {
	c.fail(pb.Code_CODE_UNAVAILABLE, "shard %d has no slots assigned yet", c.server.options.Shard)
}

// failIfExpired fails the request and returns true if its deadline has passed.
func (c *call) failIfExpired() bool {
	if c.deadline.IsZero() || c.server.loop.Now().Before(c.deadline) {
		return false
	}
	c.server.counters.deadlines++
	c.fail(pb.Code_CODE_DEADLINE, "request deadline exceeded")
	return true
}
