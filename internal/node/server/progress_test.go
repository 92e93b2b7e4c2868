package server

import (
	"cmp"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/progress"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// TestFaultPairs searches for lost progress. Each seed gives two faults to a cluster with the default timeouts, and
// package progress judges the result. Consecutive seeds cover all pairs of kinds, and draw everything else.
func TestFaultPairs(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	sample := []uint64{9, 12} // a hung disk and a broken link; a nearly full disk and a restart
	searchBackends(t, sample, inBubble(runFaultPair))
}

type faultKind string

const (
	slowDisk       faultKind = "slow disk"
	nearlyFullDisk faultKind = "nearly full disk"
	brokenLink     faultKind = "broken link"
	hungDisk       faultKind = "hung disk"
	restartedNode  faultKind = "restart"
	fullDisk       faultKind = "full disk"
	oneWayLink     faultKind = "one-way link"
	failingDisk    faultKind = "failing disk"
	missingDisk    faultKind = "missing disk"
	crashedNode    faultKind = "crash"
)

// balancingTime allows for a second round of balancing. The first may move the planner, which then waits again.
const balancingTime = 70 * time.Second

// allowsBalancing reports whether all replicas can be healthy after a fault. Otherwise the planner moves no primary.
func (k faultKind) allowsBalancing() bool {
	return k == slowDisk || k == nearlyFullDisk || k == restartedNode
}

// kindsOfSeed returns the kinds of a seed's faults, in random order. A slow disk is listed twice, because its latency
// decides what the nodes do about it.
func kindsOfSeed(seed uint64, random *rand.Rand) (first, second faultKind) {
	kinds := []faultKind{
		slowDisk, nearlyFullDisk, brokenLink, hungDisk, restartedNode, slowDisk, fullDisk, oneWayLink, failingDisk,
		missingDisk, crashedNode,
	}
	var pairs [][2]faultKind
	for i, a := range kinds {
		for _, b := range kinds[:i+1] {
			pairs = append(pairs, [2]faultKind{a, b})
		}
	}
	pair, at := pairs[(seed-1)%uint64(len(pairs))], random.IntN(2)
	return pair[at], pair[1-at]
}

// faultPair is the state of one seed.
type faultPair struct {
	*site
	faults []progress.Fault
	heals  []func()
	// booting has the functions that wait for the nodes that were started during a fault.
	booting map[int]func() error
}

func runFaultPair(t *testing.T, backend string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	shards := 1 + random.IntN(2)
	hold := progress.Steady
	first, second := kindsOfSeed(seed, random)
	if first.allowsBalancing() && second.allowsBalancing() {
		shards = 5 // if two nodes have all these primaries, one of them is overloaded
		hold += balancingTime
	}
	f := newFleet(t, provision.StoreLayout{Backend: backend, Shards: shards})
	f.history = 4 * time.Minute // for the monitor
	p := &faultPair{site: newUserSite(f), booting: map[int]func() error{}}
	p.random = random
	identity := filepath.Join(f.root, "admin") // the first node's disk may go missing
	require.NoError(t, os.CopyFS(identity, os.DirFS(f.identity)))
	require.NoError(t, os.Chmod(filepath.Join(identity, certs.KeyFile), 0o600))
	f.identity = identity
	t.Cleanup(p.heal)
	i, j := p.drawNodes(first, second)
	for group := range uint32(f.layout.Shards + 1) {
		p.placePrimary(group, choose(random, i, j, 1+random.IntN(progress.Nodes)))
	}
	monitor := p.startMonitor()

	time.Sleep(p.span(2*time.Second, 3*time.Second))
	p.inject(first, i)
	time.Sleep(choose(random, 0, p.span(0, 3*time.Second), p.span(3*time.Second, 15*time.Second)))
	p.inject(second, j)
	if _, can := progress.CanWork(p.faults, time.Now()); !can {
		hold = p.span(time.Second, 20*time.Second)
	}
	err := monitor.Hold(p.faults, hold)
	verdict := p.assess().Sentence
	p.note("%v; status: %s", monitor.Record(), verdict)
	require.NoError(t, err)
	require.NotRegexp(t, "force|restore", verdict)

	p.heal()
	p.restartAll()
	healed := time.Now()
	p.until("all is healthy", func(*manage.Status) bool {
		return p.assess().Health == operator.Healthy && p.allReady() && monitor.CommittedSince(healed)
	})
	require.NoError(t, monitor.Judge(p.faults))
	require.LessOrEqual(t, time.Since(healed), healingMax)
	require.NoError(t, monitor.CheckHistory(p.ctx))
}

// drawNodes returns the nodes of two faults, and gives each disk some free space.
func (p *faultPair) drawNodes(first, second faultKind) (i, j int) {
	for i := 1; i <= progress.Nodes; i++ {
		p.machine[i].disk.free.Store(5<<30 + p.random.Uint64N(90<<30))
	}
	order := p.random.Perm(progress.Nodes)
	// A node without its directory would start as a new one, and a process cannot end twice, or while its disk hangs.
	stops := second == restartedNode || second == crashedNode
	apart := first == second || stops && slices.Contains([]faultKind{missingDisk, hungDisk, crashedNode}, first)
	if !apart && p.random.IntN(4) == 0 {
		return 1 + order[0], 1 + order[0]
	}
	return 1 + order[0], 1 + order[1]
}

func (p *faultPair) startMonitor() *progress.Monitor {
	nodes := p.addresses(p.running()...)
	monitor, err := progress.Dial(p.ctx, clerk.Options{
		Coordinators: nodes, Identity: p.identity, Token: p.token, DialOptions: DialThrough(p.network, ""),
	}, p.layout.Shards)
	require.NoError(p, err)
	p.Cleanup(func() { monitor.Close() })
	p.began = time.Now() // the judge's times count from here
	p.note("the load starts")
	monitor.Start(p.ctx, nodes, p.dial())
	return monitor
}

// inject starts a fault on a node. A restart has ended when it returns.
func (p *faultPair) inject(kind faultKind, i int) {
	fault, heal := progress.Fault{Node: i, Disables: true, From: time.Now()}, func() {}
	fault.Full = kind == nearlyFullDisk || kind == fullDisk
	switch kind {
	case slowDisk: // from 30 ms to 1.5 s, as often below 200 ms as above
		fault.Disables, fault.Latency = false, time.Duration(30*math.Pow(50, p.random.Float64()))*time.Millisecond
		heal = p.addDiskFault(i, fault.Latency, nil)
	case hungDisk:
		heal = p.addDiskFault(i, time.Hour, nil)
	case failingDisk:
		heal = p.addDiskFault(i, 0, syscall.EIO)
	case nearlyFullDisk: // it has room for the log, but not for more data
		heal = p.leaveFree(i, 34<<20+p.random.Uint64N(30<<20))
	case fullDisk:
		heal = p.leaveFree(i, 1<<20+p.random.Uint64N(15<<20))
	case missingDisk: // open files keep working
		away := p.detach(i)
		heal = func() { require.NoError(p, os.Rename(away, p.directory(i)), "the node has created a new directory") }
	case brokenLink, oneWayLink:
		fault.Disables, fault.Peer, heal = false, 1+(i+p.random.IntN(2))%progress.Nodes, p.network.Heal
		from, to := p.address(i), p.address(fault.Peer)
		if kind == brokenLink {
			p.network.Partition(from, to)
		} else {
			p.network.Cut(from, to)
		}
	case crashedNode, restartedNode:
		p.awaitBoot(i)
		if p.nodes[i] != nil {
			p.kill(i)
		}
	}
	p.note("%s on node %d (latency %v, peer %d)", kind, i, fault.Latency, fault.Peer)
	if kind == restartedNode {
		time.Sleep(p.span(0, 4*time.Second))
		p.note("start %d", i)
		p.booting[i], fault.Until = p.launch(i, p.nodeOptions(i, p.everyMachine()...)), time.Now()
		if p.machine[i].faults.fault.Load() == nil {
			p.awaitBoot(i)
		}
	}
	p.faults, p.heals = append(p.faults, fault), append(p.heals, heal)
}

func (p *faultPair) leaveFree(i int, bytes uint64) (heal func()) {
	before := p.machine[i].disk.free.Swap(bytes)
	return func() { p.machine[i].disk.free.Store(before) }
}

// addDiskFault is impairDisk for a disk that may have a fault already.
func (p *faultPair) addDiskFault(i int, delay time.Duration, err error) (heal func()) {
	if earlier := p.machine[i].faults.fault.Load(); earlier != nil {
		delay, err = max(delay, earlier.delay), cmp.Or(err, earlier.err)
	}
	return p.impairDisk(i, delay, err)
}

// awaitBoot waits until a node that is starting runs, or has exited because of its fault.
func (p *faultPair) awaitBoot(i int) {
	if wait := p.booting[i]; wait != nil {
		delete(p.booting, i)
		p.note("node %d has started: %v", i, wait())
	}
}

// heal ends the faults of disks and links.
func (p *faultPair) heal() {
	heals := p.heals
	p.heals = nil
	for _, heal := range slices.Backward(heals) {
		heal()
	}
}

// restartAll starts the nodes that are down, which ends the last faults.
func (p *faultPair) restartAll() {
	p.note("heal")
	for i := 1; i <= progress.Nodes; i++ {
		if p.awaitBoot(i); p.nodes[i] == nil {
			p.boot(i)
		}
	}
	for i := range p.faults {
		if p.faults[i].Until.IsZero() {
			p.faults[i].Until = time.Now()
		}
	}
	p.lastFault = time.Now()
}
