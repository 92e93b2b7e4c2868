package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/internal/verify/stamplog"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

// A seed that exceeds these limits is considered stuck.
const (
	healingMax = 30 * time.Second // of virtual time
	stepsMax   = 3_000_000
)

func clusterID() [16]byte { return [16]byte{7} }

// cluster is the state of one run: the machines, and everything that the clients observed.
type cluster struct {
	params      Params
	world       *virtual.World
	random      *virtual.Random
	termIDs     virtual.Random   // see shardEnv
	operator    *virtual.Process // drives the test; it never fails and is not part of the cluster
	machines    []*virtual.Machine
	layout      *pb.ShardMap
	plan        placement.Plan
	groups      []*group
	clients     []*client
	listKeys    []string // keys whose values are lists of run numbers
	numericKeys []string
	lastSeen    [8]observation
	healing     bool
	trace       bool
	healers     []func() // heal the faults that were injected
	// cuts counts the overlapping partitions of each machine.
	cuts map[*virtual.Machine]int
	// suspended is the sum of all suspensions, and so bounds the time that any clock has lost.
	suspended time.Duration
	// gate carries the replication messages of a playground; nil otherwise.
	gate *playNetwork

	// mover connects the operator who changes the slots. finalMap is the map after the last move, if there were moves.
	mover                   *route.Router
	stopMoves, movesStopped bool
	finalMap                *pb.ShardMap
	fleet

	calls       []*call
	runs        []*run // by number - 1
	views       []view
	latestReads []latestRead
	follower    stamplog.Follower
	// inquiries are the results of Outcome calls for other clients' transactions.
	inquiries    []inquiry
	clerkOptions map[*clerk.Clerk]clerk.Options
	// The arguments of the clerks' hooks.
	hookCommitted map[txn.Attempt]clerk.Committed
	requested     requestedWrites
	hookViewed    map[txn.Timestamp]clerk.Viewed

	covered      Coverage
	chains       Chains
	moves        Moves
	damagedFiles uint64
	spills       spillCounts
	watches      watchCounts
	shared       sharedCounts
	stamps       stampCounts
	judged       runCounts
	problems     []string
}

// Run runs a seed with the given parameters. It writes a trace of the events to trace, unless that is nil.
func Run(seed uint64, params Params, trace io.Writer) Report {
	return runSeed(seed, params, trace, nil)
}

func runSeed(seed uint64, params Params, trace io.Writer, pool *virtual.Pool) Report {
	options := virtual.Options{
		Seed: seed, Pool: pool, Network: params.Network, Codec: wire.BytesCodec{}, StepsMax: stepsMax,
	}
	if trace != nil {
		options.Trace = func(at time.Duration, machine, what string) {
			_, _ = fmt.Fprintf(trace, "%12v %s %s\n", at, machine, what)
		}
	}
	c := newCluster(seed, params, options)
	defer c.world.Close()
	c.run()
	report := Report{
		Seed: seed, Steps: c.world.Steps(), Lasted: c.world.Now(), Hash: c.world.Hash(), Coverage: c.covered,
		Chains: c.chains, Moves: c.moves, Nodes: c.nodes, DamagedFiles: c.damagedFiles, Problems: c.problems,
		spills: c.spills, watches: c.watches, shared: c.shared, stamps: c.stamps, judged: c.judged,
	}
	return report
}

func newCluster(seed uint64, params Params, options virtual.Options) *cluster {
	return &cluster{
		params: params, world: virtual.New(options), random: virtual.NewRandom(seed, 101), trace: options.Trace != nil,
		requested:     requestedWrites{},
		hookCommitted: map[txn.Attempt]clerk.Committed{}, hookViewed: map[txn.Timestamp]clerk.Viewed{},
		clerkOptions: map[*clerk.Clerk]clerk.Options{},
	}
}

// run builds the cluster, and drives it until the checks have ended.
func (c *cluster) run() {
	c.build()
	c.operator.Go(func() {
		c.drive()
		c.world.Stop()
	})
	if err := c.world.Run(c.params.Trouble + 2*healingMax); err != nil {
		c.problem("%v", err)
	}
}

// build adds all machines, and starts them.
func (c *cluster) build() {
	p := &c.params
	c.operator = c.world.Machine("operator", virtual.Clock{}).Start()
	c.layout = &pb.ShardMap{Version: 1, Technique: pb.Technique_TECHNIQUE_HASH}
	var ids []uint32
	for id := range uint32(p.Shards + 1) {
		members := c.addGroup(id)
		if id == 0 {
			c.layout.Coordinator = members
			continue
		}
		c.layout.Shards = append(c.layout.Shards, members)
		ids = append(ids, id)
	}
	c.place(ids)
	if p.Changes > 0 {
		c.numericKeys = []string{"number0", "number1"}
	}
	for i := range c.lastSeen { // nothing yet
		c.lastSeen[i].oid = c.listKeys[i%len(c.listKeys)]
	}
	for i := range p.Clerks {
		c.clients = append(c.clients, &client{cluster: c, machine: c.machine(fmt.Sprint("clerk", i+1)), left: p.Callers * p.Calls})
	}
	for i := range p.Others.Clients {
		c.clients = append(c.clients, &client{cluster: c, machine: c.machine(fmt.Sprint("other", i+1)), left: p.Callers * p.Calls, raw: true})
	}
	c.startWatchers()
	c.startFollower()
	c.startMoves()
	for _, g := range c.groups {
		for _, n := range g.nodes {
			n.start()
		}
	}
	for _, client := range c.clients {
		client.start()
	}
	if c.operating = p.Fleet.Founders > 0; c.operating {
		c.operator.Go(c.operate)
	}
}

