package shardserver

import (
	"fmt"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Handle serves one request. It never blocks. It calls respond exactly once, from any goroutine, possibly before
// Handle returns; respond must not block. The request must not be changed afterwards. A zero deadline means that
// the caller waits without limit.
func (s *Server) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	c := &call{server: s, deadline: deadline, respond: respond, bytes: callBytes}
	work, err := c.parse(request)
	s.turns.Turn(func() {
		switch {
		case !c.enter() || c.expired(): // it is answered
		case err != nil:
			c.failArgument(err)
		default:
			work.begin()
		}
	})
}

// work is what a request asks for: a reading, a watching, a preparing or a deciding.
type work interface{ begin() }

// parse checks a request outside the turn.
func (c *call) parse(request *pb.Request) (work, error) {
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
