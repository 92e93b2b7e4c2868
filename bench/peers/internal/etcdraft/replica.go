// Package etcdraft is the control in the comparison of VR with Raft. It drives go.etcd.io/raft as replication/vr drives
// its core, on the same transport and log store, so that little but the protocol differs.
//
// It is only fit for benchmarks: a replica cannot restart or send a checkpoint, and an I/O error ends its process.
package etcdraft

import (
	"errors"
	"log"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

// tickInterval is the same as in VR. The library draws election timeouts in whole ticks.
const tickInterval = 10 * time.Millisecond

type proposal struct {
	term      uint64
	operation []byte
	done      func(replication.Result)
}

// input is what arrives while the event loop is busy.
type input struct {
	messages  []*pb.Message // from peers
	written   []*pb.Message // the responses of finished writes
	proposals []proposal
	compact   uint64 // the first entry to keep; 0: no change
	ticked    bool
	closed    bool
}

// replica drives a raft.RawNode. One event loop takes all queued input per step. A leader sends first and writes on
// another goroutine, where everything that arrives during one fsync forms the next write. A follower writes in the
// loop. The executor runs the state machine.
type replica struct {
	backends.Replica
	log      *raftLog
	executor *executor
	events   chan replication.Event
	wake     chan struct{}
	running  sync.WaitGroup
	writer   sync.WaitGroup

	// Used by the event loop only.
	node    *raft.RawNode
	leader  bool
	event   replication.Event
	pending []proposal  // proposed in this term and not committed, in log order
	sent    *pb.Message // the last message
	payload []byte      // its encoding

	mu      sync.Mutex // guards what follows
	input   input
	appends []*pb.Message // for the writer
	writing bool
	status  replication.Status
}

// Open creates a replica.
func Open(o backends.Replica) (backends.Subject, error) {
	l, err := createLog(o)
	if err != nil {
		return nil, err
	}
	r := &replica{Replica: o, log: l, events: make(chan replication.Event, 64), wake: make(chan struct{}, 1)}
	r.executor = newExecutor(o, l, func(index uint64) { r.post(func(in *input) { in.compact = index }) })
	r.node, err = raft.NewRawNode(&raft.Config{
		ID: uint64(o.Self), Storage: l, AsyncStorageWrites: true, DisableProposalForwarding: true,
		PreVote: true, CheckQuorum: true, // like VR's probe, and its primary that steps down
		HeartbeatTick: int(o.Terms.Heartbeat / tickInterval),
		ElectionTick:  int(o.Terms.ViewChangeTimeout / tickInterval),
		MaxSizePerMsg: uint64(o.Terms.BatchBytesMax), MaxInflightMsgs: o.Terms.InFlightMax,
		Logger: &raft.DefaultLogger{Logger: log.New(os.Stderr, "", log.Lmicroseconds)},
	})
	if err != nil {
		return nil, errors.Join(err, l.disk.Close())
	}
	self := uint64(o.Self)
	o.Transport.Receive(func(from uint32, payload []byte) {
		if m := new(pb.Message); proto.Unmarshal(payload, m) == nil && m.GetFrom() == uint64(from) {
			m.To = &self
			r.post(func(in *input) { in.messages = append(in.messages, m) })
		}
	})
	r.running.Go(r.loop)
	r.running.Go(r.executor.run)
	r.running.Go(r.tick)
	return r, nil
}

// must ends the process after an error of the storage or the library; the benchmark then reports its log.
func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// post changes the input and wakes the event loop. It returns false after Close.
func (r *replica) post(change func(*input)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.input.closed {
		return false
	}
	change(&r.input)
	env.Notify(r.wake)
	return true
}

func (r *replica) tick() {
	time.Sleep(rand.N(tickInterval)) // replicas that tick in step would split more votes than on separate machines
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	for r.post(func(in *input) { in.ticked = true }) {
		<-ticker.C
	}
}

func (r *replica) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	if !r.post(func(in *input) { in.proposals = append(in.proposals, proposal{uint64(view), operation, done}) }) {
		done(replication.Result{Err: replication.ErrClosed})
	}
}

