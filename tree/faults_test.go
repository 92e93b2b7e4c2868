package tree

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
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
)

// checkStructure reads all keys from one snapshot. Each node must have one entry and a matching record, and be
// reachable from the root or the trash. The nodes of a cycle are reachable from neither. It returns the paths of all nodes.
func checkStructure(ctx context.Context, tree *Tree) (paths []string, err error) {
	entries, records, children := map[string]string{}, map[string]string{}, map[string][]string{}
	queue, pathOf := []string{rootID}, map[string]string{rootID: ""}
	err = tree.clerk.View(ctx, func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(ctx, clerk.Prefix(string(tree.keys)), clerk.ScanOptions{}) {
			if err != nil {
				return err
			}
			switch kind, at, _ := strings.Cut(strings.TrimPrefix(object.OID, string(tree.keys)), "/"); kind {
			case "e":
				parent, _, _ := strings.Cut(at, "/")
				entries[at], children[parent] = string(object.Value), append(children[parent], at)
			case "v":
				records[at] = strings.Fields(string(object.Value))[1]
			case "t":
				queue = append(queue, at)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !maps.Equal(entries, records) {
		return nil, fmt.Errorf("the entries %v differ from the records %v", entries, records)
	}
	for seen := map[string]bool{}; len(queue) > 0; queue = queue[1:] {
		id := queue[0]
		if seen[id] {
			return nil, fmt.Errorf("node %s has two parents", id)
		}
		seen[id] = true
		for _, at := range children[id] {
			queue = append(queue, entries[at])
			if parent, live := pathOf[id]; live {
				pathOf[entries[at]] = parent + "/" + lastName(at)
				paths = append(paths, pathOf[entries[at]])
			}
		}
		delete(children, id)
	}
	if len(children) > 0 {
		return nil, fmt.Errorf("orphans or a cycle: %v", children)
	}
	return paths, nil
}

func TestCheckStructureFindsOrphansAndCycles(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a", "/a/b")
		a, err := f.find(f.ctx, f.clerk.Begin(), names{"a"}, withRecord)
		require.NoError(t, err)
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return f.keys.deleteNode(tx, a.location()) }))
		require.ErrorContains(t, errOf(checkStructure(f.ctx, f.Tree)), "orphans or a cycle")
		require.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error { return f.keys.putNode(tx, locate(a.node.id, "a"), a.node) }))
		require.ErrorContains(t, errOf(checkStructure(f.ctx, f.Tree)), "orphans or a cycle")
	})
}

// randomOperation checks the tree, and then changes it at random existing paths.
func randomOperation(ctx context.Context, tree *Tree, random *rand.Rand) (kind int, err error) {
	paths, err := checkStructure(ctx, tree)
	if err != nil {
		return 0, err
	}
	name := fmt.Sprint("/", random.IntN(100))
	if len(paths) < 8 {
		return 0, errOf(tree.Create(ctx, name, nil))
	}
	existing := func() string { return paths[random.IntN(len(paths))] }
	switch n := random.IntN(20); {
	case n < 7:
		return 0, errOf(tree.Create(ctx, existing()+name, nil))
	case n < 14:
		return 1, tree.Rename(ctx, existing(), existing()+name)
	case n < 19:
		return 2, tree.Remove(ctx, existing())
	default:
		return 3, tree.RemoveAll(ctx, existing())
	}
}

func TestNoOrphanOrCycleWhilePrimariesDie(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for _, backend := range testutil.Size([]string{cluster.BackendVR}, []string{cluster.BackendVR, cluster.BackendRaft}) {
		t.Run(backend, func(t *testing.T) {
			clustertest.Run(t, cluster.Options{Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
				runWithKills(t, c, testutil.Size(12, 32), testutil.Size([]uint32{1}, []uint32{1, cluster.CoordinatorGroup}))
			})
		})
	}
}

// runWithKills runs one round of operations for each group, and kills the group's primary in the middle of it.
func runWithKills(t *testing.T, c *cluster.Cluster, clerks int, groups []uint32) {
	const operations = 4 // of each clerk in each round
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	trees := make([]*Tree, clerks)
	for i := range trees {
		trees[i] = open(t, clustertest.Clerk(t, c))
	}
	var succeeded [4]atomic.Int64
	for round, group := range groups {
		primary, err := c.Primary(ctx, group)
		require.NoError(t, err)
		var begun atomic.Int64
		var all sync.WaitGroup
		for i, tree := range trees {
			all.Go(func() {
				random := rand.New(rand.NewPCG(uint64(round), uint64(i)))
				for range operations {
					if begun.Add(1) == int64(clerks*operations/2) {
						assert.NoError(t, c.Kill(group, primary))
					}
					if kind, err := randomOperation(ctx, tree, random); err == nil {
						succeeded[kind].Add(1)
					} else if _, rejected := errors.AsType[*PathError](err); !rejected {
						assert.NoError(t, err)
					}
				}
			})
		}
		all.Wait()
		require.NoError(t, c.Restart(group, primary))
		require.NoError(t, errOf(checkStructure(ctx, trees[0])))
	}
	t.Logf("committed: %d creates, %d renames, %d removes, %d RemoveAll", succeeded[0].Load(), succeeded[1].Load(), succeeded[2].Load(), succeeded[3].Load())
	require.Positive(t, succeeded[1].Load()+succeeded[2].Load(), "only creates have committed")
}
