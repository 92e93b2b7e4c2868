package coordinator

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

func TestMain(m *testing.M) { testutil.Main(m) }

var theCluster = [16]byte{1, 2, 3}

// layoutMessage has the coordinator at c1, c2, c3 and two shards.
func layoutMessage() *pb.ShardMap {
	group := func(id uint32, addresses ...string) *pb.Group {
		g := &pb.Group{Id: id}
		for i, address := range addresses {
			g.Members = append(g.Members, &pb.Member{Replica: uint32(i + 1), Address: address})
		}
		return g
	}
	slots := placement.Even([]uint32{1, 2})
	return &pb.ShardMap{
		Version: 1, Technique: pb.Technique_TECHNIQUE_HASH, Coordinator: group(0, "c1", "c2", "c3"),
		Shards: []*pb.Group{group(1, "a1", "a2", "a3"), group(2, "b1", "b2", "b3")}, Slots: slots[:],
	}
}

// newOptions returns the options of a new cluster's coordinator, in which moves are not yet enabled.
func newOptions() Options {
	return Options{Cluster: theCluster, Layout: layoutMessage(), Format: state.FormatRoster}
}

// group is a fake replicated group: every member applies the log immediately, and the test chooses the primary.
// Requests are served in order, from one goroutine.
type group struct {
	work    chan func()
	members []*member

	mu      sync.Mutex
	primary *member
	view    replication.ViewNumber
	op      replication.OpNumber
	present replication.Membership // without members: the group does not report them
}

// member is one replica of it, with its server.
type member struct {
	group  *group
	id     replication.ReplicaID
	server *Server
	events chan replication.Event

	mu            sync.Mutex // guards the fields below; locked after the group's mutex
	claimsPrimary bool       // that it is the primary; only its events and status report it
	view          replication.ViewNumber
	hold          bool // read barriers are delayed
	holdOps       bool // operations are delayed
	held          []func()
	failures      []error // of the next operations and read barriers
	rounds        int
	submits       int
	looks         int // calls of Status
}

func newGroup(t *testing.T, size int, change func(*Options)) *group {
	g := &group{work: make(chan func(), 1<<16)}
	var working sync.WaitGroup
	working.Go(func() {
		for work := range g.work {
			work()
		}
	})
	for i := range size {
		options := newOptions()
		if change != nil {
			change(&options)
		}
		s, err := New(options)
		require.NoError(t, err)
		m := &member{group: g, id: replication.ReplicaID(i + 1), server: s, events: make(chan replication.Event, 1)}
		g.members = append(g.members, m)
		s.Attach(m)
	}
	t.Cleanup(func() {
		for _, m := range g.members {
			require.NoError(t, m.server.Close())
		}
		close(g.work)
		working.Wait()
	})
	return g
}

// elect makes a member the primary of the next view. If deaf is set, former primaries are not notified.
func (g *group) elect(m *member, deaf bool) {
	g.mu.Lock()
	before := g.primary
	g.primary = m
	g.view++
	view := g.view
	g.mu.Unlock()
	for _, each := range g.members {
		if each == m || each != before || !deaf {
			each.tell(each == m, view)
		}
	}
	synctest.Wait()
}

func (m *member) tell(leads bool, view replication.ViewNumber) {
	m.mu.Lock()
	m.claimsPrimary, m.view = leads, view
	m.mu.Unlock()
	select {
	case <-m.events:
	default:
	}
	m.events <- replication.Event{Leading: leads, View: view}
}

// fails makes the next operations or read barriers fail.
func (m *member) fails(errs ...error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failures = append(m.failures, errs...)
}

// refused returns the reason why the group refuses a request of this member in that view.
func (m *member) refused(view replication.ViewNumber) error {
	m.mu.Lock()
	var failure error
	if len(m.failures) > 0 {
		failure, m.failures = m.failures[0], m.failures[1:]
	}
	m.mu.Unlock()
	if failure != nil {
		return failure
	}
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	if m.group.primary != m || m.group.view != view {
		return &replication.NotPrimaryError{View: m.group.view, Primary: m.group.primary.id}
	}
	return nil
}

