package server

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/bubble"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

// fleet runs the nodes of viewline start on an in-memory network, in virtual time. Node i has the address db<i>:7001.
type fleet struct {
	*testing.T
	ctx     context.Context
	network *memnet.Network
	root    string
	host    string // format of a node's address
	layout  provision.StoreLayout
	nodes   map[int]*fleetNode
	history time.Duration // how long shards keep versions and records; 0: the defaults
	records time.Duration // how long they keep records, if that is longer
	// secure, if set, adds TLS to the options of a node. identity is that of the clients.
	secure   func(i int, options *StoreOptions)
	identity string
	token    string // of the clerks, if they belong to an ordinary user
	logger   *slog.Logger
	adjust   func(*NodeOptions) // may be nil
}

type fleetNode struct {
	*Store
	cancel context.CancelFunc
	ended  chan error
}

func newFleet(t *testing.T, layout provision.StoreLayout) *fleet {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	f := &fleet{T: t, ctx: ctx, network: memnet.New(), root: tempdir.New(t), host: "192.0.2.%d:7001", layout: layout, nodes: map[int]*fleetNode{}}
	t.Cleanup(func() {
		for i := range f.nodes {
			f.kill(i)
		}
		cancel()
	})
	return f
}

// runFleet runs a scenario on a backend. join_e2e_test.go has the runs on Raft, which take longer.
func runFleet(t *testing.T, backend string, scenario func(*fleet)) {
	testutil.RunVirtual(t, backend, func(t *testing.T) { scenario(newFleet(t, provision.StoreLayout{Backend: backend})) })
}

func (f *fleet) address(i int) string   { return fmt.Sprintf(f.host, i) }
func (f *fleet) directory(i int) string { return filepath.Join(f.root, strconv.Itoa(i)) }

func (f *fleet) addresses(nodes ...int) (addresses []string) {
	for _, i := range nodes {
		addresses = append(addresses, f.address(i))
	}
	return addresses
}

func (f *fleet) options(i int, join ...int) StoreOptions {
	options := StoreOptions{
		Directory: f.directory(i), Listen: f.address(i), Join: f.addresses(join...), Layout: f.layout,
		// Slow heartbeats make virtual time cheap.
		Node: NodeOptions{Network: f.network, Insecure: true, Logger: f.logger, Tuning: Tuning{
			HeartbeatInterval: 200 * time.Millisecond, ViewChangeTimeoutMin: 600 * time.Millisecond, ViewChangeTimeoutMax: 1200 * time.Millisecond,
			ThresholdLag: f.history / 2, VersionHorizonLag: f.history, RecordHorizonLag: max(f.history, f.records),
		}},
	}
	options.Node = WithMemoryBudget(options.Node, 4<<30) // and an empty disk, whatever this machine has
	if f.adjust != nil {
		f.adjust(&options.Node)
	}
	if f.secure != nil {
		options.Node.Insecure = false
		f.secure(i, &options)
	}
	return options
}

// launch opens a node in the background. The function that it returns waits for the result.
func (f *fleet) launch(i int, options StoreOptions) (wait func() error) {
	ctx, cancel := context.WithCancel(f.ctx)
	n, opened := &fleetNode{cancel: cancel, ended: make(chan error, 1)}, make(chan error, 1)
	f.nodes[i] = n
	go func() {
		var err error
		n.Store, err = OpenStore(ctx, options)
		if opened <- err; err == nil {
			err = n.Run(ctx, time.Second)
		}
		n.ended <- err
	}()
	return func() error {
		err := <-opened
		if err != nil {
			f.kill(i)
		}
		bubble.Settle()
		return err
	}
}

func (f *fleet) start(i int, join ...int) {
	f.Helper()
	require.NoError(f, f.launch(i, f.options(i, join...))())
}

// found starts a cluster of n nodes with Expect.
func (f *fleet) found(n int) (all []int) {
	for i := range n {
		all = append(all, i+1)
	}
	var waits []func() error
	for _, i := range all {
		options := f.options(i, all...)
		options.Expect = n
		waits = append(waits, f.launch(i, options))
	}
	for _, wait := range waits {
		require.NoError(f, wait())
	}
	return all
}

// stop shuts a node down gracefully.
func (f *fleet) stop(i int) error {
	n := f.nodes[i]
	delete(f.nodes, i)
	n.cancel()
	defer bubble.Settle()
	return <-n.ended
}

// kill stops a node without letting it hand anything over.
func (f *fleet) kill(i int) {
	f.network.Pause(f.address(i))
	f.network.Reset(f.address(i))
	_ = f.stop(i)
	f.network.Reset(f.address(i))
	f.network.Resume(f.address(i))
}

