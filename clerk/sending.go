package clerk

import (
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// inFlightPrepare is a PrepareTxn or CommitOnePhase request without a response.
type inFlightPrepare struct {
	send commit.Send
	sent route.Sent
}

func (d *commitCall) send(send commit.Send) {
	if send.Kind == commit.EndTxn {
		d.clerk.ends.add(send.Shard, send.Attempt.ID)
		return
	}
	if send.Txn != nil && !send.Undated && txn.HasUntil(send.Txn.Writes) {
		part := *send.Txn
		part.Writes = txn.WritesAt(part.Writes, part.TS)
		send.Txn = &part
	}
	request := commitRequest(send)
	switch body := request.GetBody().(type) {
	case *pb.Request_PrepareTxn:
		d.addSizeHints(body.PrepareTxn)
		body.PrepareTxn.Claim, body.PrepareTxn.Prefetched = d.claim, d.prefetched
	case *pb.Request_PrepareNow:
		d.addSizeHints(body.PrepareNow)
		body.PrepareNow.Claim = d.claim
	case *pb.Request_CommitOnePhase:
		body.CommitOnePhase.Claim, body.CommitOnePhase.Prefetched = d.claim, d.prefetched
	case *pb.Request_CommitNow:
		body.CommitNow.Claim = d.claim
	}
	sent := d.clerk.router.Send(route.Call{Group: uint32(send.Shard), Request: request, Paced: true}, func(response *pb.Response, err error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.handleResponse(send, response, err)
	})
	if send.Txn != nil {
		d.prepares = append(d.prepares, inFlightPrepare{send: send, sent: sent})
	}
}

// handleResponse passes the result of a request to the machine.
func (d *commitCall) handleResponse(send commit.Send, response *pb.Response, err error) {
	if send.Txn != nil {
		i := slices.IndexFunc(d.prepares, func(p inFlightPrepare) bool { return p.send.Copy == send.Copy })
		if i < 0 {
			return // it was withdrawn
		}
		d.prepares = slices.Delete(d.prepares, i, i+1)
	}
	if err == nil {
		var verdict txn.Verdict
		if verdict, err = wire.ParseVerdict(response.GetVerdict(), send.Attempt.ID); err == nil {
			if verdict.Status == txn.StatusRefused || verdict.Status == txn.StatusAborted {
				refusal := verdict // copied, so that only rejections escape to the heap
				d.refusal = &refusal
			}
			d.recordNewest(send, verdict, response.GetNewest())
			d.step(commit.Reply{Send: send, Verdict: verdict})
			return
		}
	}
	if d.fallBackFromShardAssigned(send, err) {
		return
	}
	event := failureEvent(send, err)
	if event.Hopeless {
		if d.permanentErr = d.clerk.clientError(err); errors.Is(err, ErrWrongCluster) {
			d.permit.wake()
		}
	} else {
		d.lastErr = wrapCommitError(err)
	}
	d.step(event)
}

// requestBytes returns the approximate size of a request.
func requestBytes(part *txn.Transaction) int {
	size := 0
	if part != nil {
		for _, read := range part.Reads {
			size += len(read.OID)
		}
		for _, write := range part.Writes {
			size += len(write.OID) + len(write.Value)
		}
		for _, read := range part.Ranges {
			size += len(read.From) + len(read.To)
		}
		for _, condition := range part.Conditions {
			size += len(condition.OID) + len(condition.Value)
		}
	}
	return size
}

// failureEvent classifies the error of a request for the machine.
func failureEvent(send commit.Send, err error) commit.Failed {
	event := commit.Failed{Send: send, Certain: route.Certain(err)}
	if event.Certain && errors.Is(err, route.ErrFull) {
		event.Hopeless = true
	}
	var refusal *route.Error
	if !errors.As(err, &refusal) {
		return event
	}
	switch refusal.Code {
	case pb.Code_CODE_WRONG_SHARD:
		event.Certain, event.WrongShard = true, true
	case pb.Code_CODE_INVALID_ARGUMENT, pb.Code_CODE_LIMIT, pb.Code_CODE_WRONG_CLUSTER, pb.Code_CODE_VERSION, pb.Code_CODE_DENIED,
		pb.Code_CODE_STALE:
		event.Certain, event.Hopeless = true, true
	default:
	}
	return event
}

// addSizeHints adds the size of the whole transaction and the longest timeout of any of its parts to a prepare. A shard
// uses them so that it does not treat the transaction as abandoned while another part is still in flight.
func (d *commitCall) addSizeHints(prepare *pb.PrepareTxnRequest) {
	whole, slowest := 0, time.Duration(0)
	for _, part := range d.parts {
		bytes := requestBytes(&txn.Transaction{Reads: part.Reads, Writes: part.Writes, Ranges: part.Ranges, Conditions: part.Conditions})
		whole += bytes
		slowest = max(slowest, d.clerk.router.Timeout(uint32(part.Shard), bytes))
	}
	prepare.WholeBytes, prepare.PatienceMillis = uint64(whole), uint32(slowest.Milliseconds())
}

func commitRequest(send commit.Send) *pb.Request {
	switch send.Kind {
	case commit.PrepareTxn:
		body := &pb.PrepareTxnRequest{Transaction: wire.EncodedTransaction(send.Txn)}
		if send.Undated {
			return &pb.Request{Body: &pb.Request_PrepareNow{PrepareNow: body}}
		}
		return &pb.Request{Body: &pb.Request_PrepareTxn{PrepareTxn: body}}
	case commit.CommitOnePhase:
		body := &pb.CommitOnePhaseRequest{Transaction: wire.EncodedTransaction(send.Txn)}
		if send.Undated {
			return &pb.Request{Body: &pb.Request_CommitNow{CommitNow: body}}
		}
		return &pb.Request{Body: &pb.Request_CommitOnePhase{CommitOnePhase: body}}
	case commit.CommitTxn:
		return &pb.Request{Body: &pb.Request_CommitTxn{CommitTxn: &pb.CommitTxnRequest{Attempt: wire.Attempt(send.Attempt)}}}
	case commit.AbortTxn:
		return &pb.Request{Body: &pb.Request_AbortTxn{AbortTxn: &pb.AbortTxnRequest{Attempt: wire.Attempt(send.Attempt)}}}
	default:
		return &pb.Request{Body: &pb.Request_Fence{Fence: &pb.FenceRequest{Attempt: wire.Attempt(send.Attempt)}}}
	}
}
