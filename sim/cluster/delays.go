package cluster

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/server/rpc"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/sim/virtual"
	"github.com/viewline/viewline/txn"
)

// Delays are what happens to requests on the way to a shard, and to its answers. Rates are per thousand.
type Delays struct {
	Requests int // arrive later than others that were sent after them
	Answers  int // arrive later: the request took effect, and its sender does not know
	Copies   int // requests to prepare that arrive once more, after the log has decided about them
	Max      time.Duration
}

// delayed is a shard's server behind such a way.
type delayed struct {
	rpc.Handler
	node    *node
	process *virtual.Process
}

// Handle implements nodes.Handler.
func (d *delayed) Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	c := d.node.cluster
	handle := func() {
		d.Handler.Handle(request, deadline, func(response *pb.Response) {
			d.answered(request, response.GetVerdict())
			if c.faulty(c.params.Delays.Answers) {
				d.process.AfterFunc(d.wait(), func() { respond(response) })
			} else {
				respond(response)
			}
		})
	}
	if !c.faulty(c.params.Delays.Requests) {
		handle()
		return
	}
	wait := d.wait()
	if !deadline.IsZero() {
		deadline = deadline.Add(wait) // it counts from the arrival
	}
	d.process.AfterFunc(wait, handle)
}

func (d *delayed) wait() time.Duration {
	return d.node.cluster.random.Span(0, d.node.cluster.params.Delays.Max)
}

// answered looks at a shard's answer about a transaction, and may let a copy of the request follow.
func (d *delayed) answered(request *pb.Request, answer *pb.Verdict) {
	c := d.node.cluster
	transaction := cmp.Or(
		request.GetPrepareTxn().GetTransaction(), request.GetPrepareNow().GetTransaction(),
		request.GetCommitOnePhase().GetTransaction(), request.GetCommitNow().GetTransaction(),
	)
	if transaction == nil || answer == nil {
		return
	}
	sent, err := wire.ParseTransaction(transaction)
	if err != nil {
		return
	}
	verdict, err := wire.ParseVerdict(answer, sent.ID)
	if request.GetCommitNow() != nil && verdict.Status == txn.StatusCommitted {
		c.covered[EventUndated]++
	}
	if request.GetPrepareNow() != nil && verdict.Status == txn.StatusPrepared {
		c.covered[EventUndatedPrepared]++
	}
	if err == nil && verdict.Other.ID == sent.ID && verdict.Other != (txn.Attempt{}) {
		c.problem("%v meets an older attempt of itself: %v", sent.Attempt, verdict.Reason)
	}
	for i, reason := range refusals() {
		if verdict.Reason == reason {
			c.covered[eventRefused+Event(i)]++
		}
	}
	if answer.GetOp() > 0 && c.faulty(c.params.Delays.Copies) {
		again := proto.Clone(request).(*pb.Request)
		c.operator.AfterFunc(d.wait(), func() { d.node.group.deliver(again, func(*pb.Response) {}) })
	}
}

// deliver hands a request to the primary of a group.
func (g *group) deliver(request *pb.Request, answered func(*pb.Response)) {
	if n := g.primary(); n != nil && n.shard != nil {
		n.cluster.operator.Post(n.machine, func() {
			if n.shard != nil {
				n.shard.Handle(proto.Clone(request).(*pb.Request), time.Time{}, answered)
			}
		})
	}
}

// readFuture reads an object as of a timestamp that was not issued yet. An answer could not stay true, and the judge is
// told of it.
func (c *cluster) readFuture() {
	oid, future := c.some(1)[0], c.operator.Now().Add(time.Hour)
	v := view{timestamp: txn.TimestampAt(uint64(future.UnixMilli())), start: c.moment()}
	request := &pb.SnapshotRequest{Timestamp: uint64(v.timestamp), Oids: [][]byte{[]byte(oid)}}
	g := c.groups[c.layout.Slots[c.plan.Slot(oid)]]
	g.deliver(&pb.Request{Body: &pb.Request_Snapshot{Snapshot: request}}, func(response *pb.Response) {
		for _, value := range response.GetSnapshot().GetValues() {
			v.seen, v.end = []sight{seenIn(oid, value)}, c.moment()
			c.views = append(c.views, v)
		}
	})
}
