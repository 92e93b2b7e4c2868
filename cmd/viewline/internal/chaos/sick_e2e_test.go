//go:build e2e

package chaos

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/workload"
)

var (
	binaryFlag = flag.String("binary", "", "the program that the nodes run")
	holdFlag   = flag.Duration("hold", 0, "the duration of each case's fault or load; 0: its default")
)

const (
	measuredShard = 1
	// The light load starts a transaction every loadInterval, whether or not earlier ones have finished.
	loadInterval = 50 * time.Millisecond
	loadTimeout  = 5 * time.Second
	loadKeys     = 10_000
	// The usual latency is measured for settleTime before a fault, and pauses for as long after the recovery.
	settleTime = 3 * time.Second
)

// measurement runs cases on each backend, and prints a table.
type measurement struct {
	*testing.T
	mu   sync.Mutex
	rows []string
}

// newMeasurement skips the test unless `make long` runs it by this name.
func newMeasurement(t *testing.T, name, header string) *measurement {
	testutil.SkipUnlessLong(t, name)
	m := &measurement{T: t}
	t.Cleanup(func() {
		slices.Sort(m.rows)
		table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintf(table, "backend\tcase\theld\t%s\n%s", header, strings.Join(m.rows, ""))
		require.NoError(t, table.Flush())
	})
	return m
}

func (m *measurement) run(
	name string, hold time.Duration, spill bool, measure func(*measuredCluster, time.Duration) string,
) {
	hold = cmp.Or(*holdFlag, hold)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		m.Run(backend+"/"+name, func(t *testing.T) {
			t.Parallel()
			figures := measure(startMeasured(t, backend, spill), hold)
			m.mu.Lock()
			defer m.mu.Unlock()
			m.rows = append(m.rows, fmt.Sprintf("%s\t%s\t%v\t%s\n", backend, name, hold, figures))
		})
	}
}

// measuredCluster is three joined nodes, and a clerk of an ordinary user.
type measuredCluster struct {
	*joinedRun
	t     *testing.T
	clerk *clerk.Clerk
}

func startMeasured(t *testing.T, backend string, spill bool) *measuredCluster {
	c := startCluster(t, Options{Binary: *binaryFlag, Backend: backend, Shards: 1, Spill: spill})
	require.NotNil(t, c.run.network.namespaces, "network namespaces need root on Linux")
	return c
}

// startCluster starts the nodes with some additional flags.
func startCluster(t *testing.T, options Options, flags ...string) *measuredCluster {
	j := &joinedRun{run: &run{options: options}}
	j.options.setDefaults()
	directory, err := os.MkdirTemp("", "viewline-chaos-") //nolint:usetesting // it is kept after a failure
	require.NoError(t, err)
	require.NoError(t, j.prepare(directory))
	j.flags = append(j.flags, flags...)
	j.withDisks = false // fsyncs take their real time
	t.Cleanup(func() {
		require.NoError(t, errors.Join(j.fleet.close(false), j.run.close()))
		if t.Failed() {
			t.Logf("the nodes' data and logs stay in %s", directory)
			return
		}
		require.NoError(t, os.RemoveAll(directory))
	})
	ctx, cancel := context.WithTimeout(t.Context(), healthyTimeout)
	defer cancel()
	require.NoError(t, j.found(ctx))
	require.NoError(t, j.connect(ctx))
	c, err := clerk.Dial(ctx, j.clerkOptions())
	require.NoError(t, err)
	j.clerks = append(j.clerks, c)
	return &measuredCluster{j, t, c}
}

func (c *measuredCluster) status() (current *clusterStatus) {
	ctx, cancel := context.WithTimeout(c.t.Context(), commitTimeout)
	defer cancel()
	require.NoError(c.t, c.awaitStatus(ctx, "status prints", func(s *clusterStatus) error {
		current = s
		return nil
	}))
	return current
}

// place moves the primaries of the shards and of the coordinator to the machines with these indexes.
func (c *measuredCluster) place(ctx context.Context, shards, coordinator int) error {
	ctx, cancel := context.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	return c.awaitStatus(ctx, "the primaries are in place", func(s *clusterStatus) error {
		err := s.checkHealthy()
		for _, g := range s.Assessment.Groups {
			name, m := fmt.Sprint(g.Group), c.List()[shards]
			if g.Group == cluster.CoordinatorGroup {
				name, m = "coordinator", c.List()[coordinator]
			}
			if c.primaryOf(s, g.Group) != m {
				output, _ := c.commandOutput(ctx, "transfer", name, fmt.Sprint(s.replicaOn(m, g.Group)))
				err = errors.New(output)
			}
		}
		return err
	})
}

