package trace

import (
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// recentBytesMax is the size of the largest request that a sampler remembers, and readsMax limits the reads of a transaction.
	recentBytesMax = 1024
	readsMax       = 4
)

// call is a request in flight, and later its outcome. It is immutable once it has a response.
type call struct {
	probe     *Probe
	caller    string
	request   *pb.Request // nil after the response, because it keeps its whole frame alive
	respond   func(*pb.Response)
	start     time.Time
	responded atomic.Bool

	body    pb.Request // only the body of request
	attempt txn.Attempt
	claim   uint64
	commits bool // it asks to prepare or commit a transaction

	took      time.Duration
	code      pb.Code
	verdict   *pb.Verdict
	timestamp uint64 // issued by the coordinator
	// earlier is the previous read with the same claim that was not kept, and depth the length of that list.
	earlier *call
	depth   int
}

// Request reports a request when its response is ready. It returns the function to use instead of respond.
func (p *Probe) Request(caller string, request *pb.Request, respond func(*pb.Response)) func(*pb.Response) {
	for _, s := range p.tap.active() {
		if s.filter.admits(KindRequest, p.group) {
			c := &call{probe: p, caller: caller, request: request, respond: respond, start: p.tap.now()}
			respond = func(response *pb.Response) {
				if !c.responded.Swap(true) { // the session ignores further responses too
					s.finish(c, response)
				}
			}
		}
	}
	return respond
}

// finish reports a request before it passes the response on, so that a cause precedes its effects.
func (s *Subscription) finish(c *call, response *pb.Response) {
	respond := c.respond
	c.took, c.code, c.verdict = s.tap.now().Sub(c.start), response.GetError().GetCode(), response.GetVerdict()
	c.timestamp = response.GetTimestamps().GetFirst()
	c.body.Body = c.request.GetBody()
	c.identify()
	s.report(c)
	respond(response)
}

// identify finds the transaction of a request, without parsing its keys.
func (c *call) identify() {
	var attempt *pb.Attempt
	switch body := c.body.GetBody().(type) {
	case *pb.Request_Read:
		c.claim = body.Read.GetClaim()
	case *pb.Request_Scan:
		c.claim = body.Scan.GetClaim()
	case *pb.Request_Reserve:
		c.claim = body.Reserve.GetClaim()
	case *pb.Request_CommitTxn:
		attempt = body.CommitTxn.GetAttempt()
	case *pb.Request_AbortTxn:
		attempt = body.AbortTxn.GetAttempt()
	case *pb.Request_Fence:
		attempt = body.Fence.GetAttempt()
	case *pb.Request_CommonTimestamp:
		attempt = &pb.Attempt{Id: body.CommonTimestamp.GetId()}
	}
	if transaction, claim := c.transaction(); transaction != nil {
		c.attempt, c.commits = wire.PeekAttempt(transaction)
		c.claim = claim
	} else if attempt != nil {
		id, _ := wire.ParseID(attempt.GetId()) // zero if it is malformed
		c.attempt = txn.Attempt{ID: id, Number: attempt.GetNumber(), TS: txn.Timestamp(attempt.GetTimestamp())}
	}
}

// transaction returns the transaction and claim of a request to prepare or commit one, or nil.
func (c *call) transaction() (*pb.Transaction, uint64) {
	switch body := c.body.GetBody().(type) {
	case *pb.Request_PrepareTxn:
		return body.PrepareTxn.GetTransaction(), body.PrepareTxn.GetClaim()
	case *pb.Request_PrepareNow:
		return body.PrepareNow.GetTransaction(), body.PrepareNow.GetClaim()
	case *pb.Request_CommitOnePhase:
		return body.CommitOnePhase.GetTransaction(), body.CommitOnePhase.GetClaim()
	case *pb.Request_CommitNow:
		return body.CommitNow.GetTransaction(), body.CommitNow.GetClaim()
	default:
		return nil, 0
	}
}

func (c *call) rejected() bool {
	status := c.verdict.GetStatus()
	return c.commits && (status == pb.Status_STATUS_REFUSED || status == pb.Status_STATUS_ABORTED)
}

