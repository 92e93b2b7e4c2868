package route

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

func TestKeysOfACommit(t *testing.T) {
	reads, writes := []txn.ReadEntry{{OID: "a"}, {OID: "b"}}, []txn.WriteEntry{{OID: "b"}, {OID: "c"}}
	conditions := []txn.Condition{{OID: "c"}, {OID: "d"}}
	for name, c := range map[string]struct {
		part commit.Part
		want []string
	}{
		"reads and writes": {commit.Part{Reads: reads, Writes: writes}, []string{"a", "b", "c"}},
		"conditions":       {commit.Part{Writes: writes, Conditions: conditions}, []string{"b", "c", "d"}},
		"ranges":           {commit.Part{Reads: reads, Ranges: make([]txn.RangeEntry, 2)}, []string{"a", "b", ""}},
		"many keys":        {commit.Part{Reads: reads, Writes: make([]txn.WriteEntry, manyKeys+1)}, []string{""}},
	} {
		assert.Equal(t, c.want, appendCommitKeys(nil, &c.part), name)
	}
}

// laneStage is a group whose node has two open slots.
type laneStage struct {
	group *group
	node  *node
}

func newLaneStage(omitted omit.Set) laneStage {
	s := laneStage{&group{}, &node{sent: map[uint64]*request{}}}
	omitted.Apply(s.group)
	return s
}

// noObserver is the HoldObserver of a transaction with reservations.
type noObserver struct{}

func (noObserver) RequestHeld() {}

func (s laneStage) commit(priority, claim uint64) *request {
	return s.commitWith(priority, claim, noObserver{})
}

func (s laneStage) commitWith(priority, claim uint64, onHeld HoldObserver) *request {
	body := &pb.Request_CommitOnePhase{CommitOnePhase: &pb.CommitOnePhaseRequest{Claim: claim}}
	part := &commit.Part{Writes: []txn.WriteEntry{{OID: "hot"}}}
	q := newRequest(Call{Request: &pb.Request{Priority: priority, Body: body}, Part: part, OnHeld: onHeld}, never, nil)
	q.group = s.group
	return q
}

func (s laneStage) send(requests ...*request) {
	for _, q := range requests {
		q.group = s.group
		q.id = uint64(len(s.node.sent))
		s.node.addInFlight(q)
	}
}

func (s laneStage) holds(q *request, now int64) bool {
	s.group.others.push(q)
	if s.group.pick(s.node, 2, 2, now) == nil {
		return true
	}
	s.group.others.remove(q)
	return false
}

func TestCommitIsHeldOnlyBehindOlderCommits(t *testing.T) {
	s := newLaneStage("")
	s.send(s.commit(20, 5), s.commit(30, 1))
	assert.False(t, s.holds(s.commit(10, 9), 0))
	assert.False(t, s.holds(s.commit(20, 4), 0))
	assert.True(t, s.holds(s.commit(20, 6), 0))
	impatient := s.commit(40, 1)
	impatient.impatient = true
	assert.True(t, s.holds(impatient, 0))

	isHeldBehindReads := func(omitted omit.Set) bool {
		s := newLaneStage(omitted)
		s.send(readOfHot(10), readOfHot(20))
		return s.holds(s.commit(30, 1), 0)
	}
	assert.False(t, isHeldBehindReads(""))
	if omit.Enabled {
		assert.True(t, isHeldBehindReads(omit.Of("route.RuleCommitsHaveOwnLanes")))
	}
}

func TestCommitsThatArriveYoungestFirstLeaveHalfOfTheSlots(t *testing.T) {
	const slots = 20
	s := newLaneStage("")
	fill := func() (sent []*request) {
		for {
			q := s.node.pick(s.group, slots, 0, 0)
			if q == nil {
				return sent
			}
			s.group.others.remove(q)
			s.send(q)
			sent = append(sent, q)
		}
	}
	for i := range uint64(2 * slots) {
		s.group.others.push(s.commitWith(100-i, 1, nil))
	}
	require.Len(t, fill(), slots/2)

	holder := s.commit(10, 1)
	s.group.others.push(holder)
	assert.Equal(t, []*request{holder}, fill())

	// The oldest of the held commits go next, although the lane is still crowded.
	s.group.release(holder)
	next := fill()
	require.Len(t, next, 2)
	assert.EqualValues(t, 101-2*slots, next[0].priority.Start)
}

// Each response has taken from time 0 to 10.
func TestFlowOfALane(t *testing.T) {
	passed, awaited := &pb.Response{}, &pb.Response{AwaitedDecision: true}
	expired := &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: pb.Code_CODE_DEADLINE}}}
	for name, c := range map[string]struct {
		responses []*pb.Response
		now       int64
		held      bool
		rule      omit.Set // reverses the result
	}{
		"flows":            {[]*pb.Response{passed}, 19, false, omit.Of("route.RuleFlowingLaneIsNotLimited")},
		"has stopped":      {[]*pb.Response{passed}, 20, true, ""},
		"awaits decisions": {[]*pb.Response{passed, awaited}, 10, true, ""},
		"awaits a turn":    {[]*pb.Response{{QueuedMicros: 1}}, 10, true, ""},
		"expires":          {[]*pb.Response{expired}, 10, true, ""},
		"some wait":        {[]*pb.Response{awaited, passed}, 10, true, omit.Of("route.RuleWaitPrevails")},
	} {
		isHeld := func(omitted omit.Set) bool {
			s := newLaneStage(omitted)
			s.send(s.commit(1, 1), s.commit(2, 1))
			require.True(t, s.holds(s.commit(3, 1), 0))
			for _, response := range c.responses {
				s.group.noteFlow(s.commit(1, 1), response, 10)
			}
			return s.holds(s.commit(4, 1), c.now)
		}
		assert.Equal(t, c.held, isHeld(""), name)
		if omit.Enabled && c.rule != "" {
			assert.NotEqual(t, c.held, isHeld(c.rule), name)
		}
	}
}

func TestExpiredFlowsAreRemoved(t *testing.T) {
	g := &group{}
	g.addFlow(lane{key: "a"}, flow{until: 10}, 0)
	g.addFlow(lane{key: "b"}, flow{until: 30}, 5)
	g.addFlow(lane{key: "c"}, flow{until: 40}, 20)
	assert.Equal(t, map[lane]flow{{key: "b"}: {until: 30}, {key: "c"}: {until: 40}}, g.flows)
}