func (r *replica) loop() {
	var in input
	for !in.closed {
		<-r.wake
		runtime.Gosched() // as in VR: lets callers that just got a result submit again, into the same batch
		r.mu.Lock()
		in, r.input = r.input, input{
			messages: in.messages[:0], written: in.written[:0], proposals: in.proposals[:0], closed: r.input.closed,
		}
		select {
		case <-r.wake:
		default:
		}
		r.mu.Unlock()
		r.step(&in)
	}
	r.writer.Wait()
	r.setLeading(replication.Event{View: r.event.View})
	close(r.executor.batches)
	close(r.events)
}

func (r *replica) step(in *input) {
	r.deliver(in.written)
	// The library announces every commit with an empty MsgApp. That is dropped: as in VR, followers learn the commit
	// index from the next entries or heartbeat. But after a heartbeat response or a rejection, it is a probe.
	probing := false
	for _, m := range in.messages {
		probing = probing || m.GetType() == pb.MsgHeartbeatResp || m.GetReject()
		_ = r.node.Step(m) // the errors are for messages that must be ignored
	}
	if in.ticked {
		r.node.Tick()
	}
	r.observe()
	if in.compact > 0 {
		r.compact(in.compact)
	}
	r.propose(in.proposals)
	for r.node.HasReady() {
		for _, m := range r.node.Ready().Messages { // those for peers come first
			switch {
			case m.GetType() == pb.MsgStorageAppend:
				r.persist(m)
			case m.GetType() == pb.MsgStorageApply:
				r.dispatch(m.Entries)
				r.deliver(m.Responses)
			case probing || m.GetType() != pb.MsgApp || len(m.Entries) > 0:
				r.send(m)
			}
		}
		r.observe()
	}
}

// propose appends all operations of a step at once, so that each follower gets one message.
func (r *replica) propose(proposals []proposal) {
	entries := make([]*pb.Entry, 0, len(proposals))
	for _, p := range proposals {
		if !r.event.Leading || p.term != uint64(r.event.View) {
			p.done(replication.Result{Err: &replication.NotPrimaryError{View: r.event.View}})
			continue
		}
		entries, r.pending = append(entries, &pb.Entry{Data: p.operation}), append(r.pending, p)
	}
	if len(entries) > 0 {
		must(r.node.Step(&pb.Message{Type: pb.MsgProp.Enum(), From: new(uint64(r.Self)), Entries: entries}))
	}
}

// compact drops the entries before an index, except those that a leader has yet to send.
func (r *replica) compact(index uint64) {
	if r.leader {
		r.node.WithProgress(func(_ uint64, _ raft.ProgressType, p tracker.Progress) { index = min(index, p.Match) })
	}
	r.log.dropBelow(index)
}

// send leaves the receiver out of the payload, so that entries for all followers are encoded once, as in VR.
func (r *replica) send(m *pb.Message) {
	to := uint32(m.GetTo())
	if !sameAppend(r.sent, m) {
		m.To = nil
		payload, err := proto.Marshal(m)
		must(err)
		r.sent, r.payload = m, payload
	}
	if kind := m.GetType(); kind == pb.MsgApp || kind == pb.MsgAppResp {
		r.Transport.Send(to, r.payload)
	} else {
		r.Transport.SendAhead(to, r.payload)
	}
}

// sameAppend reports whether two messages are the same MsgApp. A leader never changes its entries within a term.
func sameAppend(a, b *pb.Message) bool {
	return a.GetType() == pb.MsgApp && b.GetType() == pb.MsgApp && a.GetTerm() == b.GetTerm() &&
		a.GetIndex() == b.GetIndex() && a.GetCommit() == b.GetCommit() && len(a.Entries) == len(b.Entries)
}

// deliver passes on the responses of a finished MsgStorageAppend or MsgStorageApply. All acknowledgements and votes,
// including the leader's own, take this way. Like a VR backup, a follower acknowledges a whole write with one message.
func (r *replica) deliver(responses []*pb.Message) {
	for i, m := range responses {
		switch {
		case m.GetTo() == uint64(r.Self):
			must(r.node.Step(m))
		case i+1 == len(responses) || !supersedes(responses[i+1], m):
			r.send(m)
		}
	}
}

