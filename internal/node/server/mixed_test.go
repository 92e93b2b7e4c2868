package server

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/manage"
	"github.com/viewline/viewline/txn"
)

// TestMixedWorkload runs the workload of package model on real nodes in virtual time, while commits are delayed, nodes
// fail, shards spill and slots move. Backups and exports run beside it (mixed_copies_test.go).
//
// Except at full size, the runs are shortened. `make search ONLY=mixed` runs many seeds.
func TestMixedWorkload(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	var mu sync.Mutex
	byBackend := map[string]eventCounts{config.BackendVR: {}, config.BackendRaft: {}}
	searchBackends(t, search.Sample(1, 1), func(t *testing.T, backend string, seed uint64) {
		settings := chooseMixedSettings(backend, seed)
		if !testutil.Full() {
			settings.shorten()
		}
		counts := runMixed(t, settings)
		counts["seeds"] = 1
		mu.Lock()
		defer mu.Unlock()
		byBackend[backend].add(counts)
	})
	for backend, counts := range byBackend {
		t.Log(backend, counts)
		if testutil.Full() && counts["seeds"] >= coveringSeeds {
			events := append(model.Coverage(), "replicas with history_shortened", "exports of several snapshots")
			require.Empty(t, counts.missing(events...), "no seed on %s has these events", backend)
			require.Less(t, 4*counts["copies that gave up"], counts["copies"], "too many copies gave up on %s", backend)
		}
	}
}

// coveringSeeds is the number of seeds that exercise even the rare events. Ten usually do.
const coveringSeeds = 30

// eventCounts has the result of model.Workload.Counts, for one or several runs.
type eventCounts map[string]int

func (c eventCounts) add(other eventCounts) {
	for event, n := range other {
		c[event] += n
	}
}

// missing returns the events that have not occurred.
func (c eventCounts) missing(events ...string) []string {
	return slices.DeleteFunc(slices.Clone(events), func(event string) bool { return c[event] > 0 })
}

// mixedSettings are the properties of a run that its seed chooses.
type mixedSettings struct {
	layout   provision.StoreLayout
	duration time.Duration // of the faults
	// spills gives the nodes less memory than the ballast needs, which also shortens the history.
	spills    bool
	history   time.Duration
	pageBytes int // of a scan; small pages make a small store take many requests
	model     model.Options
	// commitDelay is the longest delay of a commit of a distant clerk.
	commitDelay time.Duration
	copiers     int           // the number of concurrent backups, and that of concurrent exports
	stallMax    time.Duration // the longest time for which a copy is held up at once
	// autoShards replaces the random moves by changes of the nodes, under viewline plan --shards auto.
	autoShards bool
}

func choose[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func chooseMixedSettings(backend string, seed uint64) mixedSettings {
	random := rand.New(rand.NewPCG(seed, 0))
	s := mixedSettings{
		layout:      provision.StoreLayout{Backend: backend, Shards: 2},
		duration:    25 * time.Second,
		copiers:     3,
		stallMax:    9 * time.Second,
		spills:      seed%4 != 0,
		history:     choose(random, 5*time.Second, 8*time.Second, 2*time.Minute),
		pageBytes:   choose(random, 64<<10, 128<<10),
		commitDelay: choose(random, 100*time.Millisecond, 200*time.Millisecond),
		model: model.Options{
			Seed: seed, Libraries: true, Pause: choose(random, 100*time.Millisecond, 300*time.Millisecond),
			Ballast: 96, BallastPause: choose(random, 100*time.Millisecond, 300*time.Millisecond),
		},
	}
	if random.IntN(3) == 0 {
		s.layout.Placement, s.layout.Splits = "range", []string{model.BallastKey(s.model.Ballast / 2)}
	}
	return s
}

// shorten makes a run end as soon as it has reached its goals, and makes those cheap.
func (s *mixedSettings) shorten() {
	s.duration, s.copiers, s.stallMax = 0, 1, 500*time.Millisecond
}

// goals returns the events for which a run waits, however short its duration.
func (s mixedSettings) goals() []string {
	goals := []string{"failovers", "moves", "delayed commits", "backups", "increments", "exports"}
	if s.spills {
		goals = append(goals, "replicas with spilled")
	}
	if s.autoShards {
		goals = append(goals, "data on automatic shards")
	}
	if s.history < s.stallMax {
		goals = append(goals, "backups of several snapshots")
	}
	return goals
}

// mixedSite is a site with the workload.
type mixedSite struct {
	*site
	settings mixedSettings
	workload *model.Workload
	backups  []*backupSeries
}

// runMixed runs and checks one seed, and returns what it has exercised.
func runMixed(t *testing.T, settings mixedSettings) eventCounts {
	backend, m := settings.layout.Backend, &mixedSite{settings: settings}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%+v", settings)
		}
	})
	for range settings.copiers {
		m.backups = append(m.backups, &backupSeries{store: backup.NewDirectory(tempdir.New(t))})
	}
	synctest.Test(t, func(t *testing.T) {
		m.start(t)
		m.run()
	})
	for _, series := range m.backups { // a new bubble starts the clock again, so that the keys have not expired yet
		synctest.Test(t, func(t *testing.T) {
			series.restore(newFleet(t, provision.StoreLayout{Backend: backend}), m.workload)
		})
	}
	if err := m.workload.Check(); err != nil {
		t.Fatalf("%v\nthe faults and moves:\n%s", err, strings.Join(m.journal, "\n"))
	}
	counts := eventCounts(m.workload.Counts())
	compared := []string{"full backup", "incremental backup", "export", "get", "put", "events of the keys"}
	require.Empty(t, counts.missing(append(settings.goals(), compared...)...), "the run lacks these events")
	return counts
}