func (m *member) Submit(view replication.ViewNumber, operation []byte, done func(replication.Result)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.submits++
	work := func() {
		if err := m.refused(view); err != nil {
			done(replication.Result{Err: err})
			return
		}
		m.group.op++
		var value []byte
		for _, each := range m.group.members {
			if results := each.server.StateMachine().Apply(m.group.op, [][]byte{operation}); each == m {
				value = results[0]
			}
		}
		done(replication.Result{Op: m.group.op, Value: value})
	}
	if m.holdOps {
		m.held = append(m.held, work)
		return
	}
	m.group.work <- work
}

// holdsOps delays operations from now on, or releases the delayed ones.
func (m *member) holdsOps(hold bool) {
	m.mu.Lock()
	m.holdOps = hold
	m.mu.Unlock()
	if !hold {
		m.holds(false)
	}
}

func (m *member) Membership() replication.Membership {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	return m.group.present
}

func (m *member) Reconfigure(context.Context, replication.Change) (replication.Report, error) {
	return replication.Report{}, errors.ErrUnsupported
}

// reconfigured informs all members about the members of an epoch.
func (g *group) reconfigured(epoch uint64, members ...replication.Member) {
	g.mu.Lock()
	g.present = replication.Membership{Epoch: epoch, Members: members}
	g.mu.Unlock()
}

func (m *member) ReadBarrier(view replication.ViewNumber, done func(error)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.rounds++
	work := func() { done(m.refused(view)) }
	if m.hold {
		m.held = append(m.held, work)
		return
	}
	m.group.work <- work
}

// holds delays read barriers from now on, or releases the delayed ones.
func (m *member) holds(hold bool) {
	m.mu.Lock()
	held := m.held
	m.hold, m.held = hold, nil
	m.mu.Unlock()
	for _, work := range held {
		m.group.work <- work
	}
	synctest.Wait()
}

func (m *member) Events() <-chan replication.Event { return m.events }

func (m *member) Status() replication.Status {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looks++
	status := replication.Status{Replica: m.id, View: m.view, Leading: m.claimsPrimary}
	if m.group.primary != nil {
		status.Primary = m.group.primary.id
	}
	if m.claimsPrimary {
		status.Primary = m.id
	}
	return status
}

func (m *member) Checkpoint(context.Context) error { return errors.ErrUnsupported }

func (m *member) Close() error { return nil }

// state returns a copy of the member's replicated state, which changes whenever the high-water mark is raised.
func (m *member) state() (current *state.State) {
	m.server.run.Step(func() { current = new(*m.server.state) })
	return current
}

func (m *member) lowMarks() (count uint64) {
	m.server.run.Step(func() { count = m.server.counts.lowMarks })
	return count
}

// asked returns the number of read barriers and operations that this member has requested.
func (m *member) asked() (rounds, submits int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rounds, m.submits
}

// ask sends a request to a member's server; the channel returns the response.
func (m *member) ask(body *pb.Request, deadline time.Time) <-chan *pb.Response {
	answers := make(chan *pb.Response, 2)
	m.server.Handle(body, deadline, func(response *pb.Response) { answers <- response })
	return answers
}

func timestamps(count uint32) *pb.Request {
	return &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: count}}}
}

func bound() *pb.Request { return &pb.Request{Body: &pb.Request_Bound{Bound: &pb.BoundRequest{}}} }

func whoServes(oids ...string) *pb.Request {
	body := &pb.WhoServesRequest{}
	for _, oid := range oids {
		body.Oids = append(body.Oids, []byte(oid))
	}
	return &pb.Request{Body: &pb.Request_WhoServes{WhoServes: body}}
}

func report(group uint32, view uint64, replica uint32, address string) *pb.Request {
	return &pb.Request{Body: &pb.Request_ReportPrimary{ReportPrimary: &pb.ReportPrimaryRequest{
		Primary: &pb.Primary{Group: group, View: view, Replica: replica, Address: address},
	}}}
}

// reportOf returns the report of a primary with the members of its epoch.
func reportOf(primary *pb.Primary, members ...*pb.Member) *pb.Request {
	return &pb.Request{Body: &pb.Request_ReportPrimary{ReportPrimary: &pb.ReportPrimaryRequest{
		Primary: primary, Group: &pb.Group{Id: primary.GetGroup(), Epoch: primary.GetEpoch(), Members: members},
	}}}
}

func memberAt(replica uint32, address string) *pb.Member {
	return &pb.Member{Replica: replica, Address: address}
}
