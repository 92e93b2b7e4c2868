package clerk_test

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func onSmallClusters(t *testing.T, test func(*testing.T, *cluster.Cluster)) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 2, Replicas: 1}, test)
		})
	}
}

// numberOperation is an operation on a key that holds a small number.
type numberOperation struct {
	kind   txn.WriteKind
	n      int64
	bounds *txn.Bounds
	ttl    time.Duration
	reads  bool // loadOneKey reads the key first
}

func (o numberOperation) do(tx *clerk.Txn, key string) error {
	switch value := strconv.AppendInt(nil, o.n, 10); {
	case o.kind == txn.Max:
		return tx.Max(key, o.n)
	case o.kind == txn.Min:
		return tx.Min(key, o.n)
	case o.ttl > 0:
		return tx.SetIfAbsentFor(key, value, o.ttl)
	case o.kind == txn.SetIfAbsent:
		return tx.SetIfAbsent(key, value)
	case o.bounds != nil:
		return tx.AddBounded(key, o.n, o.bounds.Lower, o.bounds.Upper)
	default:
		return tx.Add(key, o.n)
	}
}

// modelNumber is a key in the sequential model.
type modelNumber struct {
	present bool
	n       int64
	expires txn.Timestamp
}

// apply runs operations one by one at a timestamp. After an error, the key is unchanged.
func (before modelNumber) apply(key string, at txn.Timestamp, operations []numberOperation) (modelNumber, error) {
	m := before
	if m.expires != 0 && at >= m.expires {
		m = modelNumber{}
	}
	for _, o := range operations {
		switch {
		case !m.present:
			m = modelNumber{present: true, n: o.n}
			if o.ttl > 0 {
				m.expires = at + txn.TimestampAt(uint64(o.ttl.Milliseconds()))
			}
		case o.kind == txn.Add:
			m.n += o.n
		case o.kind == txn.Max:
			m.n = max(m.n, o.n)
		case o.kind == txn.Min:
			m.n = min(m.n, o.n)
		}
		if o.bounds != nil && (m.n < o.bounds.Lower || m.n > o.bounds.Upper) {
			return before, &clerk.BoundsError{OID: key, Sum: m.n, Bounds: *o.bounds}
		}
	}
	return m, nil
}

func (before modelNumber) requireAt(t *testing.T, c *clerk.Clerk, key string, at txn.Timestamp) {
	require.NoError(t, c.ViewAt(within(t), at, func(s *clerk.Snapshot) error {
		objects, err := s.Objects(within(t), key)
		require.Equal(t, fmt.Sprint(before.n), string(objects[key].Value), key)
		require.Equal(t, before.expires, objects[key].Expires, key)
		return err
	}))
}

func someNumberOperations(random *rand.Rand, ttl time.Duration) (operations []numberOperation) {
	kinds := []txn.WriteKind{txn.Add, txn.Add, txn.Add, txn.Add, txn.SetIfAbsent, txn.Max, txn.Min}
	if random.IntN(3) > 0 {
		operations = append(operations, numberOperation{kind: txn.SetIfAbsent, n: random.Int64N(3) - 1, ttl: ttl})
	}
	for range 1 + random.IntN(3) {
		o := numberOperation{kind: kinds[random.IntN(len(kinds))], n: random.Int64N(5) - 2}
		if o.kind == txn.Add && random.IntN(2) == 0 {
			o.bounds = &txn.Bounds{Lower: -random.Int64N(5), Upper: random.Int64N(5)}
		}
		operations = append(operations, o)
	}
	return operations
}

// A transaction with several operations on each of two keys has the result or the error of the model, in one run.
func TestCombinedOperationsMatchAModel(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		for seed := range uint64(testutil.Size(25, 300)) {
			random, model := rand.New(rand.NewPCG(seed, 0)), make([]modelNumber, 2)
			keys := []string{
				onShard(connected, 1, fmt.Sprint(seed, "/a")),
				onShard(connected, uint32(1+seed%2), fmt.Sprint(seed, "/b")),
			}
			for range 4 {
				tx, operations := connected.Begin(), make([][]numberOperation, len(keys))
				for i, key := range keys {
					operations[i] = someNumberOperations(random, time.Hour)
					for _, o := range operations[i] {
						require.NoError(t, o.do(tx, key))
					}
				}
				at, err := tx.Commit(within(t))
				a, errA := model[0].apply(keys[0], at, operations[0])
				b, errB := model[1].apply(keys[1], at, operations[1])
				if errA == nil {
					errA = errB
				}
				require.Equal(t, errA, err, "seed %d", seed)
				if err == nil {
					model = []modelNumber{a, b}
					a.requireAt(t, connected, keys[0], at)
					b.requireAt(t, connected, keys[1], at)
				}
			}
		}
	})
}

