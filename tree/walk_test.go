package tree

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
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
	"github.com/viewline/viewline/manage"
)

const roundTrip = 2 * time.Millisecond // in virtual time

// plant creates a child of the root and the descendants that shape describes, and returns them in the order of a walk.
func (f *fixture) plant(path string, shape func(depth int) (children, valueBytes int)) (nodes []Node) {
	f.t.Helper()
	var places []location
	var records []record
	var add func(parent, path string, depth int)
	add = func(parent, path string, depth int) {
		children, valueBytes := shape(depth)
		r := record{entry: entry{id: newID()}, revision: 1, value: make([]byte, valueBytes)}
		places = append(places, locate(parent, lastName(path)))
		records = append(records, r)
		nodes = append(nodes, r.node(path))
		for i := range children {
			add(r.id, fmt.Sprintf("%s/%05d", path, i), depth+1)
		}
	}
	add(rootID, path, 0)
	for len(records) > 0 {
		stored, err := clerk.Do(f.ctx, f.clerk, func(tx *clerk.Txn) (n int, err error) {
			for bytes := 0; n < len(records) && bytes < 4<<20 && err == nil; n++ {
				err = f.keys.putNode(tx, places[n], records[n])
				bytes += nodeBytes + len(records[n].value)
			}
			return n, err
		})
		require.NoError(f.t, err)
		places, records = places[stored:], records[stored:]
	}
	return nodes
}

// grow is plant for a tree whose nodes have as many children as the others at their depth.
func (f *fixture) grow(path string, children ...int) []Node {
	children = append(children, 0)
	return f.plant(path, func(depth int) (int, int) { return children[depth], 1 })
}

func (f *fixture) requireWalk(path string, want []Node) {
	f.t.Helper()
	count := 0
	for node, err := range f.Walk(f.ctx, path) {
		require.NoError(f.t, err)
		require.Less(f.t, count, len(want))
		if w := want[count]; w.Path != node.Path || w.Version != node.Version || !slices.Equal(w.Value, node.Value) {
			require.Equal(f.t, w, node)
		}
		count++
	}
	require.Equal(f.t, len(want), count)
}

func roundTripsOf(do func()) int {
	began := time.Now()
	do()
	return int(time.Since(began) / roundTrip)
}

// countScans returns the tree on a clerk that counts the scans of its snapshots.
func (f *fixture) countScans(scans *atomic.Int64) *Tree {
	hooks := clerk.Hooks{Viewed: func(seen clerk.Viewed) { scans.Add(int64(len(seen.Ranges) + len(seen.KeyRanges))) }}
	return open(f.t, clustertest.ClerkWith(f.t, f.cluster, clerk.Options{Hooks: hooks}))
}

func TestRoundTripsOfWalkAndRemoveAll(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		var scans atomic.Int64
		f.Tree = f.countScans(&scans)
		for _, test := range []struct {
			name                string
			children            []int
			walk, remove, scans int
		}{
			{"wide", []int{2000}, 20, 30, 200},
			{"bushy", []int{10, 10, 10}, 20, 30, 400},
			{"binary", slices.Repeat([]int{2}, 8), 20, 30, 500},
			{"narrow", slices.Repeat([]int{1}, purgeDepthMax+10), purgeDepthMax + 15, purgeDepthMax + 30, purgeDepthMax + 11},
		} {
			nodes := f.grow("/top", test.children...)
			scans.Store(0)
			walk := roundTripsOf(func() { f.requireWalk("/top", nodes) })
			t.Logf("%s: %d scans for %d nodes", test.name, scans.Load(), len(nodes))
			assert.LessOrEqual(t, int(scans.Load()), test.scans, test.name)
			remove := roundTripsOf(func() { require.NoError(t, f.RemoveAll(f.ctx, "/top")) })
			t.Logf("%s: %d and %d round trips", test.name, walk, remove)
			assert.LessOrEqual(t, walk, test.walk, test.name)
			assert.LessOrEqual(t, remove, test.remove, test.name)
			require.Zero(t, f.storedKeys(), test.name)
		}
	})
}