// addGroup adds a group with its first replicas, and returns it as in the map.
func (c *cluster) addGroup(id uint32) *pb.Group {
	p, g, described := &c.params, &group{id: id}, &pb.Group{Id: id}
	var members []replication.ReplicaID
	for r := range uint32(cmp.Or(p.Fleet.Founders, p.Replicas[id])) {
		members = append(members, replication.ReplicaID(r+1))
	}
	for _, member := range members {
		var n *node
		if p.Fleet.Founders > 0 {
			n = c.foundingNode(g, uint32(member))
		} else {
			n = c.newNode(g, uint32(member), c.machine(address(id, uint32(member))))
			n.machine.Stutter(p.Stutter, 50*time.Millisecond)
		}
		n.members, g.nodes = members, append(g.nodes, n)
		described.Members = append(described.Members, &pb.Member{Replica: n.id, Address: n.machine.Name()})
	}
	c.groups = append(c.groups, g)
	return described
}

// place chooses the keys and their placement, so that each shard has at least one key.
func (c *cluster) place(ids []uint32) {
	p, slots := &c.params, placement.Even(ids)
	c.layout.Slots = slots[:]
	if !p.ByRange {
		for i := 0; len(c.listKeys) < p.Objects; i++ {
			// The first keys go to the shards round-robin.
			oid := fmt.Sprint("object", i)
			if want := uint32(len(c.listKeys)%p.Shards) + 1; slots[placement.Slot(oid)] == want {
				c.listKeys = append(c.listKeys, oid)
			}
		}
		return
	}
	for i := range p.Objects {
		c.listKeys = append(c.listKeys, fmt.Sprint("object", i))
	}
	for i := range p.Shards - 1 {
		c.plan.Splits = append(c.plan.Splits, c.listKeys[(i+1)*p.Objects/p.Shards])
	}
	for slot := range c.layout.Slots { // range i has slot i
		c.layout.Slots[slot] = ids[min(slot, len(ids)-1)]
	}
	if c.random.Below(2) == 0 {
		c.plan.Pins = []placement.Pin{{OID: c.listKeys[p.Objects/2], Slot: uint16(c.random.Below(p.Shards))}}
	}
	if !c.plan.ByHash() {
		c.layout.Technique, c.layout.Placement = pb.Technique_TECHNIQUE_NAMES, wire.Placement(&c.plan)
		c.covered[EventByRange]++
	}
}

func (c *cluster) machine(name string) *virtual.Machine {
	p := &c.params
	clock := virtual.Clock{Offset: c.random.Span(0, p.ClockOffset), PPM: int64(c.random.Between(-int(p.ClockPPM), int(p.ClockPPM)))}
	m := c.world.Machine(name, clock)
	c.machines = append(c.machines, m)
	return m
}

// faulty reports whether to inject a fault that has the given rate.
func (c *cluster) faulty(permille int) bool { return !c.healing && c.random.Chance(permille) }

func (c *cluster) problem(format string, arguments ...any) {
	c.operator.Machine().Tracef("PROBLEM: "+format, arguments...)
	c.problems = append(c.problems, fmt.Sprintf(format, arguments...))
}

// callersDone reports whether all callers have finished.
func (c *cluster) callersDone() bool {
	for _, client := range c.clients {
		if client.left > 0 || client.busy > 0 {
			return false
		}
	}
	return true
}

// drive is the main function of a run: it injects faults, heals them, waits for all work to finish, and runs the
// checker.
func (c *cluster) drive() {
	c.await("the cluster serves", func() bool { return c.groups[0].primary() != nil })
	c.injectFaults()
	c.heal()
	if !c.await("all callers have finished", c.callersDone) || !c.await("the operator has finished", func() bool { return !c.operating }) ||
		!c.await("the moves have ended", c.movesEnded) || !c.await("the watchers have caught up", c.watchersCaughtUp) {
		return
	}
	c.stopWatchers()
	if !c.finish() {
		return
	}
	c.checkHistory()
}

// heal ends all faults.
func (c *cluster) heal() {
	c.healing = true
	c.operator.Machine().Tracef("heals everything")
	for _, end := range c.healers {
		end()
	}
	healthy := c.params.Network
	healthy.Tail, healthy.Loss, healthy.Repeat = 0, 0, 0
	c.world.SetNetwork(healthy)
	for _, m := range c.machines {
		m.Stutter(0, 0)
		m.Thaw()
	}
	for _, client := range c.clients {
		client.start()
	}
}

// finish looks up all unknown outcomes, reads the final values, and waits until no transaction is in doubt.
func (c *cluster) finish() bool {
	k := c.dial(c.operator)
	for _, u := range c.calls {
		if u.reported == outcomeUnknown && u.attempt.Number > 0 && !u.decided {
			ctx, cancel := env.WithTimeout(context.Background(), c.operator, healingMax)
			if !c.askOutcome(ctx, k, u) {
				c.problem("the lookup of the outcome of %v failed", u.attempt)
			}
			cancel()
		}
	}
	ctx, cancel := env.WithTimeout(context.Background(), c.operator, healingMax)
	defer cancel()
	c.params.ReadsMax = len(c.listKeys)
	c.view(ctx, c.operator, k)
	c.finishFollowing(ctx, k)
	_ = k.Close() // before the wait, because Close takes time and the checker must see the settled servers
	return c.await("nothing is in doubt, and all replicas are equal", c.settled)
}

// await waits for a condition, and records a problem if it does not hold within healingMax.
func (c *cluster) await(what string, happened func() bool) bool {
	for end := c.world.Now() + healingMax; c.world.Now() < end; c.sleep(60 * time.Millisecond) {
		if happened() {
			c.operator.Machine().Tracef("now %s", what)
			return true
		}
	}
	c.problem("timed out after %v waiting until %s", healingMax, what)
	c.tracePlan()
	return false
}
