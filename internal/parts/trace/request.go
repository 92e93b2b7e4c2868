package trace

import (
	"sync"
	"time"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// recentBytesMax is the size of the largest request that a sampler remembers, and readsMax limits the reads of a transaction.
	recentBytesMax = 1024
	readsMax       = 4
)

// Arrival describes the requests that have arrived together.
type Arrival struct {
	caller string
	at     time.Time
}

// Arrive returns the Arrival of requests that a caller has just sent.
func (p *Probe) Arrive(caller string) *Arrival { return &Arrival{caller: caller, at: p.tap.now()} }

// call is a request and its outcome. It does not refer to the pb.Request, which would keep its whole frame alive.
type call struct {
	probe   *Probe
	claim   uint64
	commits bool // it asks to prepare or commit a transaction
	code    pb.Code
	attempt txn.Attempt
	arrival *Arrival
	body    any // of the request

	took      time.Duration
	wait      requestWait
	verdict   *pb.Verdict
	timestamp uint64 // issued by the coordinator, or fetched by a shard for a snapshot read
}

// Respond reports a request. Call it before the response is sent, so that a cause precedes its effects. It allocates only for
// requests that are kept.
func (p *Probe) Respond(arrival *Arrival, request *pb.Request, response *pb.Response) {
	c := call{
		probe: p, arrival: arrival, body: request.GetBody(), took: p.tap.now().Sub(arrival.at),
		code: response.GetError().GetCode(), verdict: response.GetVerdict(),
		timestamp: max(response.GetTimestamps().GetFirst(), response.GetSnapshot().GetTimestamp()),
	}
	c.identify()
	c.wait = p.waitOf(response)
	for _, s := range p.tap.active() {
		if s.filter.admits(KindRequest, p.group) {
			s.report(&c, request)
		}
	}
}

// identify finds the transaction of a request, without parsing its keys.
func (c *call) identify() {
	var attempt *pb.Attempt
	switch body := c.body.(type) {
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
	switch body := c.body.(type) {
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
	switch c.body.(type) {
	case *pb.Request_Bound, *pb.Request_Users, *pb.Request_Settings, *pb.Request_ReportPrimary, *pb.Request_Heartbeat, *pb.Request_Nodes, *pb.Request_Moves:
		return true
	default:
		return false
	}
}

// report samples a request that has a response.
func (s *Subscription) report(c *call, request *pb.Request) {
	if end := request.GetEndTxn(); end != nil {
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
	of := subject{key: mix(uint64(c.arrival.at.UnixNano()) + request.GetId())}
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
	case c.wait.took >= longWait && s.filter.Txn == "" && s.spend(&s.budgets.rejections):
		s.push(c.probe, c.event(0))
	case c.wait.blocked: // the last request of the wait has its total
	case s.recent != nil && (c.commits || c.claim != 0) && wire.RequestBytes(request) <= recentBytesMax:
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
	cause, found := s.recentSlot(c.probe, key, 0).take(func(recent *call) bool { return recent.probe == c.probe && recent.attempt.ID == other })
	if found && s.spend(&s.budgets.rejections) {
		s.push(cause.probe, cause.event(0))
	}
	return true
}

// recentCall is a slot for a request that was not delivered.
type recentCall struct {
	mu sync.Mutex
	call
}

// take empties the slot and returns its request, if that matches.
func (r *recentCall) take(matches func(*call) bool) (taken call, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if found = matches(&r.call); found {
		taken, r.call = r.call, call{}
	}
	return taken, found
}

// remember keeps a request until another one takes its slot. The first reads of a transaction take consecutive slots.
func (s *Subscription) remember(c *call, key uint64) {
	for i := range uint64(readsMax) {
		place := s.recentSlot(c.probe, key, i)
		place.mu.Lock()
		free := c.commits || !place.isReadOf(c)
		if free {
			place.call = *c
		}
		place.mu.Unlock()
		if free {
			return
		}
	}
}

func (c *call) isReadOf(other *call) bool {
	return !c.commits && c.claim == other.claim && c.probe == other.probe
}

// pushReads delivers the remembered reads of a transaction whose commit request is kept. Reads carry no transaction id, so they
// could not be sampled by it.
func (s *Subscription) pushReads(commit *call) {
	if !commit.commits || commit.claim == 0 || s.recent == nil {
		return
	}
	for i := range uint64(readsMax) {
		read, found := s.recentSlot(commit.probe, mix(commit.claim), i).take(func(recent *call) bool { return recent.isReadOf(commit) })
		if found && s.spend(&s.budgets.txns) {
			e := read.event(0)
			e.Request.Attempt = attemptOf(txn.Attempt{ID: commit.attempt.ID})
			s.push(read.probe, e)
		}
	}
}
