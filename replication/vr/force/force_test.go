package force

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr/core"
)

// hashOf is the hash of an operation that was proposed in a view: the same everywhere.
func hashOf(op core.OpNumber, view core.ViewNumber) core.Hash {
	return core.Hash(op)<<8 | core.Hash(view)
}

// disk is the DiskState of a replica with a last-normal view, and a log up to op whose entries are of the view last.
func disk(replica core.ReplicaID, normal core.ViewNumber, op core.OpNumber, last core.ViewNumber) DiskState {
	r := DiskState{Replica: replica, HardState: core.HardState{View: normal, LastNormalView: normal, Commit: op}, Known: op}
	return withLog(r, 0, op, last)
}

// withLog gives a DiskState a checkpoint at base and entries up to op.
func withLog(r DiskState, base, op core.OpNumber, view core.ViewNumber) DiskState {
	var entries []core.Entry
	for n := base + 1; n <= op; n++ {
		entries = append(entries, core.Entry{Op: n, View: view, Hash: hashOf(n, view)})
	}
	checkpoint := core.CheckpointMeta{Op: base}
	if base > 0 {
		checkpoint.View, checkpoint.Hash = view, hashOf(base, view)
	}
	r.SetLog(checkpoint, entries)
	return r
}

func intact(r DiskState) DiskState {
	r.Whole = true
	return r
}

// epoch is a membership: replica 10 is a witness, and 20, 21, 22 are 2 in incarnation 0, 1, 2.
func epoch(number core.EpochNumber, op core.OpNumber, ids ...core.ReplicaID) core.Membership {
	m := core.Membership{Epoch: number, Op: op, View: core.ViewNumber(number), LargestID: 10}
	for _, id := range ids {
		member := core.Member{ID: id, Witness: id == 10}
		if id >= 20 {
			member = core.Member{ID: 2, Incarnation: uint64(id - 20)}
		}
		m.Members = append(m.Members, member)
	}
	return m
}

// in sets the epoch of a disk's hard state.
func in(m core.Membership, r DiskState) DiskState {
	r.HardState.Membership = m.Encode()
	return r
}

func ordered(plan *Plan, found []DiskState) (order []core.ReplicaID) {
	for _, at := range plan.Order {
		order = append(order, found[at].Replica)
	}
	return order
}

