package starvation

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/verify/stamplog"
)

// The endpoints of the clerks. Only the link of farEndpoint is slow.
const farEndpoint, nearEndpoint = "far", "near"

// coldValue is the value of the first cold key.
const coldValue = "cold"

// stage is the cluster and the clerks of one seed. It starts the nodes itself, because cluster.Start has no range
// placement, and gives all shards the same number of replicas.
type stage struct {
	*program
	t       *testing.T
	network *memnet.Network
	layout  *cluster.Layout
	configs map[string]*cluster.NodeConfig  // by address
	nodes   map[string]*cluster.RunningNode // by address
	started time.Time
	// far belongs to the call, near to its neighbors, and apart to the bystanders.
	far, near, apart *clerk.Clerk
	callers          sync.WaitGroup
	followers        []*stamplog.Follower // each belongs to a caller, until those have stopped

	mu     sync.Mutex // guards all that follows
	record record
	visits []visit
	// goroutine runs the call.
	goroutine string
}

func newStage(t *testing.T, p *program, backend string) *stage {
	s := &stage{
		program: p, t: t, network: memnet.New(), started: time.Now(),
		configs: map[string]*cluster.NodeConfig{}, nodes: map[string]*cluster.RunningNode{},
	}
	s.record = record{
		history: p.history, transfer: p.transfer(), tolerance: p.roundTrip() + 2*time.Millisecond,
		mustAbort: p.has(func(s step) bool { return s.kind == stepExpectFalse }),
	}
	s.record.conditionMayFail = s.record.mustAbort || p.has(func(s step) bool { return s.kind == stepExpectRead })
	s.network.Delay(farEndpoint, p.delay)
	if p.bitsPerSecond > 0 {
		s.network.SetBandwidth(farEndpoint, p.bitsPerSecond)
	}
	s.startCluster(backend)
	s.near = s.dial(nearEndpoint, clerk.Options{})
	s.apart = s.dial(nearEndpoint, clerk.Options{})
	hooks := clerk.Hooks{Aborted: s.recordVerdict}
	s.far = s.dial(farEndpoint, clerk.Options{ConsistentReads: p.isConsistent, Hooks: hooks})
	return s
}

func (s *stage) startCluster(backend string) {
	replicas := func(group uint32) int {
		if group == s.fault.group && (s.fault.kind == faultFailover || s.fault.kind == faultHandover) {
			return 3
		}
		return 1
	}
	layout, err := config.LayoutOn(s.network, tempdir.New(s.t), replicas(0), s.shards, 3)
	require.NoError(s.t, err)
	for i := range layout.Shards {
		shard := &layout.Shards[i]
		shard.Replicas = shard.Replicas[:replicas(shard.ID)]
	}
	layout.Backend = backend
	if s.splits != nil {
		layout.Placement = cluster.PlacementRange
		layout.Splits = s.splits
	}
	s.layout = layout
	created, err := cluster.Initialise(layout)
	require.NoError(s.t, err)
	s.t.Cleanup(func() {
		for _, node := range s.nodes {
			require.NoError(s.t, node.Close())
		}
	})
	for _, file := range created.Nodes {
		node, err := cluster.ReadNodeConfig(file)
		require.NoError(s.t, err)
		s.configs[node.Address()] = node
		require.NoError(s.t, s.startNode(node.Address()))
	}
}

func (s *stage) startNode(address string) error {
	options := cluster.NodeOptions{Network: s.network, Tuning: cluster.Tuning{VersionHorizonLag: s.history}}
	node, err := cluster.StartNode(s.configs[address], options)
	if err == nil {
		s.nodes[address] = node
	}
	return err
}

func (s *stage) stopNode(address string) error {
	defer delete(s.nodes, address)
	return s.nodes[address].Close()
}

// address returns that of a group's first replica.
func (s *stage) address(group uint32) string { return s.layout.Groups()[group].Members[0].Address }

func (s *stage) dial(endpoint string, options clerk.Options) *clerk.Clerk {
	options.Coordinators = []string{s.address(0)}
	options.DialOptions = server.DialThrough(s.network, endpoint)
	options.DrainTimeout = time.Millisecond
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	connected, err := clerk.Dial(ctx, options)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = connected.Close() }) // cancelled calls may leave decisions undelivered
	return connected
}

// populate writes the keys that exist before the call.
func (s *stage) populate() {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	require.NoError(s.t, s.probe(ctx, s.near))
	require.NoError(s.t, s.probe(ctx, s.apart))
	if s.seed%4 != 0 { // otherwise the call is the first of its clerk
		require.NoError(s.t, s.probe(ctx, s.far))
	}
	lifetime := func(i int) time.Duration { return s.warmUp + time.Duration(i+1)*s.expiryEvery - s.expiryEvery/3 }
	began := s.now()
	require.NoError(s.t, s.near.Update(ctx, func(tx *clerk.Txn) error {
		err := tx.Put(s.key(areaCold, 0), []byte(coldValue))
		for i := range s.busyKeys {
			err = errors.Join(err, tx.Put(s.key(areaBusy, i), []byte("0")))
		}
		for i := range s.items {
			err = errors.Join(err, tx.Put(s.key(areaItems, 2*i), []byte("0")))
		}
		for i := range s.sessions {
			err = errors.Join(err, tx.PutFor(s.key(areaSession, i), nil, lifetime(i)))
		}
		return err
	}))
	for i := range s.sessions {
		within := span{began + lifetime(i) - time.Millisecond, s.now() + lifetime(i) + time.Millisecond}
		s.record.expiries = append(s.record.expiries, expiry{within, s.key(areaSession, i)})
	}
}

// probe returns once a clerk has written on every shard.
func (s *stage) probe(ctx context.Context, through *clerk.Clerk) error {
	return through.Update(ctx, func(tx *clerk.Txn) error { return s.putOnEveryShard(tx, "probe") })
}

func (s *stage) putOnEveryShard(tx *clerk.Txn, name string) (err error) {
	for shard := range uint32(s.shards) {
		err = errors.Join(err, tx.Put(s.keyOn(shard+1, name), nil))
	}
	return err
}

func (p *program) key(in area, index int) string {
	switch in {
	case areaBusy:
		return fmt.Sprintf("%s/%d", in, index%p.busyKeys)
	case areaOut:
		return fmt.Sprintf("%s/%d", in, index)
	case areaDue:
		return fmt.Sprintf("%s/%09d", in, index)
	default:
		return fmt.Sprintf("%s/%04d", in, index)
	}
}

// keyOn returns a key outside of all areas. It is on the given shard, unless a move has left that without keys.
func (s *stage) keyOn(shard uint32, name string) (key string) {
	prefixes := []string{"a", "busy/1", "busy/2", "cold", "empty", "items", "j", "out/1", "session"}
	for i := range 100 {
		key = fmt.Sprintf("%s!%s/%d", prefixes[i%len(prefixes)], name, i)
		if s.near.ShardOf(key) == shard {
			break
		}
	}
	return key
}

func (s *stage) now() time.Duration { return time.Since(s.started) }

// locked calls a function that uses the record.
func (s *stage) locked(use func(r *record)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	use(&s.record)
}

// sleep returns early, with an error, if ctx ends.
func sleep(ctx context.Context, duration time.Duration) error {
	if duration > 0 {
		select {
		case <-time.After(duration):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
