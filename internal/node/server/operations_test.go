package server

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// TestOperations runs real nodes in virtual time. An operator runs random commands (operations_commands_test.go) among
// faults and a checked load, and the rules of operations_rules_test.go must hold throughout. A seed fixes the commands
// and the faults, but not the order of goroutines.

var logNodes = flag.Bool("log-nodes", false, "print the logs of the nodes of the seeded tests")

const (
	commandsPerSeed = 4
	// machines is the number of addresses. They are reused.
	machines = 8
	// goalTimeout is the time within which every command must reach its goal, once the faults are healed.
	goalTimeout = 3 * time.Minute
)

func TestOperations(t *testing.T) {
	testutil.SkipUnlessLarge(t)
	searchBackends(t, search.Sample(1, 3), inBubble(operate))
}

// seededTest runs one seed on one backend.
type seededTest func(t *testing.T, backend string, seed uint64)

// searchBackends runs each selected seed on both backends.
func searchBackends(t *testing.T, sample []uint64, test seededTest) {
	search.Run(t, sample, func(t *testing.T, seed uint64) {
		for _, backend := range []string{config.BackendVR, config.BackendRaft} {
			t.Run(backend, func(t *testing.T) { test(t, backend, seed) })
		}
	})
}

func inBubble(test seededTest) seededTest {
	return func(t *testing.T, backend string, seed uint64) {
		synctest.Test(t, func(t *testing.T) { test(t, backend, seed) })
	}
}

func operate(t *testing.T, backend string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	layout := provision.StoreLayout{Backend: backend, Shards: 1 + random.IntN(2)}
	if random.IntN(5) == 0 {
		layout.Durability = "memory"
	}
	s := newSite(newFleet(t, layout))
	s.records = 40 * time.Second // longer than any outage, so that the load learns every outcome
	s.note("%+v", layout)
	s.form()
	finish := s.load(s.everyMachine()...)
	for i := range uint64(commandsPerSeed) {
		s.random = rand.New(rand.NewPCG(seed, 1+i)) // so that the state after one command does not change the next
		command := operatorCommands()[s.random.IntN(len(operatorCommands()))]
		s.note("COMMAND %s", command.name)
		command.run(s)
		s.converge()
	}
	finish()
}

// site is a fleet with an operator, whose machines have faults.
type site struct {
	*fleet
	random  *rand.Rand
	client  *manage.Client
	began   time.Time
	journal []string
	machine [machines + 1]machine
	observations
}

// machine has the faults of one address.
type machine struct {
	disk   fakeDisk
	faults faultyDisk
	// mutedCoordinator drops the messages of its replica of the coordinator.
	mutedCoordinator atomic.Bool
	// mute drops the messages of its replicas. advertise, if set, is an address at which nothing listens.
	mute      atomic.Bool
	advertise string
}

func newSite(f *fleet) *site {
	s := &site{fleet: f, began: time.Now(), random: rand.New(rand.NewPCG(0, 0))}
	f.history = cmp.Or(f.history, 5*time.Second)
	f.Cleanup(func() {
		if f.Failed() {
			f.Log("\n" + strings.Join(s.journal, "\n"))
		}
	})
	return s
}

// onSites runs a scenario on a settled cluster of three nodes, on each backend.
func onSites(t *testing.T, layout provision.StoreLayout, scenario func(*site)) {
	onBothBackends(t, layout, func(f *fleet) {
		s := newSite(f)
		s.form()
		s.converge()
		scenario(s)
	})
}

func (s *site) note(format string, arguments ...any) {
	line := fmt.Sprintf("%6.1f s  ", time.Since(s.began).Seconds()) + fmt.Sprintf(format, arguments...)
	if s.journal = append(s.journal, line); *logNodes {
		fmt.Fprintln(os.Stderr, line)
	}
}

func (s *site) everyMachine() (all []int) {
	for i := range machines {
		all = append(all, i+1)
	}
	return all
}