// loadOneKey lets callers apply operations to a key for a while, and returns the number of calls. The commits must
// match the model in timestamp order. Every other transaction spans two shards.
func loadOneKey(t *testing.T, c *clerk.Clerk, name string, draw func(*rand.Rand) []numberOperation) int64 {
	const callers, duration = 12, 150 * time.Millisecond
	var calls atomic.Int64
	var mu sync.Mutex
	var work sync.WaitGroup
	key, committed, began := onShard(c, 1, name), map[txn.Timestamp][]numberOperation{}, time.Now()
	call := func(operations []numberOperation, other string) {
		var last *clerk.Txn
		err := c.Update(within(t), func(tx *clerk.Txn) error {
			last = tx
			for _, o := range operations {
				if o.reads {
					if _, err := tx.Get(t.Context(), key); err != nil && !errors.Is(err, clerk.ErrNotFound) {
						return err
					}
				}
				_ = o.do(tx, key) // Commit returns the error too
			}
			return tx.Put(other, nil)
		})
		if !errors.Is(err, clerk.ErrBounds) && assert.NoError(t, err) {
			mu.Lock()
			defer mu.Unlock()
			committed[last.Timestamp()] = operations
		}
	}
	call(draw(rand.New(rand.NewPCG(0, 0))), "first")
	for i := range uint64(callers) {
		random, own := rand.New(rand.NewPCG(i, 1)), onShard(c, uint32(1+i%2), fmt.Sprint(name, "/", i, "/"))
		work.Go(func() {
			for ; time.Since(began) < duration; calls.Add(1) {
				call(draw(random), own)
			}
		})
	}
	work.Wait()
	require.NotEmpty(t, committed)
	var model modelNumber
	for i, at := range slices.Sorted(maps.Keys(committed)) {
		next, err := model.apply(key, at, committed[at])
		require.NoError(t, err, name)
		if next.expires != model.expires || i%16 == 0 || i == len(committed)-1 {
			next.requireAt(t, c, key, at)
		}
		model = next
	}
	return calls.Load()
}

func always(operations ...numberOperation) func(*rand.Rand) []numberOperation {
	return func(*rand.Rand) []numberOperation { return operations }
}

func boundedAdd(n, upper int64) numberOperation {
	return numberOperation{kind: txn.Add, n: n, bounds: &txn.Bounds{Upper: upper}}
}

func window(start int64) numberOperation {
	return numberOperation{kind: txn.SetIfAbsent, n: start, ttl: 60 * time.Millisecond}
}

// Folded operations reach 70 % or more of the rate of one add. Reads would take turns, at a fraction of that. The
// windows roll over twice in a load. In rare orders a rollover does start a queue, so the test judges the mean of
// several loads, which stays above the limit even if two of them stall.
func TestCombinedOperationsKeepTheirRate(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const loads, limit = 5, 0.4
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected, take := clustertest.Clerk(t, c), boundedAdd(1, math.MaxInt64)
		alone := loadOneKey(t, connected, "alone", always(take))
		meanRate := func(name string, loads int, operations ...numberOperation) float64 {
			var calls int64
			for i := range loads {
				calls += loadOneKey(t, connected, fmt.Sprint(name, i), always(operations...))
			}
			rate := float64(calls) / float64(loads) / float64(alone)
			t.Logf("%s: %.2f", name, rate)
			return rate
		}
		require.Greater(t, meanRate("window", loads, window(0), take), limit)
		require.Greater(t, meanRate("countdown", loads, window(1000), boundedAdd(-1, 1000)), limit)
		add := numberOperation{kind: txn.Add, n: 2}
		require.Greater(t, meanRate("adds", 1, add, take, boundedAdd(-1, math.MaxInt64)), limit)
		add.reads = true
		require.Less(t, meanRate("reads", 1, window(0), add), limit, "the limit must detect reads")

		once := always(numberOperation{kind: txn.SetIfAbsent, ttl: time.Hour}, boundedAdd(1, 1))
		refusals := loadOneKey(t, connected, "full", once)
		require.Greater(t, refusals, alone/4, "a refusal takes more round trips, but no turn")
	})
}

func TestConcurrentCombinedOperationsMatchAModel(t *testing.T) {
	onSmallClusters(t, func(t *testing.T, c *cluster.Cluster) {
		connected := clustertest.Clerk(t, c)
		for i := range testutil.Size(1, 20) {
			ttl := time.Duration(3+i*7) * time.Millisecond
			loadOneKey(t, connected, fmt.Sprint("quota", i), always(
				numberOperation{kind: txn.SetIfAbsent, ttl: ttl}, boundedAdd(1, 5)))
			loadOneKey(t, connected, fmt.Sprint("any", i), func(random *rand.Rand) []numberOperation {
				return someNumberOperations(random, ttl)
			})
		}
	})
}
