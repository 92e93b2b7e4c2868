package health

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const tick = second / 4

// answered returns a group whose peers have just reported that they are able.
func answered(now Millis, group Group) Group {
	group.Peers = slices.Clone(group.Peers)
	for i := range group.Peers {
		group.Peers[i].AskedAt, group.Peers[i].Able = now, true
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

// conditionCases has the expected condition of a replica, by the name of its situation.
type conditionCases map[string]struct {
	own   Vitals
	group Group
	want  Condition
}

func (cases conditionCases) run(t *testing.T) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			const now = 2 * second
			c.own.StallAfter = StallMin
			require.True(t, c.own.Suspicious())
			got := new(Assessor).Assess(now, c.own, answered(now, c.group))
			require.Equal(t, string(c.want.Cause), strings.TrimPrefix(string(ParseCause("", got.Problem)), string(Other)), got.Problem)
			got.Problem = ""
			require.Equal(t, c.want, got)
		})
	}
}

func TestConditionOfAStalledReplica(t *testing.T) {
	var (
		stalled = Vitals{Disk: Disk{Pending: 1200}}
		hung    = Vitals{Disk: Disk{Pending: 6000}}
		waiting = Vitals{Waited: 1200}
		well    = wellPeers()
		asSlow  = []Peer{{Replica: 2, DiskDelay: 400, Current: true}, {Replica: 3, DiskDelay: 400, HasRoom: true}}
		witness = Peer{Replica: 4, Witness: true, Contact: 9000}
		backup  = Group{Members: 3, Peers: well}
		deposed = Group{Members: 3, Primary: true, HasOtherPrimary: true, Peers: well[:1]}
	)
	conditionCases{
		"stalled primary":         {stalled, primary(well...), withdrawn(DiskStalled)},
		"stalled backup":          {stalled, backup, withdrawn(DiskStalled)},
		"stalled with a witness":  {stalled, primary(well[0], witness), withdrawn(DiskStalled)},
		"stalled and needed":      {stalled, primary(well[0]), Condition{}},
		"stalled like the others": {stalled, primary(asSlow...), Condition{}},
		"stalled, two of five":    {stalled, Group{Members: 5, Primary: true, Peers: well}, Condition{}},
		"stalled and isolated":    {stalled, primary(), Condition{Refuses: true}},
		"stalled and deposed":     {stalled, deposed, Condition{Refuses: true}},
		"hung and alone":          {hung, Group{Members: 1, Primary: true}, Condition{Cause: DiskStalled, Hung: true}},

		"waiting for itself":      {waiting, primary(well...), withdrawn(DiskStalled)},
		"waiting for a transfer":  {waiting, primary(well[0], Peer{Replica: 3}), Condition{}},
		"waiting for a slow disk": {waiting, primary(well[1], asSlow[0]), Condition{}},
		"waiting as a backup":     {waiting, backup, Condition{}},
		"waiting and isolated":    {waiting, primary(), Condition{Refuses: true}},
		"waiting and deposed": { // it must be able to hear its successor
			waiting, Group{Members: 3, Primary: true, HasOtherPrimary: true, Peers: well}, Condition{Refuses: true},
		},
	}.run(t)
}

