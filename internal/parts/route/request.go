package route

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// never is a time that is never reached.
const never = math.MaxInt64

// messageBytesMax leaves space for the frame around a request.
const messageBytesMax = txn.MessageBytesMax - 4096

// manyKeys is the number of keys above which a request is in no lane.
const manyKeys = 64

// request is in the Router's table from Send until it completes. It is either in a queue of its group, in flight at a
// node, or backing off. The Router's lock guards it.
type request struct {
	group *group
	body  *pb.Request
	done  Receiver // nil if abandoned: no caller waits, but the request still occupies a slot at its node
	size  int
	paced bool
	// ownsBody is set while the Router may modify body: from Start until the first attempt.
	ownsBody bool
	// endsTxn is set if the request decides or ends a transaction, so that other requests may be waiting for it.
	endsTxn bool
	// watch is set for a long poll, whose response time says nothing about the group.
	watch bool
	// anywhere is set if any replica may serve the request.
	anywhere bool
	wait     waitKind
	// keys are those at which it may wait for its turn.
	keys     []string
	priority waitqueue.Priority // its position among held requests; see group.hold
	retry    retryState
	// deadline is when the request fails: at callDeadline, or if it makes no progress for the duration limit after
	// limitFrom. See updateDeadline.
	deadline, callDeadline int64
	limit, limitFrom       int64
	// queueUntil is when the request stops waiting for its turn at a hot key; see pb.Request.QueueMillis. It is impatient
	// from then on, and is not held back.
	queueUntil int64
	impatient  bool
	// load is the number of requests at the group's gate when this one was added, or 0; see noteLoad.
	load     int
	isCommit bool

	// due is when the timer next checks the request, at the latest at its deadline. slot is its index in the table, or
	// -1.
	due  int64
	slot int
	// queue is the queue that the request has been in since the time enqueued, or nil.
	queue      *queue
	prev, next *request
	enqueued   int64
	// held is set from group.hold until the request is sent, and heldFor is the total delay of such attempts.
	held    bool
	heldFor int64
	onHeld  HoldObserver // nil once it has been held
	// node is where the request is in flight, or nil; id is its number there, and written the time of the write. It is
	// retried after timeout, which doubles with each attempt during which the group did not respond at all.
	node             *node
	id               uint64
	written, timeout int64
	// frame is the number of the attempt's frame in its stream.
	frame    uint64
	progress progress

	// last is the latest error, and lastAt the node that it came from.
	last     error
	lastAt   string
	response *pb.Response
	err      error
}

func newRequest(call Call, deadline int64, done Receiver) *request {
	q := &request{
		body: call.Request, done: done, paced: call.Paced, size: wire.RequestBytes(call.Request), endsTxn: endsTransaction(call.Request),
		deadline: deadline, retry: retryState{resend: call.Resend}, slot: -1, anywhere: servedAnywhere(call.Request),
		watch: call.Request.GetWatch() != nil, queueUntil: never, onHeld: call.OnHeld,
		callDeadline: deadline, limit: cmp.Or(int64(call.Timeout), never), isCommit: isCommit(call.Request),
	}
	if call.Waits {
		q.wait = longWait
	}
	if q.body.GetPriority() != 0 && len(call.Keys) <= manyKeys {
		q.keys = call.Keys
	}
	q.priority = waitqueue.Priority{Start: txn.Timestamp(q.body.GetPriority()), Claim: claimOf(q.body)}
	return q
}

// claimOf returns the claim of a request that can be in a lane, or 0.
func claimOf(request *pb.Request) uint64 {
	return cmp.Or(request.GetRead().GetClaim(), request.GetReserve().GetClaim())
}

// writeObserver is a Receiver that is told of each write of its request, under the Router's lock. Before the first, it
// may change the body.
type writeObserver interface {
	beforeWrite(request *pb.Request)
}