// Some directories and values exceed the room of a round. The census also finds the other subtree.
func TestWalkAndRemoveAllOfDrawnTrees(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		other := f.grow("/other", 20, 5)
		keys := f.storedKeys()
		for seed := range testutil.Size[uint64](2, 20) {
			random, left := rand.New(rand.NewPCG(seed, 0)), 1500
			nodes := f.plant("/top", func(depth int) (children, valueBytes int) {
				children = []int{0, 0, 0, 0, 1, 2, 5, 300}[random.IntN(8)]
				if depth == 0 {
					children = 30
				}
				children = min(children, left/2)
				left -= children
				if random.IntN(100) == 0 {
					return children, random.IntN(ValueBytesMax / 4)
				}
				return children, 1
			})
			f.requireWalk("/top", nodes)
			for range 20 {
				require.NoError(t, f.clerk.Put(f.ctx, f.keys.sequence(nodes[random.IntN(len(nodes))].ID), []byte("1")))
			}
			require.NoError(t, f.RemoveAll(f.ctx, "/top"))
			require.Equal(t, keys, f.storedKeys(), "seed %d", seed)
		}
		f.requireWalk("/other", other)
	})
}

func TestWalkReadsBoundedBytesAhead(t *testing.T) {
	const valueBytes, fanOut = ValueBytesMax, 100
	run(t, func(t *testing.T, f *fixture) {
		value := make([]byte, valueBytes)
		var read atomic.Int64
		visited, mostAhead := 0, 0
		w := walker{
			list: func(_ context.Context, parent Node, options ListOptions, visit func(Node) error) error {
				for i := 0; i < fanOut && strings.Count(parent.Path, "/") < 2; i++ {
					child := Node{Path: fmt.Sprintf("%s/%03d", parent.Path, i), Value: value, Version: Version{ID: "\xff\xff"}}
					if child.Name() <= options.After {
						continue
					}
					if err := visit(child); err != nil {
						return err
					}
					read.Add(1)
				}
				return nil
			},
			visit: func(Node, int) error {
				visited++
				mostAhead = max(mostAhead, int(read.Load())-visited)
				return nil
			},
		}
		require.NoError(t, f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
			return w.walk(f.ctx, s, f.keys, Node{Version: Version{ID: rootID}})
		}))
		require.Equal(t, 1+fanOut+fanOut*fanOut, visited)
		require.LessOrEqual(t, mostAhead*valueBytes, 3*aheadBytesMax)
	})
}

func TestWalkFailsWhereTheTreeIsCorrupt(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		nodes := f.grow("/top", 5, 2)
		const parent = 10 // the fourth child
		visitedBeforeError := func() (count int) {
			for _, err := range f.Walk(f.ctx, "/top") {
				if err != nil {
					require.ErrorIs(t, err, ErrCorrupt)
					return count
				}
				count++
			}
			return -1
		}
		at := locate(nodes[parent].ID, "last")
		require.NoError(t, f.clerk.Put(f.ctx, f.keys.record(at), []byte("garbage")))
		require.Equal(t, parent+3, visitedBeforeError())

		cycle := record{entry: entry{id: nodes[0].ID}, revision: 1}
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return f.keys.putNode(tx, at, cycle) }))
		require.Equal(t, parent+3, visitedBeforeError())
		require.NoError(t, f.RemoveAll(f.ctx, "/top"))
		require.Zero(t, f.storedKeys())
	})
}

func TestCancelledWalkEndsAtOnce(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		f.grow("/top", 500)
		ctx, cancel := context.WithCancel(f.ctx)
		defer cancel()
		var count int
		var last error
		for _, last = range f.Walk(ctx, "/top") {
			count++
			if count == 400 {
				cancel()
			}
		}
		require.Equal(t, 401, count)
		require.ErrorIs(t, last, context.Canceled)
		require.ErrorIs(t, last, clerk.ErrUnavailable)
	})
}

