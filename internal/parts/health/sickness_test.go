package health

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	tick = second / 4
	// recovering is the replica that cannot take part in a commit.
	recovering = 9
)

func drawStallAfter(random *rand.Rand) Millis { return StallMin + Millis(random.Int64N(19_001)) }

// withStallAfters runs a test with the default Vitals.StallAfter, and with random ones.
func withStallAfters(t *testing.T, test func(t *testing.T, stall Millis)) {
	random := rand.New(rand.NewPCG(1, 0))
	for i, stall := 0, StallMin; i < 20; i, stall = i+1, drawStallAfter(random) {
		t.Run(fmt.Sprint(stall), func(t *testing.T) { test(t, stall) })
	}
}

// answered returns a group whose peers have just reported.
func answered(now Millis, group Group) Group {
	group.Peers = slices.Clone(group.Peers)
	for i := range group.Peers {
		group.Peers[i].AskedAt, group.Peers[i].Able = now, group.Peers[i].Replica != recovering
	}
	return group
}

func primary(peers ...Peer) Group { return Group{Members: 3, Primary: true, Peers: peers} }

func wellPeers() []Peer {
	return []Peer{
		{Replica: 2, DiskDelay: 9, Contact: 9000, HasRoom: true, Current: true},
		{Replica: 3, DiskDelay: 1, Contact: 9000, HasRoom: true, Current: true},
	}
}

func withdrawn(cause Cause) Condition { return Condition{Cause: cause, Withdrawn: true, Refuses: true} }

func stuck(peers ...Peer) Group {
	return Group{Members: 3, Primary: true, HandoverFailed: true, Peers: peers}
}

func deposed(peers ...Peer) Group {
	return Group{Members: 3, Primary: true, HasOtherPrimary: true, Peers: peers}
}

// conditionCases has the expected condition of a replica, by the name of its situation.
type conditionCases map[string]struct {
	own   Vitals
	group Group
	want  Condition
}

func (cases conditionCases) run(t *testing.T, stall Millis) {
	for name, c := range cases {
		c.own.StallAfter = stall
		require.True(t, c.own.Suspicious(), name)
		if c.own.Disk.Pending >= hungAfter { // whatever the peers report
			c.want.Problem, c.want.Hung = "", true
			if c.want.Cause != DiskSlow {
				c.want.Cause = DiskStalled
			}
		}
		got := new(Assessor).Assess(2*stall, c.own, answered(2*stall, c.group))
		if c.want.Cause != "" {
			phrases := map[Cause]string{DiskStalled: "does not respond", DiskSlow: "slow disk", CutOff: "cannot reach"}
			require.Contains(t, got.Problem, phrases[c.want.Cause], name)
			got.Problem = ""
		}
		require.Equal(t, c.want, got, name)
	}
}

func TestConditionOfAStalledReplica(t *testing.T) { withStallAfters(t, testStalledReplica) }

func testStalledReplica(t *testing.T, stall Millis) {
	var (
		stalled = Vitals{Disk: Disk{Pending: stall}}
		hung    = Vitals{Disk: Disk{Pending: hungAfter}}
		waiting = Vitals{Waited: stall}
		well    = wellPeers()
		delay   = stall / 3
		asSlow  = []Peer{{Replica: 2, DiskDelay: delay, Current: true}, {Replica: 3, DiskDelay: delay, Contact: 9000}}
		cutOff  = []Peer{{Replica: 2, Silence: 4000}, {Replica: 3, Silence: 4000}}
		witness = Peer{Replica: 4, Witness: true, Contact: 9000}
		backup  = Group{Members: 3, Peers: well}
		needed  = Group{Members: 3, HasOtherPrimary: true, Peers: well[:1]}
		unaware = Condition{
			Refuses: true, Problem: "has stalled, and has not learned that its group has another primary",
		}
	)
	conditionCases{
		"stalled primary":         {stalled, primary(well...), withdrawn(DiskStalled)},
		"stalled backup":          {stalled, backup, withdrawn(DiskStalled)},
		"stalled with a witness":  {stalled, primary(well[0], witness), withdrawn(DiskStalled)},
		"stalled, others cut off": {stalled, primary(cutOff...), withdrawn(DiskStalled)},
		"stalled, beside a slower": {
			Vitals{Disk: Disk{Pending: 60 * second}},
			primary(well[0], Peer{Replica: 3, DiskDelay: hungAfter}),
			withdrawn(DiskStalled),
		},
		"stalled and needed":      {stalled, primary(well[0], Peer{Replica: recovering}), Condition{}},
		"stalled, needed backup":  {stalled, needed, Condition{Refuses: true}},
		"stalled like the others": {stalled, primary(asSlow...), Condition{}},
		"stalled, two of five":    {stalled, Group{Members: 5, Primary: true, Peers: well}, Condition{}},
		"stalled and isolated":    {stalled, primary(), Condition{Refuses: true}},
		"stalled and deposed":     {stalled, deposed(well[0]), unaware},
		"stalled and replaced":    {stalled, deposed(well...), withdrawn(DiskStalled)},
		"stalled, needed and cut off": {
			Vitals{Disk: stalled.Disk, Unanswered: stall},
			Group{Members: 3, Peers: []Peer{well[0], asSlow[1]}},
			Condition{Cause: CutOff},
		},
		"hung and alone": {hung, Group{Members: 1, Primary: true}, Condition{Cause: DiskStalled, Hung: true}},

		"waiting for itself":      {waiting, primary(well...), withdrawn(DiskStalled)},
		"waiting for a transfer":  {waiting, primary(well[0], Peer{Replica: 3}), Condition{}},
		"waiting for a slow disk": {waiting, primary(well[1], asSlow[0]), Condition{}},
		"waiting as a backup":     {waiting, backup, Condition{}},
		"waiting and isolated":    {waiting, primary(), Condition{Refuses: true}},
		"waiting and deposed":     {waiting, deposed(well...), unaware}, // it must be able to hear its successor
	}.run(t, stall)
}