// takeMessage returns the message for the attempt that is written now. No message is used twice, because a stream may
// still be reading it.
func (r *request) takeMessage(now int64) *pb.Request {
	if observer, ok := r.done.(writeObserver); ok {
		observer.beforeWrite(r.body)
	}
	message := r.body
	if !r.ownsBody {
		message = &pb.Request{
			Body: r.body.GetBody(), Priority: r.body.GetPriority(), HoldUntil: r.body.GetHoldUntil(),
			LeaseMillis: r.body.GetLeaseMillis(), ReserveAll: r.body.GetReserveAll(), RunFlags: r.body.GetRunFlags(),
		}
	}
	r.ownsBody = false
	if r.held {
		r.held, r.heldFor = false, r.heldFor+now-r.enqueued
	}
	message.Id, message.Group = r.id, r.group.id
	message.RemainingMillis = remaining(min(r.deadline, after(now, r.timeout)), now)
	if r.queueUntil != never {
		message.QueueMillis = wire.QueueMillis(time.Duration(r.queueUntil - now))
	}
	message.RefusedCalls = r.group.gate.TakeRefusals()
	return message
}

// endsTransaction reports whether other requests may be waiting for this one.
func endsTransaction(request *pb.Request) bool {
	switch request.GetBody().(type) {
	case *pb.Request_CommitTxn, *pb.Request_AbortTxn, *pb.Request_Fence, *pb.Request_EndTxn:
		return true
	default:
		return false
	}
}

// isCommit reports whether a request carries a part of a transaction.
func isCommit(request *pb.Request) bool {
	switch request.GetBody().(type) {
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		return true
	default:
		return false
	}
}

// failure returns the caller's error for a request that fails with err. It names the group, the last node, and the
// previous error.
func (r *request) failure(err error, address string) error {
	place := groupname.Label(r.group.id)
	switch {
	case r.last == nil || errors.Is(err, r.last):
		err = fmt.Errorf("%s: %w", at(place, cmp.Or(address, r.lastAt)), err)
	case address == "" || address == r.lastAt:
		err = fmt.Errorf("%s: %w: %w", at(place, r.lastAt), err, r.last)
	default:
		err = fmt.Errorf("%s: %w; before, at %s: %w", at(place, address), err, r.lastAt, r.last)
	}
	switch {
	case !r.retry.unknown:
		return err
	case isReadOnly(r.body):
		return fmt.Errorf("%w: %w", noResponseError{}, err)
	default:
		return unknown(err)
	}
}

// isReadOnly reports whether a request has no effect on transactions.
func isReadOnly(request *pb.Request) bool {
	switch request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch, *pb.Request_Timestamps, *pb.Request_CommonTimestamp,
		*pb.Request_Bound, *pb.Request_Terms, *pb.Request_Lock, *pb.Request_Sample:
		return true
	default:
		return false
	}
}

func at(place, address string) string {
	if address == "" {
		return place
	}
	return place + " at " + address
}

// table is a min-heap of requests by due time.
type table []*request

func (t table) Len() int           { return len(t) }
func (t table) Less(i, j int) bool { return t[i].due < t[j].due }
func (t table) Swap(i, j int)      { t[i], t[j], t[i].slot, t[j].slot = t[j], t[i], j, i }

func (t *table) Push(q any) {
	q.(*request).slot = len(*t)
	*t = append(*t, q.(*request))
}

func (t *table) Pop() any {
	last := len(*t) - 1
	q := (*t)[last]
	(*t)[last], *t, q.slot = nil, (*t)[:last], -1
	return q
}

// queue is an intrusive FIFO list. A request is in at most one queue.
type queue struct {
	first, last *request
	length      int
}

func (list *queue) push(q *request) { list.insertAfter(list.last, q) }

// insertAfter inserts q after prev, or first if prev is nil.
func (list *queue) insertAfter(prev, q *request) {
	q.queue, q.prev = list, prev
	list.length++
	if prev == nil {
		q.next, list.first = list.first, q
	} else {
		q.next, prev.next = prev.next, q
	}
	if q.next == nil {
		list.last = q
	} else {
		q.next.prev = q
	}
}

// insertByPriority inserts q into a queue that is sorted by priority, after its equals. It searches from both ends, because
// a new transaction belongs near the end and a repeated read near the start.
func (list *queue) insertByPriority(q *request) {
	front, back := list.first, list.last
	for ; back != nil && back.priority.Compare(q.priority) > 0; front, back = front.next, back.prev {
		if front.priority.Compare(q.priority) > 0 {
			back = front.prev
			break
		}
	}
	list.insertAfter(back, q)
}

func (list *queue) remove(q *request) {
	if q.prev == nil {
		list.first = q.next
	} else {
		q.prev.next = q.next
	}
	if q.next == nil {
		list.last = q.prev
	} else {
		q.next.prev = q.prev
	}
	q.queue, q.prev, q.next = nil, nil, nil
	list.length--
}
