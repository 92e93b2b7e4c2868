package route

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// never is a time that is never reached.
const never = math.MaxInt64

// messageBytesMax leaves room for the frame around a request.
const messageBytesMax = txn.MessageBytesMax - 4096

// manyObjects is the number of objects from which on reads are counted together, as reads of one object without a
// name.
const manyObjects = 64

// request is in the Router's table from Send until its end. Meanwhile it is in a queue of its group, or at a node,
// or pauses. The Router's lock guards it.
type request struct {
	group *group
	body  *pb.Request
	done  func(*pb.Response, error) // nil: no caller waits for it, but it still takes a place at its node
	paced bool
	size  int
	// ends: it decides or ends a transaction, so others may be waiting for it.
	ends bool
	// watch: it waits for changes, so a group may leave it unanswered for a while although it is as fast as ever.
	watch bool
	// anywhere: any replica may answer it.
	anywhere bool
	// objects are the objects that it reads. Mostly there is one, in first.
	objects  []string
	first    [1]string
	deadline int64
	tries    tries

	// due is when to look at it again: at its deadline, or earlier. slot is its place in the table, or -1.
	due  int64
	slot int
	// queue is the one that it waits in since asked, or nil.
	queue      *queue
	prev, next *request
	asked      int64
	// at is the node that it was written to, or nil; id is its number there, and written the time. If that takes longer
	// than lasts, another copy is sent; that time doubles with each copy during which the group has answered nothing.
	at             *node
	id             uint64
	written, lasts int64

	// last is the latest refusal or failure, and lastAt the node that it came from.
	last     error
	lastAt   string
	response *pb.Response
	err      error
}

func newRequest(call Call, deadline int64, done func(*pb.Response, error)) *request {
	q := &request{
		body: call.Request, done: done, paced: call.Paced, size: wire.RequestBytes(call.Request), ends: endsTransaction(call.Request),
		deadline: deadline, tries: tries{resend: call.Resend}, slot: -1, anywhere: answeredAnywhere(call.Request),
		watch: call.Request.GetWatch() != nil,
	}
	q.objects = appendObjects(q.first[:0], call.Request)
	return q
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

// appendObjects appends the objects that a request reads, if it is a read.
func appendObjects(objects []string, request *pb.Request) []string {
	var oids [][]byte
	switch body := request.GetBody().(type) {
	case *pb.Request_Read:
		oids = body.Read.GetOids()
	case *pb.Request_Snapshot:
		oids = body.Snapshot.GetOids()
	case *pb.Request_Scan:
		return append(objects, "")
	}
	if len(oids) > manyObjects {
		return append(objects, "")
	}
	objects = slices.Grow(objects, len(oids))
	for _, oid := range oids {
		objects = append(objects, string(oid))
	}
	return objects
}

// failure returns the caller's error for a request that ends with err. It includes the group, the last node that
// was asked, and the previous error.
func (q *request) failure(err error, address string) error {
	place := groupName(q.group.id)
	switch {
	case q.last == nil || errors.Is(err, q.last):
		err = fmt.Errorf("%s: %w", at(place, cmp.Or(address, q.lastAt)), err)
	case address == "" || address == q.lastAt:
		err = fmt.Errorf("%s: %w: %w", at(place, q.lastAt), err, q.last)
	default:
		err = fmt.Errorf("%s: %w; before, at %s: %w", at(place, address), err, q.lastAt, q.last)
	}
	switch {
	case !q.tries.unknown:
		return err
	case onlyAsks(q.body):
		return fmt.Errorf("%w: %w", noAnswer{}, err)
	default:
		return unknown(err)
	}
}

// onlyAsks reports whether a request has no effect on transactions.
func onlyAsks(request *pb.Request) bool {
	switch request.GetBody().(type) {
	case *pb.Request_Read, *pb.Request_Snapshot, *pb.Request_Scan, *pb.Request_Watch, *pb.Request_Timestamps, *pb.Request_CommonTimestamp,
		*pb.Request_Bound:
		return true
	default:
		return false
	}
}

// groupName returns the name of a group for error messages.
func groupName(group uint32) string {
	if group == CoordinatorGroup {
		return "coordinator"
	}
	return fmt.Sprintf("shard %d", group)
}

func at(place, address string) string {
	if address == "" {
		return place
	}
	return place + " at " + address
}

// table is a heap of requests with the one that is due first at the top.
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

// queue is a list of requests in order. A request is in one queue at most.
type queue struct{ first, last *request }

func (l *queue) push(q *request) {
	q.queue, q.prev, q.next = l, l.last, nil
	if l.last == nil {
		l.first = q
	} else {
		l.last.next = q
	}
	l.last = q
}

func (l *queue) remove(q *request) {
	if q.prev == nil {
		l.first = q.next
	} else {
		q.prev.next = q.next
	}
	if q.next == nil {
		l.last = q.prev
	} else {
		q.next.prev = q.prev
	}
	q.queue, q.prev, q.next = nil, nil, nil
}
