package shardserver

import (
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// Handle serves one request. It never blocks. It calls respond exactly once, from any goroutine, possibly before
// Handle returns; respond must not block. The request must not be changed afterwards. A zero deadline means that
// the caller waits without limit.
func (s *Server) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	c := &call{server: s, deadline: deadline, respond: respond, bytes: callBytes}
	work, err := c.parse(request)
	s.loop.Step(func() {
		switch {
		case !c.acquire() || c.failIfExpired(): // it is answered
		case err != nil:
			c.failArgument(err)
		default:
			work.begin()
		}
	})
}

// handler is what a request asks for: a reading, a watching, a preparing or a deciding.
type handler interface{ begin() }

// parse checks a request outside the turn.
func (c *call) parse(request *pb.Request) (handler, error) {
	switch body := request.GetBody().(type) {
	case *pb.Request_Read: // read.go
		return c.parseRead(body.Read)
	case *pb.Request_Snapshot:
		return c.parseSnapshot(body.Snapshot)
	case *pb.Request_Scan: // scan.go
		return c.parseScan(body.Scan)
	case *pb.Request_Watch: // watch.go
		return c.parseWatch(body.Watch)
	case *pb.Request_PrepareTxn: // prepare.go
		return c.parsePrepare(body.PrepareTxn, false)
	case *pb.Request_PrepareNow: // commontimestamp.go
		return c.parsePrepare(body.PrepareNow, true)
	case *pb.Request_CommitOnePhase:
		return c.parseOnePhase(body.CommitOnePhase, false)
	case *pb.Request_CommitNow: // now.go
		return c.parseOnePhase(body.CommitNow, true)
	case *pb.Request_CommitTxn: // decide.go
		return c.parseDecision(commitOperation(body.CommitTxn.GetAttempt()))
	case *pb.Request_AbortTxn:
		return c.parseDecision(abortOperation(body.AbortTxn.GetAttempt()))
	case *pb.Request_Fence:
		return c.parseDecision(fenceOperation(body.Fence))
	case *pb.Request_EndTxn:
		c.bytes += entryBytes * len(body.EndTxn.GetIds())
		return c.parseDecision(endOperation(body.EndTxn))
	default:
		return nil, fmt.Errorf("%w: a shard does not serve requests of this kind", wire.ErrMalformed)
	}
}

// call is a request in progress. It is answered exactly once, in a turn; the answer leaves after the turn.
type call struct {
	server *Server
	// deadline is when the caller stops waiting; zero means never.
	deadline time.Time
	// bytes estimates the memory that the request uses until it is answered.
	bytes int
	// ends: the request decides or ends a transaction, so others may be waiting for it.
	endsTxn bool
	// place is where it stands in the lines of its objects, if others want them too. See claims.
	place   *place
	respond func(*pb.Response)
}

// callBytes is the fixed cost of a request, entryBytes that of each of its entries.
const (
	callBytes  = 512
	entryBytes = 64
)

// acquire counts a new request, or refuses it if too many are in progress. Requests that end transactions have a
// separate count; otherwise the requests that wait for them could shut them out.
func (c *call) acquire() bool {
	if c.addBytes(c.bytes) <= c.server.options.UnderWayBytesMax {
		return true
	}
	c.server.counters.overloaded++
	c.fail(pb.Code_CODE_OVERLOADED, "more than %d bytes of requests are under way", c.server.options.UnderWayBytesMax)
	return false
}

// addBytes adds to the size of all requests of its kind, and returns it.
func (c *call) addBytes(bytes int) (underWay int64) {
	counter := &c.server.requestBytes
	if c.endsTxn {
		counter = &c.server.endingBytes
	}
	*counter += int64(bytes)
	return *counter
}

// release is called when the answer is known.
func (c *call) release() {
	c.addBytes(-c.bytes)
	if c.place != nil {
		c.server.claims.leave(c.place)
		c.place = nil
		c.server.claims.release()
	}
}

func (c *call) reply(response *pb.Response) {
	c.release()
	c.server.loop.Then(func() { c.respond(response) })
}

// replyWith makes the answer after the turn.
func (c *call) replyWith(response func() *pb.Response) {
	c.release()
	c.server.loop.Then(func() { c.respond(response()) })
}

// replyVerdict answers with the verdict on an operation that was applied.
func (c *call) replyVerdict(verdict *pb.Verdict) {
	if verdict == nil {
		c.fail(pb.Code_CODE_INTERNAL, "the result of an operation makes no sense")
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

// failArgument refuses an invalid request or one that exceeds a limit.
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

// failNotServing refuses a request that only a serving primary can handle, and names the present primary.
func (c *call) failNotServing() {
	replicator := c.server.loop.Replicator()
	if replicator == nil {
		c.fail(pb.Code_CODE_UNAVAILABLE, "the replica does not serve")
		return
	}
	options := &c.server.options
	c.replyWith(func() *pb.Response {
		status := replicator.Status()
		message := &pb.Error{View: uint64(status.View), Epoch: status.Epoch}
		if status.Primary == options.Replica {
			message.Code = pb.Code_CODE_UNAVAILABLE
			message.Message = fmt.Sprintf("the primary of view %d of shard %d does not serve yet", status.View, options.Shard)
		} else {
			message.Code, message.PrimaryAddress = pb.Code_CODE_NOT_PRIMARY, options.AddressOf(status.Primary)
			message.Message = fmt.Sprintf("replica %d is not the primary of view %d of shard %d", options.Replica, status.View, options.Shard)
		}
		return errorResponse(message)
	})
}

// failReplication translates an error of the Replicator for the caller.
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

// failWrongShard names one object that the shard does not serve, and the map version from which the shard got its
// slots.
func (c *call) failWrongShard(oid string, mapVersion uint64) {
	c.server.counters.wrongShard++
	c.reply(errorResponse(&pb.Error{
		Code: pb.Code_CODE_WRONG_SHARD, MapVersion: mapVersion,
		Message: fmt.Sprintf("shard %d does not serve %.100q", c.server.options.Shard, oid),
	}))
}

// failNoSlots refuses a request because the shard does not know yet which objects it serves.
func (c *call) failNoSlots() {
	c.fail(pb.Code_CODE_UNAVAILABLE, "shard %d has not been given its slots yet", c.server.options.Shard)
}

// failIfExpired refuses a request whose deadline has passed.
func (c *call) failIfExpired() bool {
	if c.deadline.IsZero() || c.server.loop.Now().Before(c.deadline) {
		return false
	}
	c.server.counters.deadlines++
	c.fail(pb.Code_CODE_DEADLINE, "the request's time is used up")
	return true
}