func (m *mixedSite) start(t *testing.T) {
	m.site = newSite(newFleet(t, m.settings.layout))
	m.random = rand.New(rand.NewPCG(m.settings.model.Seed, 1))
	m.history, m.records = m.settings.history, 10*time.Minute // outcomes are resolved at the end
	m.adjust = func(o *NodeOptions) {
		o.test.pageBytes, o.test.autoShards = m.settings.pageBytes, quickAutoShards()
		if m.settings.spills {
			o.test.memoryBudget = 384 << 10
		}
	}
	m.form()
	m.converge()
	m.enableMoves()
	options := m.settings.model
	options.Dial = m.dialCaller
	m.workload = model.New(options)
	m.Cleanup(m.workload.Stop)
	require.NoError(m, m.workload.Start(m.ctx))
}

// dial connects a clerk whose endpoint on the network has a name.
func (m *mixedSite) dial(name string, configure func(*clerk.Options)) *clerk.Clerk {
	options := clerk.Options{
		Coordinators: m.addresses(1, 2, 3), Insecure: true, DialOptions: DialThrough(m.network, name),
	}
	configure(&options)
	c, err := clerk.Dial(m.ctx, options)
	require.NoError(m, err)
	m.Cleanup(func() { assert.NoError(m, c.Close()) })
	return c
}

// dialCaller connects a clerk of the workload. Some commits of clerks 1 to 3 arrive long after they got their
// timestamps, and clerk 3 is also distant.
func (m *mixedSite) dialCaller(number int, configure func(*clerk.Options)) *clerk.Clerk {
	name := fmt.Sprint("clerk ", number)
	if number == 3 {
		m.network.Delay(name, m.span(3*time.Millisecond, 20*time.Millisecond))
	}
	delay := func() time.Duration {
		if rand.IntN(2) == 0 {
			return 0
		}
		m.workload.Count("delayed commits")
		return rand.N(m.settings.commitDelay)
	}
	return m.dial(name, func(o *clerk.Options) {
		configure(o)
		if number > 0 && number < model.Clerks {
			o.DialOptions = append(o.DialOptions, model.DelayCommits(delay))
		}
	})
}

// run injects faults and moves slots, and then lets the cluster and the copies finish.
func (m *mixedSite) run() {
	var copying sync.WaitGroup
	running, stop := context.WithCancel(m.ctx)
	defer copying.Wait()
	defer stop()
	for _, series := range m.backups {
		backups, exports, scratch := m.newCopier(running, "backup"), m.newCopier(running, "export"), m.TempDir()
		copying.Go(func() { backups.repeat(func() error { return series.add(m.ctx, backups) }) })
		copying.Go(func() { exports.repeat(func() error { return exports.export(m.ctx, scratch) }) })
	}
	last := m.survey()
	for began := time.Now(); !m.isOver(time.Since(began)); {
		m.move()
		m.pass(m.span(0, 2*time.Second))
		m.fail(last)
		m.pass(m.span(2*time.Second, 6*time.Second))
		last = m.countChanges(last)
	}
	stop()
	watchdog := time.AfterFunc(goalTimeout, m.reportHang)
	m.workload.Stop()
	copying.Wait()
	watchdog.Stop()
	m.converge()
	m.countChanges(last)
	require.NoError(m, m.workload.Resolve(m.ctx))
}