func (f *fleet) wipe(i int) {
	f.kill(i)
	require.NoError(f, os.RemoveAll(f.directory(i)))
}

func (f *fleet) manager(nodes ...int) *manage.Client {
	c, err := manage.Dial(f.ctx, manage.Options{Coordinators: f.addresses(nodes...), Identity: f.identity, Insecure: f.identity == "", DialOptions: DialThrough(f.network, "")})
	require.NoError(f, err)
	f.Cleanup(func() { c.Close() })
	return c
}

func (f *fleet) clerk(hooks clerk.Hooks, nodes ...int) *clerk.Clerk {
	c, err := clerk.Dial(f.ctx, clerk.Options{Coordinators: f.addresses(nodes...), Identity: f.identity, Insecure: f.identity == "", DialOptions: DialThrough(f.network, ""), Hooks: hooks, Token: f.token})
	require.NoError(f, err)
	f.Cleanup(func() { c.Close() })
	return c
}

func (f *fleet) await(c *manage.Client, what string, done func(*manage.Status) bool) *manage.Status {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.ctx, 2*time.Minute)
	defer cancel()
	status, err := c.Wait(ctx, done)
	require.NoError(f, err, "%s: %+v", what, status)
	bubble.Settle()
	return status
}

// settle waits until exactly the running nodes are listed, all up, and each has only the directories of its replicas.
func (f *fleet) settle(c *manage.Client) *manage.Status {
	f.Helper()
	return f.await(c, "the cluster settles", func(s *manage.Status) bool {
		for i := range f.nodes {
			if n := s.Node(f.address(i)); n == nil || n.Health != manage.Up || n.Replicas != len(f.replicasOn(i)) {
				return false
			}
		}
		return s.Settled() && len(s.Nodes) == len(f.nodes)
	})
}

// replicasOn returns the names of the replicas' directories on a node.
func (f *fleet) replicasOn(i int) (names []string) {
	entries, err := os.ReadDir(f.directory(i))
	require.NoError(f, err)
	for _, entry := range entries {
		if entry.IsDir() && (strings.HasPrefix(entry.Name(), "coordinator-") || strings.HasPrefix(entry.Name(), "shard-")) {
			names = append(names, entry.Name())
		}
	}
	return names
}

// copiesOf returns the number of directories, on running nodes, whose names have a prefix.
func (f *fleet) copiesOf(prefix string) (count int) {
	for i := range f.nodes {
		count += len(slices.DeleteFunc(f.replicasOn(i), func(name string) bool { return !strings.HasPrefix(name, prefix) }))
	}
	return count
}

// load increments pairs of counters until the function that it returns is called. That checks that no call has failed, that the
// history is strictly serializable, and that no increment is lost.
func (f *fleet) load(nodes ...int) (finish func()) {
	const counters = 6
	history := recorder.New(recorder.Options{})
	c, driver, commits := f.clerk(history.Hooks(), nodes...), workload.NewDriver(f.ctx), new(atomic.Int64)
	add := func(ctx context.Context, tx *clerk.Txn, counter, delta int) (int, error) {
		key := "counter/" + strconv.Itoa(counter%counters)
		values, err := tx.GetMulti(ctx, key)
		if err != nil {
			return 0, err
		}
		value, _ := strconv.Atoi(string(values[0].Bytes)) // 0 at first
		return value, tx.Put(key, []byte(strconv.Itoa(value+delta)))
	}
	driver.Start(func(ctx context.Context, client *workload.Client) error {
		first := client.Random.IntN(counters)
		defer commits.Add(1)
		return c.Update(ctx, func(tx *clerk.Txn) (err error) {
			if _, err = add(ctx, tx, first, 1); err == nil {
				_, err = add(ctx, tx, first+1, 1)
			}
			return err
		})
	}, workload.Options{Clerks: []*clerk.Clerk{c}, Clients: 2, Pause: 400 * time.Millisecond})
	f.Cleanup(func() { driver.Stop() })
	return func() {
		f.Helper()
		require.NoError(f, driver.Finish())
		sum := 0
		require.NoError(f, c.Update(f.ctx, func(tx *clerk.Txn) error {
			sum = 0
			for counter := range counters {
				value, err := add(f.ctx, tx, counter, 0)
				if sum += value; err != nil {
					return err
				}
			}
			return nil
		}))
		require.Positive(f, sum)
		require.EqualValues(f, 2*commits.Load(), sum)
		require.NoError(f, check.Strict(history.History()))
	}
}