func (s *site) running() []int { return slices.Sorted(maps.Keys(s.nodes)) }

func (s *site) pick(nodes []int) int { return nodes[int(s.random.Float64()*float64(len(nodes)))] }

// anyHolder returns a running node that has a replica.
func (s *site) anyHolder() int {
	return s.pick(slices.DeleteFunc(s.running(), func(i int) bool { return len(s.replicasOn(i)) == 0 }))
}

// freeMachine returns a machine without a directory.
func (s *site) freeMachine() int {
	return s.pick(slices.DeleteFunc(s.everyMachine(), func(i int) bool {
		_, err := os.Stat(s.directory(i))
		return err == nil
	}))
}

func (s *site) span(low, high time.Duration) time.Duration {
	return low + time.Duration(s.random.Int64N(int64(high-low))).Truncate(time.Millisecond)
}

func (s *site) nodeOptions(i int, join ...int) StoreOptions {
	m, options := &s.machine[i], s.options(i, join...)
	options.Admin, options.Advertise = s.adminAddress(i), m.advertise
	options.Node.test.diskSpace, options.Node.test.diskFaults = &m.disk, &m.faults
	options.Node.Pass = func(group, _, _ uint32) bool {
		return !m.mute.Load() && (group != config.CoordinatorGroup || !m.mutedCoordinator.Load())
	}
	if *logNodes {
		options.Node.Logger = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("machine", i)
	}
	return options
}

// form founds a cluster of three nodes, and returns as soon as it serves.
func (s *site) form() {
	var waits []func() error
	for i := 1; i <= 3; i++ {
		options := s.nodeOptions(i, 1, 2, 3)
		options.Expect = 3
		waits = append(waits, s.launch(i, options))
	}
	for _, wait := range waits {
		require.NoError(s, wait())
	}
	s.client = s.manager(s.everyMachine()...)
	s.until("the cluster has formed", func(status *manage.Status) bool { return status.Expect == 0 })
	s.must("set the policy", func(ctx context.Context) error {
		_, err := s.client.SetPolicy(ctx, manage.Policy{DeadAfter: 5 * time.Second}, manage.ChangeOptions{})
		return err
	})
}

func (s *site) boot(i int) {
	s.note("start %d", i)
	require.NoError(s, s.launch(i, s.nodeOptions(i, s.everyMachine()...))())
}

// addNode starts an empty node. prepare may give its machine a fault.
func (s *site) addNode(prepare func(*machine)) int {
	i := s.freeMachine()
	if prepare != nil {
		prepare(&s.machine[i])
	}
	s.boot(i)
	s.until("the new node is up", func(status *manage.Status) bool {
		node := status.Node(s.nodes[i].Node)
		return node != nil && node.Health == manage.Up
	})
	return i
}

// halt kills a node. With durability memory, it leaves the directory as a crash does.
func (s *site) halt(i int) {
	s.note("crash %d", i)
	s.lastFault = time.Now()
	if s.layout.Durability != "memory" {
		s.kill(i)
		return
	}
	s.network.Pause(s.address(i))
	running := filepath.Join(s.root, "running")
	s.copyDirectory(i, running)
	s.kill(i)
	require.NoError(s, errors.Join(os.RemoveAll(s.directory(i)), os.Rename(running, s.directory(i))))
}

// destroy kills a node if it runs, erases its directory, and repairs its machine.
func (s *site) destroy(i int) {
	s.note("erase %d", i)
	if s.lastFault = time.Now(); s.nodes[i] != nil {
		s.kill(i)
	}
	require.NoError(s, os.RemoveAll(s.directory(i)))
	s.forget(i)
	s.machine[i].disk.full.Store(false)
	s.machine[i].mute.Store(false)
	s.machine[i].advertise = ""
}