func TestWalkInATransactionReadsNothingAhead(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a", "/b", "/c")
		tx := f.clerk.Begin()
		var paths []string
		for node, err := range f.In(tx).Walk(f.ctx, "/") {
			require.NoError(t, err)
			paths = append(paths, node.Path)
			if node.Path == "/a" {
				require.NoError(t, errOf(f.In(tx).Create(f.ctx, "/b/new", nil)))
			} else if node.Path == "/b/new" {
				break
			}
		}
		require.Equal(t, []string{"/", "/a", "/b", "/b/new"}, paths)
		f.create("/c/concurrent")
		require.Len(t, f.all(), 4) // its reads force the transaction to commit after that write
		require.NoError(t, errOf(tx.Commit(f.ctx)))
	})
}

// Each commit of a purge leaves a valid tree, also beside another purge.
func TestEveryStepOfConcurrentPurgesCanResume(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		f.grow("/top", 3, 2, 200)
		var purgers sync.WaitGroup
		for i := range 2 {
			hooks := clerk.Hooks{Committed: func(clerk.Committed) { assert.NoError(t, errOf(checkStructure(f.ctx, f.Tree))) }}
			purger := open(t, clustertest.ClerkWith(t, f.cluster, clerk.Options{Hooks: hooks}))
			purgers.Go(func() {
				time.Sleep(time.Duration(i) * 10 * roundTrip)
				assert.NoError(t, purger.RemoveAll(f.ctx, "/top"))
			})
		}
		purgers.Wait()
		require.Zero(t, f.storedKeys())
	})
}

// storedObjects returns all keys of the tree with their values.
func (f *fixture) storedObjects() map[string][]byte {
	f.t.Helper()
	objects := map[string][]byte{}
	require.NoError(f.t, f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(f.ctx, clerk.Prefix(string(f.keys)), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			objects[object.OID] = object.Value
		}
		return nil
	}))
	return objects
}

// revertTo returns the tree to a result of storedObjects in one transaction, as viewline revert does.
func (f *fixture) revertTo(old map[string][]byte) {
	f.t.Helper()
	current := f.storedObjects()
	require.NoError(f.t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) (err error) {
		for key := range current {
			if _, existed := old[key]; !existed {
				err = errors.Join(err, tx.Delete(key))
			}
		}
		for key, value := range old {
			if _, exists := current[key]; !exists {
				err = errors.Join(err, tx.Put(key, value))
			}
		}
		return err
	}))
}

func TestPurgeDeletesNothingAfterARevert(t *testing.T) {
	for _, revertAfter := range []int{1, 2} { // the removal, and the first commit of the purge
		t.Run(strconv.Itoa(revertAfter), func(t *testing.T) {
			runOnBothBackends(t, func(t *testing.T, f *fixture) {
				nodes := f.grow("/top", 2, purgeDeletesMax/3)
				old := f.storedObjects()
				commits := 0
				hooks := clerk.Hooks{Committed: func(clerk.Committed) {
					commits++
					if commits == revertAfter {
						f.revertTo(old)
					}
				}}
				remover := open(t, clustertest.ClerkWith(t, f.cluster, clerk.Options{Hooks: hooks}))
				require.NoError(t, remover.RemoveAll(f.ctx, "/top"))
				require.Equal(t, len(old), f.storedKeys())
				f.requireWalk("/top", nodes)
			})
		})
	}
}