// supersedes reports whether the acknowledgement next implies m.
func supersedes(next, m *pb.Message) bool {
	return m.GetType() == pb.MsgAppResp && next.GetType() == pb.MsgAppResp && !m.GetReject() && !next.GetReject() &&
		m.GetTo() == next.GetTo() && m.GetTerm() == next.GetTerm() && m.GetIndex() <= next.GetIndex()
}

func (r *replica) persist(m *pb.Message) {
	if !r.leader {
		r.writer.Wait()
		r.mu.Lock()
		// A former leader may have writes and responses left, which must stay in order.
		appends, earlier := append(r.appends, m), r.input.written
		r.appends, r.input.written = nil, nil
		r.mu.Unlock()
		must(r.log.write(appends))
		r.deliver(earlier)
		r.deliver(m.Responses)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.writing && len(m.Entries) == 0 && len(m.Responses) == 0 {
		// Only the commit index has changed: a leader's term and vote are already durable. It joins the next write.
		r.appends = append(r.appends, m)
		return
	}
	r.appends = append(r.appends, m)
	if !r.writing {
		r.writing = true
		r.writer.Go(r.write)
	}
}

// write is the leader's writer. It runs until nothing is left.
func (r *replica) write() {
	for more := true; more; {
		runtime.Gosched() // as in VR: lets the event loop add entries, and act on the previous write
		r.mu.Lock()
		appends := r.appends
		r.appends = nil
		r.mu.Unlock()
		r.Transport.Flush() // as in VR: the entries leave before this thread blocks on the disk
		must(r.log.write(appends))
		r.post(func(in *input) {
			for _, m := range appends {
				in.written = append(in.written, m.Responses...)
			}
		})
		r.mu.Lock()
		more = len(r.appends) > 0
		r.writing = more
		r.mu.Unlock()
	}
}

// dispatch queues committed entries for the state machine. A leader accepts operations only after its term's empty
// entry has been committed, so every later entry of that term belongs to the oldest pending caller.
func (r *replica) dispatch(entries []*pb.Entry) {
	count := 0
	if r.event.Leading {
		count = len(entries)
	}
	r.executor.batches <- applyBatch{entries, r.pending[:count:count]}
	r.pending = r.pending[count:]
	if r.leader && entries[len(entries)-1].GetTerm() == uint64(r.event.View) {
		r.setLeading(replication.Event{Leading: true, View: r.event.View})
	}
}

// observe follows changes of the role, and publishes the status.
func (r *replica) observe() {
	s := r.node.BasicStatus()
	view := replication.ViewNumber(s.GetTerm())
	r.leader = s.RaftState == raft.StateLeader
	r.setLeading(replication.Event{Leading: r.event.Leading && r.leader && view == r.event.View, View: view})
	status := replication.Status{
		Protocol: "normal", View: view, Leading: r.event.Leading, Commit: replication.OpNumber(s.GetCommit()),
	}
	if s.Lead == raft.None {
		status.Protocol = "view-change"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
}

func (r *replica) setLeading(event replication.Event) {
	if event == r.event {
		return
	}
	for _, p := range r.pending {
		p.done(replication.Result{Err: replication.ErrOutcomeUnknown})
	}
	r.pending, r.event = nil, event
	r.events <- event
}

func (r *replica) Events() <-chan replication.Event { return r.events }

func (r *replica) Status() replication.Status {
	r.mu.Lock()
	status := r.status
	r.mu.Unlock()
	status.Applied, status.Log = replication.OpNumber(r.executor.applied.Load()), r.log.disk.Log()
	status.Counters = map[string]uint64{"fsyncs": r.log.disk.Syncs()}
	return status
}

func (r *replica) Close() error {
	r.Transport.Receive(nil)
	r.post(func(in *input) { in.closed = true })
	r.running.Wait()
	return r.log.disk.Close()
}