// disturb causes a random fault that the cluster must survive, and heals it. mayCrash is false while another node has
// lost its data, because durability memory does not survive both.
func (s *site) disturb(mayCrash bool) {
	s.pass(s.span(0, 1500*time.Millisecond))
	i, duration, kind := s.pick(s.running()), s.span(300*time.Millisecond, 12*time.Second), s.random.IntN(7)
	var heal func()
	switch {
	case kind == 0 && (mayCrash || s.layout.Durability != "memory"):
		s.halt(i)
		heal = func() { s.boot(i) }
	case kind == 1:
		s.note("isolate %d for %v", i, duration)
		for _, other := range s.everyMachine() {
			if other != i {
				s.network.Partition(s.address(i), s.address(other))
			}
		}
		heal = s.network.Heal
	case kind == 2:
		other := s.pick(s.running())
		s.note("separate %d from %d for %v", i, other, duration)
		if other != i {
			s.network.Partition(s.address(i), s.address(other))
		}
		heal = s.network.Heal
	case kind == 3:
		s.note("fill the disk of %d for %v", i, duration)
		was := s.machine[i].disk.full.Swap(true)
		heal = func() { s.machine[i].disk.full.Store(was) }
	case kind == 4 || kind == 5:
		fault, other := choose(s.random, sicknesses()...), s.pick(s.running())
		s.note("%s: node %d, with %d, for %v", fault.name, i, other, duration)
		heal = fault.begin(s, i, other)
	default:
		return
	}
	s.lastFault = time.Now().Add(duration)
	s.pass(duration)
	heal()
}

// pass lets time pass, and checks the rules meanwhile. It returns the last status, or nil.
func (s *site) pass(duration time.Duration) (status *manage.Status) {
	for end := time.Now().Add(duration); time.Now().Before(end); {
		time.Sleep(min(time.Until(end), 250*time.Millisecond))
		status = s.observe()
	}
	return status
}

// until waits for a condition, and checks the rules meanwhile.
func (s *site) until(goal string, done func(*manage.Status) bool) {
	s.Helper()
	var last *manage.Status
	for began := time.Now(); time.Since(began) < goalTimeout; {
		if status := s.pass(250 * time.Millisecond); status != nil {
			if last = status; done(status) {
				s.note("%s", goal)
				return
			}
		}
	}
	require.Failf(s, "a goal is not reached", "%s\n%+v\n%s", goal, last, s.assess().Sentence)
}

// must repeats a command until the cluster accepts it.
func (s *site) must(what string, command func(context.Context) error) {
	s.Helper()
	var err error
	for began := time.Now(); time.Since(began) < goalTimeout; s.pass(time.Second) {
		ctx, cancel := context.WithTimeout(s.ctx, 10*time.Second)
		err = command(ctx)
		if cancel(); err == nil {
			s.note("%s", what)
			return
		}
	}
	require.NoError(s, err, what)
}

// nodeChange is a method of manage.Client.
type nodeChange func(context.Context, string, manage.ChangeOptions) (*manage.Status, error)

func (s *site) mustChange(what string, change nodeChange, node string) {
	s.Helper()
	s.must(what+" "+node, func(ctx context.Context) error {
		_, err := change(ctx, node, manage.ChangeOptions{})
		return err
	})
}

// converge waits until nothing is left to do, and every view of the cluster's health agrees.
func (s *site) converge() {
	s.Helper()
	s.until("the cluster is whole", func(status *manage.Status) bool {
		for i, running := range s.nodes {
			if n := status.Node(running.Node); n == nil || n.Health != manage.Up || n.Replicas != len(s.replicasOn(i)) {
				return false
			}
		}
		return status.Settled() && len(status.Nodes) == len(s.nodes) && s.slotsSettled() && s.looksHealthy()
	})
}

func (s *site) slotsSettled() bool {
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	layout, err := s.client.Layout(ctx)
	return err == nil && !layout.Moving() &&
		!slices.ContainsFunc(layout.Shards, func(shard manage.Shard) bool { return shard.Removing })
}