// transact reads and writes two random keys.
func (c *measuredCluster) transact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	a, b := "a"+strconv.Itoa(rand.IntN(loadKeys)), "b"+strconv.Itoa(rand.IntN(loadKeys))
	return c.clerk.Update(ctx, func(tx *clerk.Txn) error {
		_, err := tx.GetMulti(ctx, a, b)
		return errors.Join(err, tx.Put(a, []byte(b)), tx.Put(b, []byte(a)))
	})
}

// startLightLoad returns a function that stops the load, and returns its transactions in the order of their starts.
func (c *measuredCluster) startLightLoad() (stop func() timeline) {
	starting, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	var all timeline
	running.Go(func() {
		for ticks := time.Tick(loadInterval); starting.Err() == nil; <-ticks {
			s := &sample{began: time.Now()}
			all = append(all, s)
			running.Go(func() {
				s.failed = c.transact(c.t.Context()) != nil
				s.took = time.Since(s.began)
			})
		}
	})
	c.t.Cleanup(running.Wait)
	return func() timeline {
		cancel()
		running.Wait()
		return all
	}
}

// sickCase puts the shard's primary on machine 0. A disk fault strikes the victim. A link fault drops the packets from
// the peer to the victim, and back unless it is one-way.
type sickCase struct {
	name, kind                string
	coordinator, victim, peer int
	// cause is what status must say about the victim; "": any problem.
	cause string
	// unused means that no replica depends on the link, so status has nothing to report.
	oneWay, unused bool
}

func TestSickParts(t *testing.T) {
	m := newMeasurement(t, "sick-parts",
		"longest pause\tusual median\tmedian is back\tstatus names it\thealthy after\tfailed")
	run := func(s sickCase, hold time.Duration) { m.run(s.name, hold, false, s.measure) }
	for kind, hold := range map[string]time.Duration{"disk-hang": 90 * time.Second, "fsyncs-slow": 30 * time.Second} {
		for _, s := range []sickCase{
			{name: "shard", coordinator: 1},
			{name: "coordinator", coordinator: 1, victim: 1},
			{name: "both"},
			{name: "backup", coordinator: 1, victim: 2},
		} {
			s.name, s.kind, s.cause = kind+"-on-"+s.name, "sick-"+kind, causeDisk
			run(s, hold)
		}
	}
	run(sickCase{name: "fsyncs-hang-on-both", kind: "sick-fsyncs-hang", cause: causeDisk}, 90*time.Second)
	for _, s := range []sickCase{
		{name: "link-shard-coordinator", coordinator: 1, peer: 1, cause: causeCoordinator},
		{name: "link-shard-coordinator-one-way", coordinator: 1, peer: 1, cause: causeCoordinator, oneWay: true},
		{name: "link-shard-backup", coordinator: 1, victim: 2},
		{name: "link-coordinator-backup", coordinator: 1, victim: 2, peer: 1, cause: causeCoordinator},
		{name: "link-both-backup", victim: 2, cause: causeCoordinator},
		{name: "link-backup-backup", victim: 2, peer: 1, unused: true},
	} {
		run(s, 30*time.Second)
	}
}

func (s sickCase) inject(c *measuredCluster) (heal func() error, err error) {
	victim := c.List()[s.victim]
	if s.kind != "" {
		return c.inject(c.t.Context(), s.kind, victim)
	}
	links := []link{{c.List()[s.peer].id, victim.id}}
	if !s.oneWay {
		links = append(links, links[0].reverse())
	}
	return c.run.network.heal, c.run.network.drop(links...)
}

