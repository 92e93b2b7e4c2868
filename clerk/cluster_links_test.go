package clerk_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

const (
	linkClient = "laptop"
	linkShards = 3
)

// linkCase is a client behind a slow link, and the data that it moves.
type linkCase struct {
	bitsPerSecond, bytes, valueBytes int
	shards                           int // that have the data
	delay                            time.Duration
	backend                          string
	// oneNode puts all groups behind one connection. Otherwise each has its own, and they share the link.
	oneNode, tls bool
	// watched adds a watch of the data, whose marks may overtake the commit.
	watched bool
	// replicas is the size of each shard's group, without oneNode. The default is 1.
	replicas int
}

// drawLinkCase returns a case whose data needs at most 20 s.
func drawLinkCase(seed uint64, bytesMax int) linkCase {
	random := rand.New(rand.NewPCG(seed, 0))
	between := func(low, high float64) int { return int(low * math.Pow(high/low, random.Float64())) }
	c := linkCase{
		bitsPerSecond: between(0.5e6, 100e6),
		valueBytes:    min(between(4<<10, 4<<20), txn.ValueBytesMax),
		shards:        1 + random.IntN(linkShards),
		delay:         time.Duration(between(1, 60)) * time.Millisecond,
		backend:       []string{cluster.BackendVR, cluster.BackendRaft}[seed%2],
		oneNode:       random.IntN(2) == 0,
		watched:       random.IntN(2) == 0,
	}
	c.tls = !c.oneNode && random.IntN(2) == 0
	millis := min(between(300, 40_000), 20_000)
	c.bytes = min(c.bitsPerSecond/8/1000*millis, bytesMax)
	return c
}

// linkWorld is a running linkCase. The clerk near has no limit.
type linkWorld struct {
	linkCase
	network   *memnet.Network
	cluster   *cluster.Cluster // nil with oneNode
	near, far *clerk.Clerk
	keys      []string
}

func (w *linkWorld) startNodes(t *testing.T) clerk.Options {
	if !w.oneNode {
		w.cluster = clustertest.Start(t, cluster.Options{
			Coordinators: 1, Shards: linkShards, Replicas: max(w.replicas, 1),
			Backend: w.backend, TLS: w.tls, Network: w.network,
		})
		return w.cluster.ClerkOptions()
	}
	store, err := server.OpenStore(t.Context(), server.StoreOptions{
		Directory: tempdir.New(t), Listen: "127.0.0.1:7001",
		Layout: provision.StoreLayout{Shards: linkShards, Backend: w.backend},
		Node:   server.WithMemoryBudget(server.NodeOptions{Network: w.network}, 4<<30),
	})
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = store.Run(t.Context(), time.Second) })
	t.Cleanup(running.Wait)
	return clerk.Options{Coordinators: []string{store.Address}}
}

func (c linkCase) start(t *testing.T) *linkWorld {
	t.Logf("%+v", c)
	w := &linkWorld{linkCase: c, network: memnet.New()}
	w.network.SetBandwidth(linkClient, c.bitsPerSecond)
	w.network.Delay(linkClient, c.delay)
	options := w.startNodes(t)
	dial := func(from string) *clerk.Clerk {
		options.DialOptions = server.DialThrough(w.network, from)
		k, err := clerk.Dial(watchContext(t, time.Minute), options)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, k.Close()) })
		for shard := range uint32(linkShards) {
			require.NoError(t, k.Put(watchContext(t, time.Minute), watchKeyOn(k, shard+1, "connect"), nil))
		}
		return k
	}
	w.near = dial("")
	w.far = dial(linkClient)
	for i := range max(c.shards, (c.bytes+c.valueBytes-1)/c.valueBytes) {
		w.keys = append(w.keys, watchKeyOn(w.far, uint32(1+i%c.shards), fmt.Sprintf("data/%d/", i)))
	}
	if c.watched {
		watchInBackground(t, w.near, clerk.Prefix("data/"))
	}
	return w
}

// carry requires that a transfer of the data succeeds in four times the time that the link needs, and that it moves at
// most a number of copies.
func (w *linkWorld) carry(t *testing.T, name string, copies float64, transfer func(context.Context) (int, error)) {
	needs := time.Duration(8*w.bytes)*time.Second/time.Duration(w.bitsPerSecond) + 2*w.delay
	sentBefore, receivedBefore := w.network.Carried(linkClient)
	began := time.Now()
	bytes, err := transfer(watchContext(t, 4*needs))
	sent, received := w.network.Carried(linkClient)
	moved := float64(max(sent-sentBefore, received-receivedBefore)) / float64(w.bytes)
	t.Logf("%s: %.2f copies in %v; one needs %v", name, moved, time.Since(began), needs)
	require.NoError(t, err, name)
	require.Equal(t, w.bytes, bytes, name)
	require.LessOrEqual(t, moved, copies*1.1, name)
}

func (w *linkWorld) commit(ctx context.Context) (bytes int, err error) {
	err = w.far.Update(ctx, func(tx *clerk.Txn) (err error) {
		if bytes > 0 {
			return errors.New("the function ran again")
		}
		for _, key := range w.keys {
			value := make([]byte, min(w.valueBytes, w.bytes-bytes))
			bytes += len(value)
			err = errors.Join(err, tx.Put(key, value))
		}
		return err
	})
	return bytes, err
}