func TestConditionOfAReplicaThatStillWorks(t *testing.T) { withStallAfters(t, testWorkingReplica) }

func testWorkingReplica(t *testing.T, stall Millis) {
	var (
		slow        = Vitals{Disk: Disk{WriteLatency: 500}}
		slowReads   = Vitals{Disk: Disk{ReadLatency: 500}}
		full        = Vitals{Full: true}
		well        = wellPeers()
		asSlow      = []Peer{{Replica: 2, DiskDelay: 400, Current: true}, {Replica: 3, DiskDelay: 400, HasRoom: true}}
		witness     = Peer{Replica: 4, Witness: true, Contact: 9000}
		fullPeer    = Peer{Replica: 3, Contact: 9000}
		cutPeer     = Peer{Replica: 3, Silence: 4000, HasRoom: true}
		stalledPeer = Peer{Replica: 5, DiskDelay: stall, HasRoom: true}
		slowPeer    = Peer{Replica: 2, DiskDelay: min(stall+399, hungAfter-1), Contact: 9000, HasRoom: true}
		backup      = Group{Members: 3, Peers: well}
	)
	conditionCases{
		"slow primary":           {slow, primary(well...), withdrawn(DiskSlow)},
		"slow, cannot hand over": {slowReads, stuck(well...), withdrawn(DiskSlow)},
		"slow backup":            {slow, backup, Condition{Cause: DiskSlow}},
		"slow, with a long write": {
			Vitals{Disk: Disk{WriteLatency: 500, Pending: stall + 1999}}, backup, Condition{Cause: DiskSlow},
		},
		"slow, but fast enough for a handover": {
			Vitals{Disk: Disk{WriteLatency: 249}}, primary(well...), Condition{Cause: DiskSlow, Successor: 3},
		},
		"slow like the others": {slow, primary(asSlow...), Condition{}},
		"slow reads":           {slowReads, primary(well...), Condition{Cause: DiskSlow, Successor: 3}},
		"slow reads, as earlier on another node": {
			slowReads, primary(well[0], Peer{Replica: 3, ReadDelay: 400}), Condition{},
		},
		"slow reads, beside slow writes": {
			Vitals{Disk: Disk{ReadLatency: 900}},
			primary(well[0], Peer{Replica: 3, DiskDelay: SlowLatency}),
			Condition{},
		},
		"slow reads, beside writes that are little faster": {
			Vitals{Disk: Disk{ReadLatency: 200}}, primary(well[0], Peer{Replica: 3, DiskDelay: 51}), Condition{},
		},
		"slow and deposed": {slow, deposed(asSlow...), Condition{}},
		"slow, beside a late probe": {
			slow, primary(well[0], Peer{Replica: 3, Silence: 1999}), withdrawn(DiskSlow),
		},
		"slow, and all are full": {
			Vitals{Disk: slow.Disk, Full: true}, primary(fullPeer, witness), withdrawn(DiskSlow),
		},
		"slow, beside one that is cut off": {slow, primary(well[0], cutPeer), Condition{}},
		"slow, beside one that is full":    {slowReads, primary(well[0], fullPeer), Condition{Cause: DiskSlow, Successor: 2}},
		"slow, with the only room":         {slow, primary(fullPeer, witness), Condition{}},

		"full":                             {full, primary(well...), Condition{Successor: 3}},
		"full, beside one that is slow":    {full, primary(well[0], asSlow[1]), Condition{Successor: 2}},
		"full, beside one that is cut off": {full, primary(well[0], cutPeer), Condition{Successor: 2}},
		"full, beside one that is stalled": {full, primary(well[0], stalledPeer), Condition{Successor: 2}},
		"full, beside worse ones":          {full, primary(stalledPeer, cutPeer), Condition{}},
		"full like another":                {full, primary(well[0], fullPeer), Condition{}},
		"full, after the coordinator's failover": {
			Vitals{Full: true, Reconnected: true}, primary(well[0], cutPeer), Condition{Successor: 3},
		},
		"full, and little faster": {
			Vitals{Disk: Disk{Delay: 100}, Full: true}, primary(slowPeer, cutPeer), Condition{Successor: 2},
		},
	}.run(t, stall)
}