func (c *call) isHeartbeat() bool {
	switch c.body.GetBody().(type) {
	case *pb.Request_Bound, *pb.Request_Users, *pb.Request_Settings, *pb.Request_ReportPrimary, *pb.Request_Heartbeat, *pb.Request_Nodes, *pb.Request_Moves:
		return true
	default:
		return false
	}
}

// report samples a request that has a response.
func (s *Subscription) report(c *call) {
	if end := c.body.GetEndTxn(); end != nil {
		attempts := s.keptAttempts(len(end.GetIds()), func(i int) txn.Attempt {
			id, _ := wire.ParseID(end.GetIds()[i])
			return txn.Attempt{ID: id}
		})
		if len(attempts) > 0 {
			e := c.event(0)
			e.Request.Attempts = attempts
			s.push(c.probe, e)
		}
		return
	}
	if c.isHeartbeat() && !s.filter.Heartbeats {
		return
	}
	of := subject{key: mix(uint64(c.start.UnixNano()) + c.request.GetId())}
	if c.attempt.ID.Home != 0 {
		of = subjectOf(c.attempt.ID)
	} else if c.claim != 0 {
		of.key = mix(c.claim)
	}
	sample, kept := s.keeps(of)
	if c.rejected() && s.sink == nil {
		kept = s.keepsRejection(c, of, kept)
	}
	switch {
	case kept:
		s.pushReads(c)
		s.push(c.probe, c.event(sample))
	case s.recent != nil && (c.commits || c.claim != 0) && wire.RequestBytes(c.request) <= recentBytesMax:
		s.remember(c, of.key)
	}
}

// keepsRejection decides about a rejected attempt, which sampling may have kept already. With it, it keeps the request that caused
// the rejection, if that is still known, and follows both transactions.
func (s *Subscription) keepsRejection(c *call, of subject, kept bool) bool {
	other, _ := wire.ParseID(c.verdict.GetOther().GetId())
	if s.filter.Txn != "" {
		return kept || other == s.txn && s.spend(&s.budgets.txns)
	}
	if !kept && !s.spend(&s.budgets.rejections) {
		return false
	}
	s.followed[slot(of.key, followedSlots)].Store(of.key)
	if other.Home == 0 {
		return true
	}
	key := keyOf(other)
	s.followed[slot(key, followedSlots)].Store(key)
	place := s.recentSlot(c.probe, key)
	if cause := place.Load(); cause != nil && cause.probe == c.probe && cause.attempt.ID == other &&
		s.spend(&s.budgets.rejections) && place.CompareAndSwap(cause, nil) {
		s.push(cause.probe, cause.event(0))
	}
	return true
}

// remember keeps a request that was not delivered, until another one takes its slot.
func (s *Subscription) remember(c *call, key uint64) {
	place := s.recentSlot(c.probe, key)
	if last := place.Load(); !c.commits && last.isReadOf(c) && last.depth+1 < readsMax {
		c.earlier, c.depth = last, last.depth+1
	}
	c.request, c.respond = nil, nil
	place.Store(c)
}

func (c *call) isReadOf(other *call) bool {
	return c != nil && !c.commits && c.claim == other.claim && c.probe == other.probe
}

// pushReads delivers the remembered reads of a transaction whose commit request is kept. Reads carry no transaction id, so they
// could not be sampled by it.
func (s *Subscription) pushReads(commit *call) {
	if !commit.commits || commit.claim == 0 || s.recent == nil {
		return
	}
	place := s.recentSlot(commit.probe, mix(commit.claim))
	last := place.Load()
	if !last.isReadOf(commit) || !place.CompareAndSwap(last, nil) {
		return
	}
	var push func(*call)
	push = func(read *call) {
		if read != nil && s.spend(&s.budgets.txns) {
			push(read.earlier)
			e := read.event(0)
			e.Request.Attempt = attemptOf(txn.Attempt{ID: commit.attempt.ID})
			s.push(read.probe, e)
		}
	}
	push(last)
}