func TestRemoveAllOutlastsItsSnapshot(t *testing.T) {
	testutil.SkipUnlessFull(t)
	brief := cluster.Tuning{ThresholdLag: 5 * time.Second, VersionHorizonLag: 10 * time.Second}
	options := cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Tuning: brief}
	clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
		f := &fixture{Tree: open(t, clustertest.Clerk(t, c)), t: t, ctx: t.Context(), cluster: c}
		f.grow("/top", 2, aheadBytesMax/widthFirst/nodeBytes) // a round cannot read them all
		commits := 0
		slow := clerk.Hooks{Committed: func(clerk.Committed) {
			commits++
			if commits == 2 {
				time.Sleep(30 * time.Second)
			}
		}}
		require.NoError(t, open(t, clustertest.ClerkWith(t, c, clerk.Options{Hooks: slow})).RemoveAll(f.ctx, "/top"))
		require.Zero(t, f.storedKeys())
	})
}

func TestWalkAndRemoveAllAcrossAFailoverAndAMove(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Coordinators: 1, Backend: backend}, testAcrossFaults)
		})
	}
}

func testAcrossFaults(t *testing.T, c *cluster.Cluster) {
	f := &fixture{Tree: open(t, clustertest.Clerk(t, c)), t: t, ctx: t.Context(), cluster: c}
	manager, err := manage.Dial(f.ctx, manage.Options{Coordinators: c.Endpoints(), DialOptions: c.DialOptions()})
	require.NoError(t, err)
	defer manager.Close()
	require.NoError(t, manager.EnableMoves(f.ctx, manage.ChangeOptions{}))
	count := 0
	nextFault := func() {
		count++
		if count%2 == 0 {
			slots := []int{count, count + 1, count + 100, count + 101}
			require.NoError(t, errOf(manager.MoveSlots(f.ctx, slots, 2, manage.ChangeOptions{})))
			require.NoError(t, errOf(manager.WaitForMoves(f.ctx, nil)))
			return
		}
		primary, err := c.Primary(f.ctx, 1)
		require.NoError(t, err)
		require.NoError(t, c.Kill(1, primary))
		require.NoError(t, c.Restart(1, primary))
	}
	nodes := f.grow("/top", 100, 2, 5)
	for node, err := range f.Walk(f.ctx, "/top") {
		require.NoError(t, err)
		require.Equal(t, nodes[0], node)
		nodes = nodes[1:]
		if len(nodes) == 1200 || len(nodes) == 1000 {
			nextFault()
		}
	}
	require.Empty(t, nodes)
	hooks := clerk.Hooks{Committed: func(clerk.Committed) { nextFault() }}
	require.NoError(t, open(t, clustertest.ClerkWith(t, c, clerk.Options{Hooks: hooks})).RemoveAll(f.ctx, "/top"))
	require.Zero(t, f.storedKeys())
}

// The subtree is in the trash again when the first purge continues, but a directory has left it in between.
func TestPurgeDeletesNothingAfterARevertAndAnotherRemoval(t *testing.T) {
	runOnBothBackends(t, func(t *testing.T, f *fixture) {
		f.grow("/top", purgeDeletesMax)
		f.create("/top/z", "/top/z/child")
		old := f.storedObjects()
		commits := 0
		hooks := clerk.Hooks{Committed: func(clerk.Committed) {
			commits++
			if commits == 2 {
				f.revertTo(old)
				require.NoError(t, f.Rename(f.ctx, "/top/z", "/kept"))
				f.removeWithoutPurge("/top")
			}
		}}
		remover := open(t, clustertest.ClerkWith(t, f.cluster, clerk.Options{Hooks: hooks}))
		require.NoError(t, remover.RemoveAll(f.ctx, "/top"))
		require.Equal(t, []string{"/", "/kept", "/kept/child"}, f.paths(f.Walk(f.ctx, "/")))
	})
}

func (f *fixture) removeWithoutPurge(path string) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	hooks := clerk.Hooks{Committed: func(clerk.Committed) { cancel() }}
	remover := open(f.t, clustertest.ClerkWith(f.t, f.cluster, clerk.Options{Hooks: hooks}))
	require.ErrorIs(f.t, remover.RemoveAll(ctx, path), ErrNotPurged)
}
