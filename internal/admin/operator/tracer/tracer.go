// Package tracer follows the traces of a cluster's nodes. It is apart from package operator, which clients link, because package
// trace depends on server code.
package tracer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// traceRetryInterval is the wait before a node is tried again, and traceRefusedInterval that after a denial, which is audited.
	traceRetryInterval   = 500 * time.Millisecond
	traceRefusedInterval = 10 * time.Second
	// traceMergeDelay is how long events wait for those of other nodes, which all send at the same time.
	traceMergeDelay = trace.BatchInterval / 2
	// traceMergeMax is the number of events from which they do not wait.
	traceMergeMax = 8192
)

// Tracer follows the traces of all nodes of a cluster. Its callbacks run on the goroutine of Run, which ends if one fails.
type Tracer struct {
	// Groups returns the current members.
	Groups func() []operator.Group
	Dial   []grpc.DialOption
	// Events gets the events that arrived together, ordered by time.
	Events func([]trace.Event) error
	// Nodes gets the state of every node's stream whenever one changes: nil if it is open, or why not. Nodes that have not responded
	// yet have ErrConnecting. The map is valid only during the call.
	Nodes func(map[string]error) error

	// lastChange is the time of each node's last replica event, so that its history is not delivered twice.
	lastChange map[string]int64
}

// ErrConnecting is the state of a node's stream before the first response.
var ErrConnecting = errors.New("connecting")

// traceUpdate is a response of a node, or the end of its stream.
type traceUpdate struct {
	address string
	first   bool
	events  []trace.Event
	err     error
}

// tracing is the state of one Run.
type tracing struct {
	*Tracer
	filter  trace.Filter
	updates chan traceUpdate
	streams sync.WaitGroup
	cancels map[string]context.CancelFunc
	states  map[string]error
	lost    map[string]bool // nodes whose stream was open and has failed
}

// Run traces until ctx ends, and then returns nil. It reconnects to nodes and follows changes of membership. It may be called again
// afterwards.
func (t *Tracer) Run(ctx context.Context, filter trace.Filter) (err error) {
	if err := filter.Validate(); err != nil {
		return err
	}
	if t.lastChange == nil {
		t.lastChange = map[string]int64{}
	}
	r := &tracing{
		Tracer: t, filter: filter, updates: make(chan traceUpdate),
		cancels: map[string]context.CancelFunc{}, states: map[string]error{}, lost: map[string]bool{},
	}
	defer r.streams.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	members := time.NewTicker(traceRetryInterval)
	defer members.Stop()
	var pending []trace.Event
	var due <-chan time.Time
	flush := func() error {
		events := pending
		pending, due = nil, nil
		if len(events) == 0 {
			return nil
		}
		slices.SortStableFunc(events, func(a, b trace.Event) int { return cmp.Compare(a.Time, b.Time) })
		return t.Events(events)
	}
	for err = r.followMembers(ctx); err == nil; {
		select {
		case <-ctx.Done():
			return flush()
		case <-members.C:
			err = r.followMembers(ctx)
		case <-due:
			err = flush()
		case update := <-r.updates:
			pending = append(append(pending, r.faults(update)...), r.newEvents(update)...)
			if due == nil {
				due = time.After(traceMergeDelay)
			}
			if err = r.setState(update); err == nil && len(pending) >= traceMergeMax {
				err = flush()
			}
		}
	}
	return errors.Join(err, flush())
}

// followMembers starts and stops streams, so that each node with a selected group has one.
func (t *tracing) followMembers(ctx context.Context) error {
	wanted, changed := operator.AddressesOf(slices.DeleteFunc(slices.Clone(t.Groups()), func(g operator.Group) bool {
		return len(t.filter.Groups) > 0 && !slices.Contains(t.filter.Groups, g.ID)
	})), false
	for address, cancel := range t.cancels {
		if _, is := wanted[address]; !is {
			cancel()
			delete(t.cancels, address)
			delete(t.states, address)
			delete(t.lost, address)
			changed = true
		}
	}
	for address, cluster := range wanted {
		if t.cancels[address] == nil {
			ctx, cancel := context.WithCancel(ctx)
			t.cancels[address], t.states[address], changed = cancel, ErrConnecting, true
			t.streams.Go(func() { t.follow(ctx, address, cluster) })
		}
	}
	if !changed {
		return nil
	}
	return t.Nodes(t.states)
}