func (m *mixedSite) reportHang() {
	var stacks strings.Builder
	assert.NoError(m, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
	m.Errorf("a call has not returned %v after the last fault:\n%s", goalTimeout, &stacks)
}

func (m *mixedSite) isOver(elapsed time.Duration) bool {
	waiting := len(eventCounts(m.workload.Counts()).missing(m.settings.goals()...)) > 0
	return elapsed > goalTimeout || elapsed > m.settings.duration && !waiting
}

// move starts to move some slots. The cluster may refuse that.
func (m *mixedSite) move() {
	if m.settings.autoShards {
		m.unbalance()
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, time.Second)
	defer cancel()
	var err error
	if m.settings.layout.Placement == "range" {
		key := choose(m.random, "c", "hn", "l", model.BallastKey(m.random.IntN(m.settings.model.Ballast)), "tree/app/o")
		to := 3 - uint32(m.currentMap().Locate(key))
		_, err = m.client.Split(ctx, key, to, manage.ChangeOptions{})
		m.note("move the range at %q to shard %d: %v", key, to, err)
		return
	}
	slots := m.random.Perm(txn.SlotCount)[:txn.SlotCount/4]
	to := uint32(1 + m.random.IntN(2))
	_, err = m.client.MoveSlots(ctx, slots, to, manage.ChangeOptions{})
	m.note("move a quarter of the slots to shard %d: %v", to, err)
}

// fail crashes, pauses, isolates or sickens the node of a primary for a while, or crashes all nodes.
func (m *mixedSite) fail(last mixedSurvey) {
	primary := last.primaries[uint32(m.random.IntN(3))]
	nodes := m.running()
	at := max(slices.Index(m.addresses(nodes...), primary), 0)
	i, others := nodes[at], slices.Concat(nodes[at+1:], nodes[:at])
	duration := m.span(500*time.Millisecond, 4*time.Second)
	m.lastFault = time.Now().Add(duration)
	switch m.random.IntN(9) {
	case 0:
		for _, node := range m.running() {
			m.halt(node)
			defer m.boot(node)
		}
	case 1, 2:
		m.halt(i)
		defer m.boot(i)
	case 3, 4:
		m.note("pause %d for %v", i, duration)
		m.network.Pause(m.address(i))
		defer m.network.Resume(m.address(i))
	case 5, 6:
		fault := choose(m.random, sicknesses()...)
		m.note("%s: node %d, for %v", fault.name, i, duration)
		defer fault.begin(m.site, i, others[0])()
	default:
		m.note("isolate %d for %v", i, duration)
		for _, other := range others {
			m.network.Partition(m.address(i), m.address(other))
		}
		defer m.network.Heal()
	}
	m.pass(duration)
}

// mixedSurvey is what the coverage needs to know about the cluster.
type mixedSurvey struct {
	primaries map[uint32]string // the address for each group
	owners    []txn.ShardID     // of the ballast and of some other keys
}

func (m *mixedSite) survey() mixedSurvey {
	found, current := mixedSurvey{primaries: map[uint32]string{}}, m.currentMap()
	for _, r := range operator.Survey(m.ctx, groupsOfMap(current), DialThrough(m.network, "")...) {
		if r.Role == "primary" && r.Serving {
			found.primaries[r.Group] = r.Address
		}
		for _, counter := range []string{"spilled", "history_shortened"} {
			if r.Counters[counter] > 0 {
				m.workload.Count("replicas with " + counter)
			}
		}
		require.Zero(m, r.Counters["invariant_breaks"]+r.Counters["contradictions"], "%+v", r)
	}
	for _, key := range []string{"c", "hn", "l", "tree/app/o"} {
		found.owners = append(found.owners, current.Locate(key))
	}
	for n := range m.settings.model.Ballast {
		found.owners = append(found.owners, current.Locate(model.BallastKey(n)))
	}
	return found
}

// countChanges counts the failovers and moves since a survey, and returns a new one.
func (m *mixedSite) countChanges(before mixedSurvey) mixedSurvey {
	now := m.survey()
	if !slices.Equal(before.owners, now.owners) {
		m.workload.Count("moves")
	}
	for group, address := range now.primaries {
		if before.primaries[group] != address {
			m.workload.Count("failovers")
		}
	}
	maps.Copy(before.primaries, now.primaries) // a group without a primary keeps its last one
	now.primaries = before.primaries
	return now
}