func (s sickCase) measure(c *measuredCluster, hold time.Duration) string {
	require.NoError(c.t, c.place(c.t.Context(), 0, s.coordinator))
	stop := c.startLightLoad()
	time.Sleep(settleTime)
	began := time.Now()
	heal, err := s.inject(c)
	require.NoError(c.t, err)
	held, cancel := context.WithTimeout(c.t.Context(), hold)
	defer cancel()
	named := "-"
	if !s.unused {
		named = elapsed(c.t, began, c.awaitStatus(held, "status names the cause", func(status *clusterStatus) error {
			return status.checkNames(c.List()[s.victim], s.cause)
		}))
	}
	<-held.Done()
	healed := time.Now()
	require.NoError(c.t, heal())
	limited, cancel := context.WithTimeout(c.t.Context(), healthyTimeout)
	defer cancel()
	healthy := elapsed(c.t, healed, c.AwaitHealthy(limited))
	time.Sleep(settleTime)
	ended := time.Now()
	all := stop()
	usual, back := all.between(time.Time{}, began).median(), "never"
	require.Less(c.t, usual, loadTimeout, "the load fails without a fault")
	if after, recovered := all.between(began, healed).untilMedianWithin(3 * usual); recovered {
		back = seconds(after)
	}
	return fmt.Sprintf("%s\t%v\t%s\t%s\t%s\t%d of %d", seconds(all.longestPause(began, ended)),
		usual.Round(100*time.Microsecond), back, named, healthy, all.failures(), len(all))
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

// elapsed formats the duration of a wait, and logs why it failed.
func elapsed(t *testing.T, since time.Time, err error) string {
	if err != nil {
		t.Log(err)
		return "never"
	}
	return seconds(time.Since(since))
}

func TestFalseAlarms(t *testing.T) {
	m := newMeasurement(t, "false-alarms", "view changes: coordinator\tshard\ttransactions\tfailed")
	m.run("full-load", 10*time.Minute, true, measureFullLoad)
	m.run("fsyncs-slow-on-all", 10*time.Minute, false, func(c *measuredCluster, hold time.Duration) string {
		stop := c.startLightLoad()
		changes := c.countViewChanges(func() {
			for _, m := range c.List() {
				heal, err := c.inject(c.t.Context(), "sick-fsyncs-slow", m)
				require.NoError(c.t, err)
				defer func() { require.NoError(c.t, heal()) }()
			}
			time.Sleep(hold)
		})
		all := stop()
		return fmt.Sprintf("%s\t%d\t%d", changes, len(all), all.failures())
	})
}

// measureFullLoad saturates the cores with small transactions, while other clients rewrite the spilled data.
func measureFullLoad(c *measuredCluster, hold time.Duration) string {
	const clients, ballastClients = 64, 2
	data := ballast{keys: ballastKeysPerShard}
	require.NoError(c.t, data.Setup(c.t.Context(), c.clerk))
	var done, failed [clients]int
	changes := c.countViewChanges(func() {
		driver := workload.NewDriver(c.t.Context())
		driver.Start(data.Step, workload.Options{Clerks: c.clerks, Clients: ballastClients, Timeout: loadTimeout})
		driver.Start(func(ctx context.Context, client *workload.Client) error {
			done[client.ID]++
			if c.transact(ctx) != nil {
				failed[client.ID]++
			}
			return nil
		}, workload.Options{Clerks: c.clerks, Clients: clients})
		time.Sleep(hold)
		require.NoError(c.t, driver.Finish())
	})
	require.NoError(c.t, c.checkSpilled(c.t.Context()))
	for id := 1; id < clients; id++ {
		done[0], failed[0] = done[0]+done[id], failed[0]+failed[id]
	}
	return fmt.Sprintf("%s\t%d\t%d", changes, done[0], failed[0])
}

// countViewChanges returns, for each group, the most view changes that one of its replicas counted during an action.
// That includes attempts that elected no primary.
func (c *measuredCluster) countViewChanges(action func()) string {
	count := func() map[[2]uint32]int {
		ctx, cancel := context.WithTimeout(c.t.Context(), healthyTimeout)
		defer cancel()
		require.NoError(c.t, c.AwaitHealthy(ctx))
		counts := map[[2]uint32]int{}
		for _, r := range c.status().Replicas {
			counts[[2]uint32{r.Group, r.Replica}] = int(r.Counters["view_changes"])
		}
		return counts
	}
	before := count()
	action()
	var most [measuredShard + 1]int
	for id, after := range count() {
		most[id[0]] = max(most[id[0]], after-before[id])
	}
	return fmt.Sprintf("%d\t%d", most[cluster.CoordinatorGroup], most[measuredShard])
}
