package cluster

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// Delays configures the delays of requests to a shard and of its responses. Rates are per thousand.
type Delays struct {
	Requests int // delayed, so that later requests overtake them
	Answers  int // delayed responses: the request took effect, but its sender does not know yet
	Copies   int // prepare requests that arrive again after the log has decided them
	Max      time.Duration
}

// delayingHandler wraps a shard's handler and injects Delays.
type delayingHandler struct {
	*shardserver.Server
	node    *node
	process *virtual.Process
}

// HandleFrom implements rpc.StreamHandler.
func (d *delayingHandler) HandleFrom(caller service.Caller, request *pb.Request, deadline time.Time, respond func(*pb.Response)) {
	c := d.node.cluster
	handle := func() {
		d.Server.HandleFrom(caller, request, deadline, func(response *pb.Response) {
			d.onVerdict(request, response.GetVerdict())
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
		deadline = deadline.Add(wait) // the timeout starts on arrival
	}
	d.process.AfterFunc(wait, handle)
}

func (d *delayingHandler) wait() time.Duration {
	return d.node.cluster.random.Span(0, d.node.cluster.params.Delays.Max)
}

// onVerdict checks and counts a shard's verdict, and may schedule a duplicate of the request.
func (d *delayingHandler) onVerdict(request *pb.Request, answer *pb.Verdict) {
	c := d.node.cluster
	transaction := wire.TransactionOf(request)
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
		c.problem("%v conflicts with an older attempt of itself: %v", sent.Attempt, verdict.Reason)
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

// readFuture reads a key at a timestamp that has not been issued yet. No result could remain true, so any result goes
// to the checker.
func (c *cluster) readFuture() {
	oid, future := c.randomKeys(1)[0], c.operator.Now().Add(time.Hour)
	v := view{timestamp: txn.TimestampAt(uint64(future.UnixMilli())), start: c.now()}
	request := &pb.SnapshotRequest{Timestamp: uint64(v.timestamp), Oids: [][]byte{[]byte(oid)}}
	g := c.groups[c.layout.Slots[c.plan.Slot(oid)]]
	g.deliver(&pb.Request{Body: &pb.Request_Snapshot{Snapshot: request}}, func(response *pb.Response) {
		for _, value := range response.GetSnapshot().GetValues() {
			v.seen, v.end = []observation{observeProto(oid, value)}, c.now()
			c.views = append(c.views, v)
		}
	})
}
