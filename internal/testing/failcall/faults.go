package failcall

import (
	"errors"
	"slices"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// ErrInjected is the error of a failed Injector.Call.
var ErrInjected = errors.New("failcall: injected error")

// fault is one way in which a call can fail.
type fault struct {
	name  string
	scope scope
	// executes is set if the call has its effect before it fails.
	executes bool
	// cancels ends the operation's context. The call itself proceeds.
	cancels bool

	// A request fails with a refusal or a conflict. If the fault has neither, the connection breaks.
	refusal   *pb.Error
	conflicts bool
	// err is the error of any other call.
	err error
}

// scope says which later calls fail like the first. No fault outlasts the operation.
type scope uint8

const (
	once            scope = iota
	temporaryOutage       // all requests to the same group, for half of Options.Timeout
	lastingOutage         // all requests to the same group
	sameKind              // all calls of the same kind
	sameSnapshot          // all requests to the same shard that read at the same timestamp or an earlier one
	sameTransaction       // the transaction's commit requests and fences at the same shard, but not Clerk.Outcome
)

// request is what the faults need to know about a request of a clerk.
type request struct {
	kind     string // empty if the request is not counted, because no caller waits for it
	group    uint32
	snapshot uint64           // the timestamp at which it reads, or 0
	part     *txn.Transaction // of a commit
	txn      txn.TxnID        // of a commit or of its fence
}

func describe(message *pb.Request) request {
	r := request{group: message.GetGroup()}
	var part *pb.Transaction
	switch body := message.GetBody().(type) {
	case *pb.Request_Timestamps:
		r.kind = "timestamp"
	case *pb.Request_Read:
		r.kind = "read"
	case *pb.Request_Snapshot:
		r.kind, r.snapshot = "snapshot read", body.Snapshot.GetTimestamp()
	case *pb.Request_Scan:
		r.kind, r.snapshot = "scan", body.Scan.GetTimestamp()
	case *pb.Request_Watch:
		r.kind, r.snapshot = "watch", body.Watch.GetAfter()
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		part = wire.TransactionOf(message)
	case *pb.Request_Fence:
		attempt, err := wire.ParseAttempt(body.Fence.GetAttempt())
		if err == nil && !body.Fence.GetEveryLater() {
			r.txn = attempt.ID
		}
	}
	if part == nil {
		return r
	}
	parsed, err := wire.ParseTransaction(part)
	if err == nil {
		r.kind, r.part, r.txn = "commit", parsed, parsed.ID
	}
	return r
}

func refusal(code pb.Code) *pb.Error { return &pb.Error{Code: code, Message: ErrInjected.Error()} }

func limitRefusal(code pb.Code, name string) *pb.Error {
	return &pb.Error{Code: code, Message: ErrInjected.Error(), LimitName: name, Limit: 1000, Actual: 1001}
}

// faults returns the ways in which a request can fail.
func (r request) faults() []fault {
	all := []fault{
		{name: "briefly unavailable", scope: temporaryOutage, refusal: refusal(pb.Code_CODE_UNAVAILABLE)},
		{name: "unavailable", scope: lastingOutage, refusal: refusal(pb.Code_CODE_UNAVAILABLE)},
		{name: "overloaded", scope: sameKind, refusal: refusal(pb.Code_CODE_OVERLOADED)},
		{name: "denied", refusal: refusal(pb.Code_CODE_DENIED)},
		{name: "internal error", refusal: refusal(pb.Code_CODE_INTERNAL)},
		{name: "request lost"},
		{name: "response lost", executes: true},
		{name: "cancelled", cancels: true, executes: true},
	}
	if r.kind == "timestamp" {
		return all
	}
	all = append(all, fault{name: "limit", refusal: limitRefusal(pb.Code_CODE_LIMIT, "injected limit")})
	if r.part != nil {
		return append(all, commitFaults(r.part)...)
	}
	all = append(all, fault{name: "wrong shard", refusal: refusal(pb.Code_CODE_WRONG_SHARD)})
	if r.snapshot != 0 {
		tooOld := limitRefusal(pb.Code_CODE_SNAPSHOT_TOO_OLD, "age of a snapshot in milliseconds")
		all = append(all, fault{name: "snapshot too old", scope: sameSnapshot, refusal: tooOld})
	}
	return all
}

func commitFaults(part *txn.Transaction) []fault {
	unknown := refusal(pb.Code_CODE_OUTCOME_UNKNOWN)
	all := []fault{
		{name: "unknown and committed", scope: sameTransaction, refusal: unknown, executes: true},
		{name: "unknown and not committed", scope: sameTransaction, refusal: unknown},
	}
	if len(part.Reads)+len(part.Ranges) > 0 {
		all = append(all, fault{name: "conflict", conflicts: true})
	}
	if slices.ContainsFunc(part.Writes, func(w txn.WriteEntry) bool { return w.Kind != txn.Delete }) {
		all = append(all,
			fault{name: "memory full", refusal: limitRefusal(pb.Code_CODE_LIMIT, txn.ShardMemory)},
			fault{name: "disk full", refusal: limitRefusal(pb.Code_CODE_LIMIT, txn.ShardDisk)})
	}
	return all
}

// callFaults returns the ways in which an Injector.Call can fail.
func callFaults(documented []error) []fault {
	all := []fault{
		{name: "error", err: ErrInjected},
		{name: "error after the effect", err: ErrInjected, executes: true},
		{name: "lasting error", scope: sameKind, err: ErrInjected},
		{name: "cancelled", cancels: true, executes: true},
	}
	for _, err := range documented {
		all = append(all, fault{name: err.Error(), err: err})
	}
	return all
}

// response returns the response that replaces the server's, or nil.
func (f *fault) response(r request, id uint64) *pb.Response {
	switch {
	case f.refusal != nil:
		return &pb.Response{Id: id, Body: &pb.Response_Error{Error: f.refusal}}
	case f.conflicts:
		verdict := txn.Verdict{
			Status: txn.StatusRefused, Reason: txn.StaleRead, Attempt: r.part.Attempt, Shard: txn.ShardID(r.group),
		}
		return &pb.Response{Id: id, Body: &pb.Response_Verdict{Verdict: wire.Verdict(verdict)}}
	default:
		return nil
	}
}