func TestConditionOfAReplicaThatStillWorks(t *testing.T) {
	var (
		slow        = Vitals{Disk: Disk{WriteLatency: 500}}
		slowReads   = Vitals{Disk: Disk{ReadLatency: 500}}
		cutOff      = Vitals{Unanswered: 1200}
		full        = Vitals{Full: true}
		well        = wellPeers()
		asSlow      = []Peer{{Replica: 2, DiskDelay: 400, Current: true}, {Replica: 3, DiskDelay: 400, HasRoom: true}}
		silent      = []Peer{{Replica: 2, Silence: 1100, Contact: 9000}, {Replica: 3}}
		witness     = Peer{Replica: 4, Witness: true, Contact: 9000}
		fullPeer    = Peer{Replica: 3, Contact: 9000}
		cutPeer     = Peer{Replica: 3, Silence: 4000, HasRoom: true}
		stalledPeer = Peer{Replica: 5, DiskDelay: 2000, HasRoom: true}
		backup      = Group{Members: 3, Peers: well}
	)
	conditionCases{
		"slow primary":            {slow, primary(well...), withdrawn(DiskSlow)},
		"slow, cannot hand over":  {slowReads, stuck(well...), withdrawn(DiskSlow)},
		"slow backup":             {slow, backup, Condition{Cause: DiskSlow}},
		"slow, with a long write": {Vitals{Disk: Disk{WriteLatency: 500, Pending: 1500}}, backup, Condition{Cause: DiskSlow}},
		"slow like the others":    {slow, primary(asSlow...), Condition{}},
		"slow reads":              {slowReads, primary(well...), Condition{Cause: DiskSlow, Successor: 3}},
		"slow reads, as earlier on another node": {
			slowReads, primary(well[0], Peer{Replica: 3, ReadDelay: 400}), Condition{},
		},
		"slow, beside one that is cut off": {slow, primary(well[0], cutPeer), Condition{}},
		"slow, beside one that is full":    {slowReads, primary(well[0], fullPeer), Condition{Cause: DiskSlow, Successor: 2}},
		"slow, with the only room":         {slow, primary(fullPeer, witness), Condition{}},

		"cut off":                 {cutOff, primary(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off and needed":      {cutOff, stuck(well[0]), Condition{Cause: CutOff, Successor: 2}},
		"cut off, beside a full":  {cutOff, primary(well[0], fullPeer), Condition{Cause: CutOff, Successor: 2}},
		"cut off, but a witness":  {cutOff, primary(witness), Condition{}},
		"the coordinator is down": {cutOff, primary(silent...), Condition{}},
		"a new coordinator":       {cutOff, primary(Peer{Replica: 2, Contact: 300}), Condition{}},
		"the coordinator itself":  {cutOff, Group{IsCoordinator: true, Members: 3, Peers: well}, Condition{}},

		"full":                             {full, primary(well...), Condition{Successor: 3}},
		"full, beside one that is slow":    {full, primary(well[0], asSlow[1]), Condition{Successor: 2}},
		"full, beside one that is cut off": {full, primary(well[0], cutPeer), Condition{Successor: 2}},
		"full, beside one that is stalled": {full, primary(well[0], stalledPeer), Condition{Successor: 2}},
		"full, beside worse ones":          {full, primary(stalledPeer, cutPeer), Condition{}},
		"full like another":                {full, primary(well[0], fullPeer), Condition{}},
	}.run(t)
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
	var a Assessor
	own := Vitals{StallAfter: StallMin, Disk: Disk{Pending: 1200}}
	require.Zero(t, a.Assess(StallMin, own, primary()))
	require.True(t, a.Assess(StallMin+tick, own, primary()).Refuses)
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
		withdrawals(Vitals{Disk: Disk{WriteLatency: 150}}, 3000*second), "a slow primary still serves")
	require.Equal(t, []Millis{1, 3, 4, 6, 7}, withdrawals(Vitals{Waited: 1200}, 8*second),
		"its requests cannot complete while it is withdrawn")
	require.Equal(t, []Millis{1}, withdrawals(Vitals{Disk: Disk{Pending: 1200}}, 300*second),
		"its heartbeats would prevent an election")
}

func TestAWithdrawalLastsUntilThereIsASuccessor(t *testing.T) {
	var a Assessor
	own, group := Vitals{StallAfter: StallMin, Disk: Disk{WriteLatency: 150}}, primary(wellPeers()...)
	require.True(t, a.Assess(second, own, answered(second, group)).Withdrawn)
	group.Primary = false
	require.True(t, a.Assess(2*second, own, answered(2*second, group)).Withdrawn, "it could be elected again")
	group.HasOtherPrimary = true
	require.False(t, a.Assess(3*second, own, answered(3*second, group)).Withdrawn)
	require.True(t, a.Assess(4*second, own, answered(4*second, primary(wellPeers()...))).Withdrawn, "that was no failure")
}

// member is a replica with steady faults.
type member struct {
	Assessor
	vitals    Vitals
	condition Condition
}

func drawMember(random *rand.Rand) *member {
	m := &member{vitals: Vitals{StallAfter: StallMin, Full: random.IntN(3) == 0}}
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
		m.vitals.Unanswered = 60 * second
	}
	return m
}

// assessAll returns the member to which the primary moves, and otherwise the primary. An election may choose any
// member that has not withdrawn, and the model takes the next one, as VR does.
func assessAll(now Millis, members []*member, leader int) int {
	for i, m := range members {
		group := Group{Members: len(members), Primary: i == leader, HasOtherPrimary: i != leader}
		for j, other := range members {
			if v := &other.vitals; j != i {
				group.Peers = append(group.Peers, Peer{
					Replica: uint32(j + 1), HasRoom: !v.Full, DiskDelay: v.Disk.Delay, ReadDelay: v.Disk.ReadDelay,
					Silence: v.Unanswered, Contact: 60 * second,
				})
			}
		}
		m.condition = m.Assess(now, m.vitals, answered(now, group))
	}
	if successor := members[leader].condition.Successor; successor != 0 {
		return int(successor - 1)
	}
	for i := range members {
		if next := (leader + i) % len(members); !members[next].condition.Withdrawn {
			return next
		}
	}
	return leader
}

func TestThePrimarySettlesWhateverTheFaults(t *testing.T) {
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		members := make([]*member, 3+2*random.IntN(2))
		for i := range members {
			members[i] = drawMember(random)
		}
		visited := []int{0}
		for now := 2 * second; now < 5*second; now += tick {
			if next := assessAll(now, members, visited[len(visited)-1]); next != visited[len(visited)-1] {
				visited = append(visited, next)
			}
		}
		require.LessOrEqual(t, len(visited), len(members), "seed %d: the primary has moved along %v", seed, visited)
	}
}