func TestPlan(t *testing.T) {
	for _, test := range []struct {
		name   string
		found  []DiskState
		rule   []omit.Rule
		order  []core.ReplicaID
		chosen int
		op     core.OpNumber
	}{
		{"the longest of one view", []DiskState{disk(1, 3, 5, 3), disk(2, 3, 9, 3), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{2, 3, 1}, 2, 9},
		{"the latest before the longest", []DiskState{disk(1, 3, 9, 3), disk(2, 4, 5, 4), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{2, 1, 3}, 2, 5},
		{"a log that was cut short does not win by its view", []DiskState{disk(1, 9, 4, 2), disk(2, 3, 9, 3), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{2, 3, 1}, 2, 9},
		{"without that rule it does", []DiskState{disk(1, 9, 4, 2), disk(2, 3, 9, 3), disk(3, 3, 7, 3)}, []omit.Rule{"force.RuleLogView"}, []core.ReplicaID{1, 2, 3}, 2, 4},
		{"an intact replica comes first, ranked by its last-normal view", []DiskState{disk(1, 3, 9, 3), intact(disk(2, 4, 6, 2)), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{2, 1, 3}, 2, 6},
		{"an intact replica with an old log", []DiskState{disk(1, 3, 9, 3), intact(disk(2, 2, 6, 2)), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{2, 1, 3}, 2, 9},
		{"an unreadable disk is last", []DiskState{UnreadableDisk(1, 0), disk(2, 2, 6, 2), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{3, 2, 1}, 2, 7},
		{"a quorum is intact", []DiskState{intact(disk(1, 3, 9, 3)), intact(disk(2, 3, 9, 3)), disk(3, 3, 7, 3)}, nil, []core.ReplicaID{1, 2, 3}, 0, 9},
		{"without the rule all replicas start", []DiskState{disk(1, 3, 5, 3), disk(2, 3, 9, 3), disk(3, 3, 7, 3)}, []omit.Rule{"force.RuleExactlyAQuorum"}, []core.ReplicaID{2, 3, 1}, 3, 9},
	} {
		if test.rule != nil && !omit.Enabled {
			continue
		}
		plan := NewPlan(epoch(0, 0, 1, 2, 3), omit.InEach(omit.Of(test.rule...), test.found))
		largest := core.ViewNumber(0)
		for _, at := range plan.Order {
			largest = max(largest, test.found[at].HardState.View)
		}
		require.Equal(t, test.order, ordered(&plan, test.found), test.name)
		require.Equal(t, test.chosen, plan.Chosen, test.name)
		require.Equal(t, test.chosen > 0, plan.Needed, test.name)
		require.Equal(t, test.op, plan.Op, test.name)
		require.Equal(t, largest+1_000_000_001, plan.View, test.name)
	}
}

// epochCase is a test case for a group whose members have changed.
type epochCase struct {
	name      string
	found     []DiskState
	rule      []omit.Rule
	order     []int
	chosen    int
	op        core.OpNumber
	standings []Relation
}

func (test *epochCase) run(t *testing.T) {
	t.Helper()
	if test.rule != nil {
		testutil.SkipUnlessMutants(t)
	}
	plan := NewPlan(epoch(0, 0, 1, 2, 3), omit.InEach(omit.Of(test.rule...), test.found))
	require.Equal(t, test.standings, plan.Standings)
	require.Equal(t, test.order, plan.Order)
	require.Equal(t, test.chosen, plan.Chosen)
	require.Equal(t, test.op, plan.Op)
	require.Equal(t, test.chosen > 0, plan.Needed)
	for i, standing := range plan.Standings {
		mark, marked := plan.Mark(i)
		require.False(t, standing > Behind && marked && test.rule == nil, "%v: %+v", standing, mark)
	}
}

// The members are those of the newest epoch on any disk, whatever the group began with.
func TestPlanOfALaterEpoch(t *testing.T) {
	first, second, third := epoch(0, 0, 1, 2, 3), epoch(1, 4, 1, 2, 3, 4, 5), epoch(2, 8, 3, 4, 5)
	incarnations := epoch(2, 8, 1, 21, 3) // replica 2 in incarnation 1
	second2 := disk(2, 5, 9, 3)
	second2.Incarnation = 1
	for _, test := range []epochCase{
		{
			"three of five current members",
			[]DiskState{in(second, disk(1, 3, 9, 3)), in(second, disk(4, 3, 7, 3)), in(second, disk(5, 3, 8, 3))},
			nil,
			[]int{0, 2, 1},
			3, 9,
			[]Relation{Member, Member, Member},
		},
		{
			"without the rule the first membership counts",
			[]DiskState{in(second, disk(1, 3, 9, 3)), in(second, disk(4, 3, 7, 3)), in(second, disk(5, 3, 8, 3))},
			[]omit.Rule{"force.RuleNewestEpoch"},
			[]int{0, 2, 1},
			1, 9,
			[]Relation{Member, NonMember, NonMember},
		},
		{
			"a removed member is not chosen, even with the best log",
			[]DiskState{intact(in(first, disk(1, 9, 20, 3))), in(third, disk(4, 3, 9, 3)), in(third, disk(5, 3, 8, 3))},
			nil,
			[]int{1, 2, 0},
			2, 9,
			[]Relation{NonMember, Member, Member},
		},
		{
			"without that rule it is",
			[]DiskState{intact(in(first, disk(1, 9, 20, 3))), in(third, disk(4, 3, 9, 3)), in(third, disk(5, 3, 8, 3))},
			[]omit.Rule{"force.RuleMembersOnly"},
			[]int{0, 1, 2},
			2, 20,
			[]Relation{NonMember, Member, Member},
		},
		{
			"a superseded incarnation is not chosen",
			[]DiskState{in(first, disk(2, 4, 20, 3)), in(incarnations, disk(1, 3, 9, 3)), in(incarnations, disk(3, 3, 8, 3)), in(incarnations, second2)},
			nil,
			[]int{1, 3, 2, 0},
			2, 9,
			[]Relation{Superseded, Member, Member, Member},
		},
	} {
		t.Run(test.name, test.run)
	}
}

// A member that has not entered the newest epoch has acknowledged nothing in it.
func TestPlanWithLaggingMembers(t *testing.T) {
	second, third := epoch(1, 4, 1, 2, 3, 4, 5), epoch(2, 8, 3, 4, 5)
	behind := intact(in(second, disk(3, 9, 8, 2)))
	for _, test := range []epochCase{
		{
			"a member outside the epoch is ranked by its operations",
			[]DiskState{behind, in(third, disk(4, 5, 10, 5)), UnreadableDisk(5, 0)},
			nil,
			[]int{1, 0, 2},
			2, 10,
			[]Relation{Behind, Member, Member},
		},
		{
			"by its views it would win",
			[]DiskState{behind, in(third, disk(4, 5, 10, 5)), UnreadableDisk(5, 0)},
			[]omit.Rule{"force.RuleBehind"},
			[]int{0, 1, 2},
			2, 8,
			[]Relation{Behind, Member, Member},
		},
		{
			"a learner is not chosen",
			[]DiskState{in(second, disk(3, 3, 9, 3)), disk(4, 0, 9, 3), in(third, disk(5, 3, 8, 3))},
			nil,
			[]int{0, 2, 1},
			2, 9,
			[]Relation{Behind, Learning, Member},
		},
		{
			"a checkpoint names an epoch too",
			[]DiskState{withCheckpointIn(third, in(second, disk(3, 3, 9, 3))), in(second, disk(4, 3, 10, 3))},
			nil,
			[]int{1, 0},
			2, 10,
			[]Relation{Behind, Behind},
		},
		{
			"an intact member brings lagging ones up to date",
			[]DiskState{intact(in(third, disk(4, 3, 9, 3))), behind},
			nil,
			[]int{0, 1},
			0, 9,
			[]Relation{Member, Behind},
		},
		{
			"the previous epoch has an intact quorum", []DiskState{
				in(third, disk(5, 3, 9, 3)), intact(in(second, disk(1, 3, 8, 3))), intact(in(second, disk(2, 3, 8, 3))),
				intact(in(second, disk(3, 3, 8, 3))), in(second, disk(4, 3, 8, 3)),
			}, nil, []int{0, 3, 4, 1, 2}, 0, 9, []Relation{Member, NonMember, NonMember, Behind, Behind},
		},
	} {
		t.Run(test.name, test.run)
	}
}

// withCheckpointIn sets the epoch of a disk's newest checkpoint.
func withCheckpointIn(m core.Membership, r DiskState) DiskState {
	r.Checkpoint.Membership = m.Encode()
	return r
}

// The chosen replicas are put into one view of one epoch, with the views of their logs. The other members'
// commit-numbers are lowered. Disks of non-members are unchanged.
func TestMarks(t *testing.T) {
	first, second := epoch(0, 0, 1, 2, 3), epoch(1, 4, 1, 2, 3)
	cut := disk(1, 9, 6, 2)
	cut.HardState.Commit = 8
	plan := NewPlan(first, []DiskState{in(second, cut), in(first, intact(disk(2, 7, 3, 1))), in(second, disk(3, 3, 5, 2)), in(second, disk(4, 3, 9, 3))})
	require.Equal(t, []Relation{Member, Behind, Member, NonMember}, plan.Standings)
	mark := func(i int) Mark {
		t.Helper()
		mark, marked := plan.Mark(i)
		require.True(t, marked)
		return mark
	}
	require.Equal(t, Mark{Starts: true, HardState: core.HardState{View: 1_000_000_010, LastNormalView: 2, Commit: 6, Membership: second.Encode()}}, mark(0))
	require.Equal(t, Mark{Starts: true, HardState: core.HardState{View: 1_000_000_010, LastNormalView: 2, Commit: 5, Membership: second.Encode()}}, mark(2))
	_, marked := plan.Mark(1)
	require.False(t, marked, "it has no later commit, and learns of the epoch normally")
	_, marked = plan.Mark(3)
	require.False(t, marked)

	plan = NewPlan(first, []DiskState{disk(1, 9, 6, 2), UnreadableDisk(2, 0), disk(3, 3, 8, 1), cut})
	require.Equal(t, core.HardState{View: 1_000_000_010, LastNormalView: 2, Commit: 6}, mark(0).HardState)
	_, marked = plan.Mark(1)
	require.False(t, marked)

	known := disk(3, 4, 2, 1)
	known.HardState.Commit, known.Known = 7, 8
	plan = NewPlan(first, []DiskState{disk(1, 9, 6, 2), disk(2, 3, 6, 2), known})
	require.Equal(t, Mark{HardState: core.HardState{View: 4, LastNormalView: 4, Commit: 6}}, mark(2))
	require.Equal(t, core.OpNumber(8), plan.Known)
	plan = NewPlan(first, []DiskState{intact(disk(1, 9, 6, 2)), intact(disk(2, 9, 6, 2)), known})
	_, marked = plan.Mark(2)
	require.False(t, marked, "nothing is needed")
}

// An epoch that started after the end of the surviving log is moved back. That happens with memory durability, if the
// members changed after the last clean shutdown.
func TestEpochStartMovesBack(t *testing.T) {
	first, second := epoch(0, 0, 1, 2, 3), epoch(3, 500, 1, 2, 3)
	found := []DiskState{in(second, disk(1, 9, 40, 2)), in(second, withLog(disk(2, 9, 0, 0), 30, 42, 2)), in(second, disk(3, 9, 20, 2))}
	plan := NewPlan(first, found)
	require.Equal(t, []core.OpNumber{42, 42}, []core.OpNumber{plan.Op, plan.Members.Op})
	require.Equal(t, hashOf(42, 2), plan.Members.Hash)
	for i := range found {
		mark, marked := plan.Mark(i)
		require.True(t, marked)
		require.Equal(t, plan.Members.Encode(), mark.HardState.Membership, "recovering members get it too")
		found[i].HardState = mark.HardState
	}
	found = append(found, in(second, disk(2, 9, 0, 0)))
	require.Equal(t, plan.Members, newest(first, found), "the moved start wins")

	plan = NewPlan(first, []DiskState{in(second, disk(1, 9, 0, 0)), in(second, disk(2, 9, 0, 0))})
	require.True(t, plan.Unrecoverable())
	plan = NewPlan(first, []DiskState{in(first, disk(1, 9, 0, 0)), in(first, disk(2, 9, 0, 0))})
	require.False(t, plan.Unrecoverable(), "the first epoch begins with nothing")
}

// A witness's log counts if an active replica's log reaches its start. Otherwise the witness starts empty, because no
// replica could continue from its log.
func TestPlanWithAWitness(t *testing.T) {
	m := epoch(0, 0, 1, 2, 10)
	witness := func(base, op core.OpNumber, view core.ViewNumber) DiskState {
		r := withLog(disk(10, view, 0, 0), base, op, view)
		r.HardState.Commit = op
		return r
	}
	for _, test := range []struct {
		name      string
		found     []DiskState
		rule      []omit.Rule
		order     []int
		op        core.OpNumber
		discarded int
		chosen    int
	}{
		{"its log is the best", []DiskState{disk(1, 3, 40, 3), disk(2, 3, 20, 3), witness(30, 50, 3)}, nil, []int{2, 0, 1}, 50, -1, 2},
		{"a state is the best", []DiskState{disk(1, 3, 60, 3), disk(2, 3, 20, 3), witness(30, 50, 3)}, nil, []int{0, 2, 1}, 60, -1, 2},
		{"it joins a checkpoint", []DiskState{withLog(disk(1, 3, 0, 0), 35, 40, 3), disk(2, 3, 20, 3), witness(30, 50, 3)}, nil, []int{2, 0, 1}, 50, -1, 2},
		{"it joins the one that is not the best", []DiskState{disk(1, 4, 20, 4), disk(2, 3, 35, 3), intact(witness(30, 50, 3))}, nil, []int{2, 1, 0}, 50, -1, 2},
		{"it begins after all surviving logs", []DiskState{disk(1, 3, 25, 3), disk(2, 3, 20, 3), witness(30, 50, 3)}, nil, []int{2, 0, 1}, 25, 2, 2},
		{"it is intact, and begins after all other logs", []DiskState{disk(1, 3, 20, 3), disk(2, 3, 25, 3), intact(witness(30, 50, 3))}, nil, []int{2, 1, 0}, 25, 2, 2},
		{"another branch", []DiskState{disk(1, 4, 40, 4), disk(2, 3, 20, 3), witness(30, 50, 3)}, nil, []int{2, 0, 1}, 40, 2, 2},
		{
			"without that rule its log is the best",
			[]DiskState{disk(1, 3, 25, 3), disk(2, 3, 20, 3), witness(30, 50, 3)},
			[]omit.Rule{"force.RuleWitnessJoins"},
			[]int{2, 0, 1},
			50, -1, 2,
		},
		{"only one state is left", []DiskState{disk(1, 3, 40, 3), witness(30, 50, 3)}, nil, []int{1, 0}, 50, -1, 2},
		{"an active replica and a witness are intact", []DiskState{intact(disk(1, 3, 40, 3)), UnreadableDisk(2, 0), intact(witness(30, 50, 3))}, nil, []int{2, 0, 1}, 50, -1, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			if test.rule != nil {
				testutil.SkipUnlessMutants(t)
			}
			plan := NewPlan(m, omit.InEach(omit.Of(test.rule...), test.found))
			require.Equal(t, test.order, plan.Order)
			require.Equal(t, test.op, plan.Op)
			require.Equal(t, test.discarded, plan.Discarded)
			require.Equal(t, test.chosen, plan.Chosen)
			if at := test.discarded; at >= 0 {
				mark, marked := plan.Mark(at)
				require.True(t, marked)
				require.Equal(t, Mark{Starts: true, Nothing: true, HardState: core.HardState{View: plan.View}}, mark)
			}
		})
	}
	plan := NewPlan(m, []DiskState{intact(witness(30, 50, 3)), UnreadableDisk(1, 0)})
	require.Less(t, plan.Usable, plan.Quorum(), "a witness alone is no group")
}

func TestRelationsHaveNames(t *testing.T) {
	for standing := Member; standing <= Superseded; standing++ {
		require.NotEmpty(t, standing.String())
	}
}