func TestConditionOfACutOffReplica(t *testing.T) { withStallAfters(t, testCutOffReplica) }

func testCutOffReplica(t *testing.T, stall Millis) {
	var (
		slow     = Vitals{Disk: Disk{WriteLatency: 500}}
		cutOff   = Vitals{Unanswered: stall}
		well     = wellPeers()
		silent   = []Peer{{Replica: 2, Silence: stall - 100, Contact: 9000}, {Replica: 3}}
		witness  = Peer{Replica: 4, Witness: true, Contact: 9000}
		fullPeer = Peer{Replica: 3, Contact: 9000}
		hungPeer = Peer{Replica: 5, DiskDelay: hungAfter, Contact: 9000}
		slowPeer = Peer{Replica: 2, DiskDelay: min(stall+399, hungAfter-1), Contact: 9000, HasRoom: true}
	)
	conditionCases{
		"cut off": {cutOff, primary(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off, beside a late probe": {
			Vitals{Unanswered: stall + 2000},
			primary(Peer{Replica: 2, Silence: 1999, Contact: 9000}),
			Condition{Cause: CutOff, Successor: 2},
		},
		"cut off and needed":     {cutOff, stuck(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off, beside a full": {cutOff, primary(well[0], fullPeer), Condition{Cause: CutOff, Successor: 2}},
		"cut off, beside a slow": {cutOff, primary(slowPeer), Condition{Cause: CutOff, Successor: 2}},
		"not yet cut off":        {Vitals{Unanswered: stall - 1, Full: true}, primary(well[0]), Condition{}},
		"cut off, beside a full that would give way": {
			cutOff, primary(slowPeer, Peer{Replica: 3, DiskDelay: 100, Contact: 9000}),
			Condition{Cause: CutOff, Successor: 2},
		},
		"cut off and slow, beside a hung": {
			Vitals{Disk: slow.Disk, Unanswered: stall},
			primary(well[0], hungPeer),
			Condition{Cause: CutOff, Successor: 2},
		},
		"cut off, but a witness":  {cutOff, primary(witness), Condition{}},
		"the coordinator is down": {cutOff, primary(silent...), Condition{}},
		"cut off before it failed": {
			Vitals{Unanswered: stall + 2000}, primary(Peer{Replica: 2, Silence: 2000, Contact: 9000}), Condition{},
		},
		"a new coordinator":      {cutOff, primary(Peer{Replica: 2, Contact: 1999}), Condition{}},
		"the coordinator itself": {cutOff, Group{IsCoordinator: true, Members: 3, Peers: well}, Condition{}},
	}.run(t, stall)
}

func TestAPeerReportsTheMembersThatThePrimaryCannotReach(t *testing.T) {
	withStallAfters(t, func(t *testing.T, stall Millis) {
		reporting := func(members int, reports ...[]uint32) Group {
			group := Group{Self: 1, Members: members, Primary: true}
			for i, replicas := range reports {
				group.Peers = append(group.Peers, Peer{Replica: uint32(2 + i), HasRoom: true, WellPeers: replicas})
			}
			return group
		}
		stalled, full := Vitals{Disk: Disk{Pending: stall}}, Vitals{Full: true}
		contradicted := reporting(3, []uint32{3}, nil)
		contradicted.Peers[1].HasRoom = false
		conditionCases{
			"stalled":                {stalled, reporting(3, []uint32{1, 3}), withdrawn(DiskStalled)},
			"full":                   {full, reporting(3, []uint32{3}), Condition{Successor: 2}},
			"the other one is down":  {stalled, reporting(3, []uint32{1}), Condition{}},
			"it has answered itself": {full, contradicted, Condition{}},
			"three of five":          {stalled, reporting(5, []uint32{4}, nil), withdrawn(DiskStalled)},
			"three of seven":         {full, reporting(7, []uint32{4}, []uint32{4}), Condition{}},
		}.run(t, stall)
	})
}

func TestWellPeers(t *testing.T) {
	group := Group{Peers: []Peer{
		{Replica: 1, Able: true, HasRoom: true},
		{Replica: 2, Able: true, Witness: true},
		{Replica: 3, HasRoom: true},
		{Replica: 4, Able: true},
		{Replica: 5, Able: true, HasRoom: true, DiskDelay: SlowLatency},
	}}
	require.Equal(t, []uint32{1, 2}, group.WellPeers())
}

func TestOutdatedReportsDoNotCount(t *testing.T) {
	const began = 10 * second
	for name, c := range map[string]struct {
		own                Vitals
		outdated, suffices Millis // when the peers were asked, after the last good vitals
	}{
		"slow":    {Vitals{Disk: Disk{WriteLatency: 500}}, 0, 1},
		"stalled": {Vitals{Disk: Disk{Pending: 1500}}, 510, 600},
		"cut off": {Vitals{Unanswered: 1500}, 900, 1000},
		"full":    {Vitals{Full: true}, 1000, 1001},
	} {
		var a Assessor
		c.own.StallAfter = StallMin
		a.Assess(began, Vitals{StallAfter: StallMin}, Group{})
		require.Zero(t, a.Assess(began+2*second, c.own, answered(began+c.outdated, primary(wellPeers()...))), name)
		require.NotZero(t, a.Assess(began+2*second, c.own, answered(began+c.suffices, primary(wellPeers()...))), name)
	}
}

func TestAStalledReplicaAwaitsItsPollsBeforeItRefuses(t *testing.T) {
	withStallAfters(t, func(t *testing.T, stall Millis) {
		var a Assessor
		a.Assess(second, Vitals{StallAfter: stall}, Group{})
		own := Vitals{StallAfter: stall, Disk: Disk{Pending: stall}}
		require.False(t, a.Assess(second+stall, own, primary()).Refuses)
		require.True(t, a.Assess(second+stall+tick, own, primary()).Refuses)
	})
}

// withdrawals returns when a primary whose peers elect nobody withdraws and returns.
func withdrawals(own Vitals, until Millis) (changes []Millis) {
	var a Assessor
	own.StallAfter = StallMin
	for now := second; now < until; now += tick {
		if a.Assess(now, own, answered(now, primary(wellPeers()...))).Withdrawn != (len(changes)%2 == 1) {
			changes = append(changes, now/second)
		}
	}
	return changes
}

func TestAWithdrawalWithoutASuccessorIsRemembered(t *testing.T) {
	require.Equal(t, []Millis{1, 3, 63, 65, 185, 187, 427, 429, 909, 911, 1871, 1873, 2833, 2835},
		withdrawals(Vitals{Disk: Disk{WriteLatency: 250}}, 3000*second), "a slow primary still serves")
	require.Equal(t, []Millis{1, 3, 4, 6, 7}, withdrawals(Vitals{Waited: 1200}, 8*second),
		"its requests cannot complete while it is withdrawn")
	require.Equal(t, []Millis{1}, withdrawals(Vitals{Disk: Disk{Pending: 1200}}, 300*second),
		"its heartbeats would prevent an election")
}

func TestCourseOfAWithdrawal(t *testing.T) { withStallAfters(t, testCourseOfAWithdrawal) }

func testCourseOfAWithdrawal(t *testing.T, stall Millis) {
	type step struct {
		after     Millis
		own       Vitals
		group     Group
		withdrawn bool
	}
	var (
		slow     = Vitals{Disk: Disk{WriteLatency: 250}}
		stalled  = Vitals{Disk: Disk{Pending: stall}}
		waiting  = Vitals{Waited: stall}
		cutOff   = Vitals{Unanswered: stall}
		well     = wellPeers()
		leads    = primary(well...)
		ahead    = primary(well[0], Peer{Replica: 3})
		electing = Group{Members: 3, Peers: well}
		follows  = Group{Members: 3, HasOtherPrimary: true, Peers: well}
		begins   = step{1, slow, leads, true}
		fails    = step{2 * stall, slow, leads, false}
	)
	for name, steps := range map[string][]step{
		"it lasts until there is a successor": {
			begins, {2*stall - 1, slow, electing, true}, {1, slow, follows, false}, begins,
		},
		"it outlasts the failed handover": {{1, cutOff, stuck(well...), true}, {1, cutOff, leads, true}},
		"it outlasts a hang": {
			begins, {1, Vitals{Disk: Disk{WriteLatency: 250, Pending: hungAfter}}, leads, true},
		},
		"it outlasts a stall":            {{1, stalled, leads, true}, {2 * stall, stalled, leads, true}, begins},
		"it makes the peers fall behind": {{1, waiting, leads, true}, {1, waiting, ahead, true}},
		"it ends with the fault":         {begins, {1, Vitals{}, leads, false}, {1, slow, electing, false}},
		"it fails without a majority":    {begins, {1, slow, primary(well[0]), false}, {1, slow, leads, false}},
		"a failure outlasts the role":    {begins, fails, {1, slow, follows, false}, {1, slow, leads, false}},
		"a success cancels the failures": {
			begins, fails,
			{stall - 1, cutOff, stuck(well...), false},
			{1, cutOff, stuck(well...), true},
			{1, cutOff, follows, false},
			begins,
		},
	} {
		var (
			a   Assessor
			now Millis
		)
		for i, s := range steps {
			now, s.own.StallAfter = now+s.after, stall
			got := a.Assess(now, s.own, answered(now, s.group))
			require.Equal(t, s.withdrawn, got.Withdrawn, "%s: step %d", name, i)
		}
	}
}

// member is a replica with steady faults.
type member struct {
	Assessor
	vitals    Vitals
	witness   bool
	condition Condition
}

func drawMember(random *rand.Rand, stall Millis) *member {
	m := &member{vitals: Vitals{StallAfter: stall, Full: random.IntN(3) == 0}}
	switch disk := &m.vitals.Disk; random.IntN(6) {
	case 0:
		disk.AddPending("a write", 60*second)
	case 1, 2:
		disk.WriteLatency = SlowLatency << random.IntN(6)
		disk.Delay = disk.WriteLatency
	case 3:
		disk.ReadLatency = SlowLatency << random.IntN(6)
		disk.ReadDelay = disk.ReadLatency
	}
	if random.IntN(4) == 0 {
		m.vitals.Unanswered = 60*second + Millis(random.IntN(3000))
	}
	return m
}

// assessAll returns the member to which the primary moves, and otherwise the primary. An election may choose any
// member that has not withdrawn and is no witness, and the model takes the next one, as VR does.
func assessAll(now Millis, members []*member, leader int) int {
	for i, m := range members {
		group := Group{Members: len(members), Primary: i == leader, HasOtherPrimary: i != leader}
		for j, other := range members {
			if v := &other.vitals; j != i {
				group.Peers = append(group.Peers, Peer{
					Replica: uint32(j + 1), Witness: other.witness, HasRoom: !v.Full && !other.witness,
					DiskDelay: v.Disk.Delay, ReadDelay: v.Disk.ReadDelay, Silence: v.Unanswered, Contact: 60 * second,
				})
			}
		}
		m.condition = m.Assess(now, m.vitals, answered(now, group))
	}
	if successor := members[leader].condition.Successor; successor != 0 {
		return int(successor - 1)
	}
	for i := range members {
		if next := (leader + i) % len(members); !members[next].condition.Withdrawn && !members[next].witness {
			return next
		}
	}
	return leader
}

func TestThePrimarySettlesWhateverTheFaults(t *testing.T) {
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		members := make([]*member, 3+2*random.IntN(2))
		stall, witnesses, well := drawStallAfter(random), random.IntN(len(members)/2+1), 0
		for i := range members {
			members[i] = drawMember(random, stall)
			if !members[i].vitals.Suspicious() {
				well++
			}
		}
		for _, i := range random.Perm(len(members) - 1)[:witnesses] {
			members[1+i].witness = true
		}
		visited := []int{0}
		for now := 2 * second; now < 5*second; now += tick {
			if next := assessAll(now, members, visited[len(visited)-1]); next != visited[len(visited)-1] {
				visited = append(visited, next)
			}
			present := slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m.condition.Withdrawn })
			require.Greater(t, len(present), len(members)/2, "seed %d: a majority has withdrawn", seed)
		}
		require.LessOrEqual(t, len(visited), len(members), "seed %d: the primary has moved along %v", seed, visited)
		last := members[visited[len(visited)-1]].vitals
		last.Full = last.Full && witnesses == 0 // a witness has no room to offer
		require.False(t, well > len(members)/2 && last.Suspicious(), "seed %d: a faulty primary stays", seed)
	}
}