func (w *linkWorld) get(ctx context.Context) (bytes int, err error) {
	values, err := w.far.GetMulti(ctx, w.keys...)
	for _, value := range values {
		bytes += len(value.Bytes)
	}
	return bytes, err
}

func (w *linkWorld) scan(ctx context.Context) (bytes int, err error) {
	err = w.far.View(ctx, func(s *clerk.Snapshot) error {
		for entry, err := range s.Scan(ctx, clerk.Prefix("data/"), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			bytes += len(entry.Value)
		}
		return nil
	})
	return bytes, err
}

func (w *linkWorld) watch(ctx context.Context, after txn.Timestamp) (bytes int, err error) {
	options := clerk.WatchOptions{StallTimeout: 5 * time.Second}
	for event, err := range w.far.Watch(ctx, after, options, clerk.Prefix("data/")) {
		bytes += len(event.Bytes)
		if err != nil || bytes == w.bytes {
			return bytes, err
		}
	}
	return bytes, nil
}

func (c linkCase) run(t *testing.T) {
	w := c.start(t)
	var before txn.Timestamp
	require.NoError(t, w.near.View(t.Context(), func(s *clerk.Snapshot) error {
		before = s.Timestamp()
		return nil
	}))
	w.carry(t, "commit", 2, w.commit)
	w.carry(t, "get", 1, w.get)
	w.carry(t, "scan", 1, w.scan)
	time.Sleep(time.Second) // the announcement of the commit ends
	w.carry(t, "watch", 1, func(ctx context.Context) (int, error) { return w.watch(ctx, before) })
}

// Whatever a link can carry in a quarter of the deadline, and in 20 s, succeeds.
func TestDrawnLinkSpeeds(t *testing.T) {
	bytesMax := testutil.Size(1<<20, txn.TxnBytesMax-256<<10) // keys count too
	search.Run(t, search.Sample(0, testutil.Size[uint64](2, 24)), func(t *testing.T, seed uint64) {
		synctest.Test(t, drawLinkCase(seed, bytesMax).run)
	})
}

func TestAPutOnASlowLinkIsSentAtMostTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := linkCase{bitsPerSecond: 2e6, bytes: 1e6, valueBytes: 1e6, shards: 1, oneNode: true}.start(t)
		time.Sleep(2 * time.Minute) // like a new clerk, it has no placeholder for a shard-assigned timestamp
		w.carry(t, "commit", 2, w.commit)
	})
}

// The parts arrive at different times, the last one after txn.AttemptSpan.
func TestASlowCommitOnSeveralWatchedShards(t *testing.T) {
	synctest.Test(t, linkCase{bitsPerSecond: 5e5, bytes: 5e5, valueBytes: 4e5, shards: 3, watched: true}.run)
}

func (c linkCase) onBothBackends(t *testing.T, test func(*testing.T, *linkWorld)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		c.backend = backend
		testutil.RunVirtual(t, backend, func(t *testing.T) { test(t, c.start(t)) })
	}
}

func TestAFailoverDuringASlowTransfer(t *testing.T) {
	link := linkCase{bitsPerSecond: 5e5, bytes: 12e4, valueBytes: 6e4, shards: 2, replicas: 3, watched: true}
	link.onBothBackends(t, func(t *testing.T, w *linkWorld) {
		for i, transfer := range []func(context.Context) (int, error){w.commit, w.get} {
			shard := uint32(1 + i)
			primary, err := w.cluster.Primary(watchContext(t, time.Minute), shard)
			require.NoError(t, err)
			killed := make(chan error, 1)
			time.AfterFunc(time.Second, func() { killed <- w.cluster.Kill(shard, primary) })
			bytes, err := transfer(watchContext(t, 20*time.Second))
			require.NoError(t, <-killed)
			require.NoError(t, err)
			require.Equal(t, w.bytes, bytes)
		}
	})
}

// Each part of the commit needs about a second. Once one has arrived, its shard may have rejected the attempt, and the
// clerk then knows the outcome.
func TestACancelledSlowCommitIsAtomic(t *testing.T) {
	link := linkCase{bitsPerSecond: 5e5, bytes: 12e4, valueBytes: 6e4, shards: 2, oneNode: true, watched: true}
	for _, after := range []time.Duration{500 * time.Millisecond, time.Second, 1500 * time.Millisecond} {
		link.onBothBackends(t, func(t *testing.T, w *linkWorld) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			began := time.Now()
			time.AfterFunc(after, cancel)
			_, err := w.commit(ctx)
			require.WithinDuration(t, began.Add(after), time.Now(), 100*time.Millisecond)

			committed := false
			if unknown, is := errors.AsType[*clerk.UnknownError](err); is {
				outcome, err := w.far.Outcome(watchContext(t, 10*time.Second), unknown.Attempt)
				require.NoError(t, err)
				committed = outcome.Committed
			} else {
				require.ErrorAs(t, err, new(*clerk.AbortedError))
				require.GreaterOrEqual(t, after, time.Second, "no shard can have answered")
				time.Sleep(3 * time.Second) // until the rest has arrived
			}
			values, err := w.far.GetMulti(watchContext(t, 10*time.Second), w.keys...)
			require.NoError(t, err)
			for _, value := range values {
				require.Equal(t, committed, value.Present)
			}
		})
	}
}