func (t *tracing) setState(update traceUpdate) error {
	before, followed := t.states[update.address]
	if !followed || fmt.Sprint(before) == fmt.Sprint(update.err) {
		return nil
	}
	t.states[update.address] = update.err
	return t.Nodes(t.states)
}

// faults returns an event if an update loses or regains a node. Without it, a replay would show a dead node in its last state.
func (t *tracing) faults(update traceUpdate) []trace.Event {
	before, followed := t.states[update.address]
	switch {
	case !followed, t.filter.Txn != "", len(t.filter.Kinds) > 0 && !slices.Contains(t.filter.Kinds, trace.KindFault):
		return nil
	case update.err == nil && t.lost[update.address]:
	case update.err != nil && before == nil && !errors.Is(update.err, operator.ErrDenied):
	default:
		return nil
	}
	t.lost[update.address] = update.err != nil
	return []trace.Event{ConnectionEvent(update.address, update.err == nil, time.Now().UnixMicro())}
}

// ConnectionEvent returns the event of a node that has stopped or begun to respond, at a time in microseconds.
func ConnectionEvent(address string, responds bool, micros int64) trace.Event {
	fault := &trace.Fault{Type: "disconnect", Text: fmt.Sprintf("Node %s has stopped responding.", address)}
	if responds {
		fault = &trace.Fault{Type: "reconnect", Text: fmt.Sprintf("Node %s responds again.", address)}
	}
	return trace.Event{Kind: trace.KindFault, Time: micros, Node: address, Fault: fault}
}

// newEvents returns the events of an update without the history that was delivered before.
func (t *tracing) newEvents(update traceUpdate) []trace.Event {
	last := t.lastChange[update.address]
	return slices.DeleteFunc(update.events, func(e trace.Event) bool {
		if e.State == nil {
			return false
		}
		t.lastChange[update.address] = max(t.lastChange[update.address], e.Time)
		return update.first && e.Time <= last && e.State.Changed != trace.ChangedNothing
	})
}

// follow keeps a stream to one node open until ctx ends.
func (t *tracing) follow(ctx context.Context, address, cluster string) {
	request := &pb.TraceRequest{Groups: t.filter.Groups, Txn: t.filter.Txn, Heartbeats: t.filter.Heartbeats}
	request.Cluster, _ = hex.DecodeString(cluster) // not checked if it is empty
	for _, kind := range t.filter.Kinds {
		request.Kinds = append(request.Kinds, string(kind))
	}
	for ctx.Err() == nil {
		err := operator.StreamAdmin(address, t.Dial, func(admin pb.AdminServiceClient) error { return t.stream(ctx, admin, address, request) })
		wait := traceRetryInterval
		var failure interface{ GRPCStatus() *status.Status }
		switch {
		case errors.Is(err, operator.ErrDenied):
			wait = traceRefusedInterval
		case errors.As(err, &failure):
			err = errors.New(failure.GRPCStatus().Message())
		}
		t.send(ctx, traceUpdate{address: address, err: err})
		env.Pause(ctx, wait)
	}
}

func (t *tracing) send(ctx context.Context, update traceUpdate) {
	if ctx.Err() != nil {
		return
	}
	select {
	case t.updates <- update:
	case <-ctx.Done():
	}
}

// stream reads one stream until it fails.
func (t *tracing) stream(ctx context.Context, admin pb.AdminServiceClient, address string, request *pb.TraceRequest) error {
	// A node that was told the deadline could end the stream just before ctx does, which would look like a failure.
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	stream, err := admin.Trace(detached, request)
	if err != nil {
		return err
	}
	for first := true; ; first = false {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		update := traceUpdate{address: address, first: first}
		for decoder := json.NewDecoder(bytes.NewReader(response.GetEvents())); ; {
			var e trace.Event
			if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				return fmt.Errorf("malformed event: %w", err)
			}
			e.Node = address
			if e.Validate() == nil { // a newer release may have more kinds
				update.events = append(update.events, e)
			}
		}
		t.send(ctx, update)
	}
}
