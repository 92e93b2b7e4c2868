package tree

import (
	"context"
	"errors"
	"fmt"
	"iter"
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
	"github.com/viewline/viewline/txn"
)

// fixture is an empty tree on a cluster in virtual time.
type fixture struct {
	*Tree
	t       *testing.T
	ctx     context.Context
	cluster *cluster.Cluster
}

func run(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	runOn(t, cluster.BackendVR, test)
}

func runOnBothBackends(t *testing.T, test func(*testing.T, *fixture)) {
	t.Helper()
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) { runOn(t, backend, test) })
	}
}

func runOn(t *testing.T, backend string, test func(*testing.T, *fixture)) {
	t.Helper()
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Backend: backend}, func(t *testing.T, c *cluster.Cluster) {
		test(t, &fixture{Tree: open(t, clustertest.Clerk(t, c)), t: t, ctx: t.Context(), cluster: c})
	})
}

func open(t *testing.T, c *clerk.Clerk) *Tree {
	t.Helper()
	tree, err := New(c, "test")
	require.NoError(t, err)
	return tree
}

// create creates nodes whose values are their paths.
func (f *fixture) create(paths ...string) {
	f.t.Helper()
	require.NoError(f.t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
		for _, path := range paths {
			if _, err := f.In(tx).Create(f.ctx, path, []byte(path)); err != nil {
				return err
			}
		}
		return nil
	}))
}

func (f *fixture) paths(nodes iter.Seq2[Node, error]) (paths []string) {
	f.t.Helper()
	for node, err := range nodes {
		require.NoError(f.t, err)
		paths = append(paths, node.Path)
	}
	return paths
}

func (f *fixture) all() []string { return f.paths(f.Walk(f.ctx, "/"))[1:] }

// storedKeys returns the number of keys in the store.
func (f *fixture) storedKeys() (count int) {
	require.NoError(f.t, f.clerk.View(f.ctx, func(s *clerk.Snapshot) error {
		for _, err := range s.Scan(f.ctx, clerk.Range{}, clerk.ScanOptions{KeysOnly: true}) {
			require.NoError(f.t, err)
			count++
		}
		return nil
	}))
	return count
}

func errOf[T any](_ T, err error) error { return err }

func firstErr[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return nil
}

func TestOperations(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a", "/a/k2", "/a/k10", "/a/k1", "/a/k1/é x", "/x", "/x/a", "/x/a/other")
		require.Equal(t, []string{"/a/k1", "/a/k10", "/a/k2"}, f.paths(f.List(f.ctx, "//a", ListOptions{NamesOnly: true})))
		require.Equal(t, []string{"/a/k10"}, f.paths(f.List(f.ctx, "/a", ListOptions{After: "k1", Limit: 1})))
		require.NoError(t, firstErr(f.Walk(f.ctx, "/")), "a loop may stop early")

		old, err := f.Get(f.ctx, "/a")
		require.NoError(t, err)
		require.Equal(t, Node{Path: "/a", Value: []byte("/a"), Version: Version{ID: old.ID, Revision: 1}}, old)
		largest := []byte(strings.Repeat("\n", ValueBytesMax))
		require.NoError(t, errOf(f.Set(f.ctx, "/a", largest, old.Version)))
		require.NoError(t, f.Rename(f.ctx, "/a", "/x/b"))
		info, err := f.Stat(f.ctx, "/x/b")
		require.NoError(t, err)
		require.Equal(t, Info{Node: Node{Path: "/x/b", Value: largest, Version: Version{ID: old.ID, Revision: 2}}, Children: 3}, info)

		require.NoError(t, f.Remove(f.ctx, "/x/b/k2", Version{Revision: 1}))
		require.Equal(t, []string{"/x", "/x/a", "/x/a/other", "/x/b", "/x/b/k1", "/x/b/k1/é x", "/x/b/k10"}, f.all())
	})
}

func TestRejectedOperationsHaveNoEffect(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a", "/a/b", "/c")
		replaced, err := f.Get(f.ctx, "/c")
		require.NoError(t, err)
		require.NoError(t, f.Remove(f.ctx, "/c"))
		f.create("/c")
		for i, c := range []struct{ got, want error }{
			{errOf(f.Create(f.ctx, "/a/b", nil)), ErrExists},
			{errOf(f.Create(f.ctx, "/no/b", nil)), ErrNoParent},
			{errOf(f.CreateWith(f.ctx, "/no/b", nil, CreateOptions{Sequential: true})), ErrNoParent},
			{errOf(f.Create(f.ctx, "/large", make([]byte, ValueBytesMax+1))), txn.ErrLimit},
			{errOf(f.Get(f.ctx, "/no/b")), ErrNotFound},
			{errOf(f.Stat(f.ctx, "/a/no")), ErrNotFound},
			{firstErr(f.List(f.ctx, "/no", ListOptions{})), ErrNotFound},
			{errOf(f.Set(f.ctx, "/no", nil)), ErrNotFound},
			{errOf(f.Set(f.ctx, "/c", nil, Version{Revision: 2})), ErrRevision},
			{errOf(f.Set(f.ctx, "/c", nil, Version{})), ErrRevision},
			{f.Remove(f.ctx, "/c", Version{}), ErrRevision},
			{errOf(f.Set(f.ctx, "/", nil)), ErrMalformed},
			{f.Remove(f.ctx, "/c", replaced.Version), ErrRevision},
			{f.Remove(f.ctx, "/a"), ErrHasChildren},
			{f.Remove(f.ctx, "/no"), ErrNotFound},
			{f.RemoveAll(f.ctx, "/"), ErrMalformed},
			{f.Rename(f.ctx, "/a", "/a/x"), ErrIntoItself},
			{f.Rename(f.ctx, "/a", "//a//b/x"), ErrIntoItself},
			{f.Rename(f.ctx, "/a", "/a"), ErrExists},
			{f.Rename(f.ctx, "/a", "/c"), ErrExists},
			{f.Rename(f.ctx, "/a", "/ab/x"), ErrNoParent},
			{f.Rename(f.ctx, "/no", "/x"), ErrNotFound},
		} {
			var rejected *PathError
			assert.ErrorIs(t, c.got, c.want, "case %d", i)
			assert.ErrorAs(t, c.got, &rejected, "case %d", i)
		}
		require.Equal(t, []string{"/a", "/a/b", "/c"}, f.all())
		require.Equal(t, 6, f.storedKeys())

		require.NoError(t, f.clerk.Put(f.ctx, f.keys.entry(locate(rootID, "bad")), []byte("garbage")))
		require.ErrorIs(t, errOf(f.Get(f.ctx, "/bad")), ErrCorrupt)
	})
}

// TestMalformedPaths has no clerk, so any request would panic.
func TestMalformedPaths(t *testing.T) {
	tree, ctx := open(t, nil), t.Context()
	for path, reason := range map[string]string{
		"": "start with a slash", "a": "start with a slash", "/a/": "end with a slash", "//": "end with a slash",
		"/.": "not a name", "/a/../b": "not a name", "/a\x00": "control", "/a\nb": "control", "/\xff": "UTF-8",
		"/" + strings.Repeat("n", NameBytesMax+1): "is 256, the limit is 255",
		strings.Repeat("/d", DepthMax+1):          "is 61, the limit is 60",
	} {
		for _, err := range []error{
			errOf(tree.Create(ctx, path, nil)), errOf(tree.Set(ctx, path, nil)), errOf(tree.Get(ctx, path)), errOf(tree.Stat(ctx, path)),
			tree.Remove(ctx, path), tree.RemoveAll(ctx, path), tree.Rename(ctx, path, "/a"), tree.Rename(ctx, "/a", path),
			firstErr(tree.List(ctx, path, ListOptions{})), firstErr(tree.Walk(ctx, path)), firstErr(tree.Watch(ctx, path, WatchOptions{})),
		} {
			require.ErrorIs(t, err, ErrMalformed, "%q", path)
			require.ErrorContains(t, err, reason)
		}
	}
	for _, name := range []string{"", "a/b", strings.Repeat("n", 101)} {
		require.ErrorIs(t, errOf(New(nil, name)), ErrName)
	}
}

func TestDeepTrees(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		var paths []string
		for depth := range DepthMax {
			paths = append(paths, strings.Repeat("/d", depth+1))
		}
		f.create(append(paths, "/top")...)
		deepest := paths[DepthMax-1]
		events := f.watch(deepest, WatchOptions{Children: true})
		require.NoError(t, f.Rename(f.ctx, "/d", "/top/d"))
		events.expect("removed " + deepest)
		require.Contains(t, f.all(), "/top"+deepest)
		require.NoError(t, f.RemoveAll(f.ctx, "/top"))
		require.Zero(t, f.storedKeys())
	})
}

func TestStaleHints(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/a", "/a/b", "/a/b/c")
		other := open(t, f.clerk)
		require.NoError(t, errOf(other.Get(f.ctx, "/a/b/c")))
		require.NoError(t, f.Rename(f.ctx, "/a", "/old"))
		require.ErrorIs(t, errOf(other.Get(f.ctx, "/a/b/c")), ErrNotFound)
		f.create("/a", "/a/b")
		require.NoError(t, errOf(f.Create(f.ctx, "/a/b/c", []byte("new"))))
		node, err := other.Get(f.ctx, "/a/b/c")
		require.NoError(t, err)
		require.Equal(t, "new", string(node.Value))
	})
}

// TestConflicts runs two operations on the same state, and then commits them in order.
func TestConflicts(t *testing.T) {
	type operation func(context.Context, *Writer) error
	create := func(path string) operation {
		return func(ctx context.Context, w *Writer) error { return errOf(w.Create(ctx, path, nil)) }
	}
	rename := func(from, to string) operation {
		return func(ctx context.Context, w *Writer) error { return w.Rename(ctx, from, to) }
	}
	set := func(ctx context.Context, w *Writer) error { return errOf(w.Set(ctx, "/a/x", nil)) }
	remove := func(ctx context.Context, w *Writer) error { return w.Remove(ctx, "/a/x") }
	run(t, func(t *testing.T, f *fixture) {
		for _, c := range []struct {
			name          string
			first, second operation
			want          error
		}{
			{"creators in one directory", create("/a/x/1"), create("/a/x/2"), nil},
			{"set of the parent", set, create("/a/x/1"), nil},
			{"creators of one node", create("/a/x/1"), create("/a/x/1"), clerk.ErrAborted},
			{"create in a removed directory", remove, create("/a/x/1"), clerk.ErrAborted},
			{"remove of a new parent", create("/a/x/1"), remove, clerk.ErrAborted},
			{"crossing renames", rename("/a", "/b/y/a"), rename("/b", "/a/x/b"), clerk.ErrAborted},
		} {
			f.create("/a", "/a/x", "/b", "/b/y")
			first, second := f.clerk.Begin(), f.clerk.Begin()
			require.NoError(t, errors.Join(c.first(f.ctx, f.In(first)), c.second(f.ctx, f.In(second))), c.name)
			require.NoError(t, errOf(first.Commit(f.ctx)), c.name)
			require.ErrorIs(t, errOf(second.Commit(f.ctx)), c.want, c.name)
			require.NoError(t, errors.Join(f.RemoveAll(f.ctx, "/a"), f.RemoveAll(f.ctx, "/b")))
			require.Zero(t, f.storedKeys(), c.name)
		}
	})
}

func TestConcurrentCreatorsRunOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		const creators, each = 32, 3
		f.create("/dir")
		var runs atomic.Int64
		var all sync.WaitGroup
		for creator := range creators {
			all.Go(func() {
				for n := range each {
					assert.NoError(t, f.clerk.Update(f.ctx, func(tx *clerk.Txn) error {
						runs.Add(1)
						return errOf(f.In(tx).Create(f.ctx, fmt.Sprintf("/dir/%d-%d", creator, n), nil))
					}))
				}
			})
		}
		all.Wait()
		require.Len(t, f.paths(f.List(f.ctx, "/dir", ListOptions{})), creators*each)
		require.EqualValues(t, creators*each, runs.Load())
	})
}

func TestPrefetchSavesRequests(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/dir", "/dir/taken")
		tx := f.clerk.Begin()
		defer tx.Abort()
		require.NoError(t, f.In(tx).Prefetch(f.ctx, "/dir", "new", "taken"))
		began := time.Now() // each request takes virtual time
		require.NoError(t, errOf(f.In(tx).Create(f.ctx, "/dir/new", nil)))
		require.ErrorIs(t, errOf(f.In(tx).Create(f.ctx, "/dir/taken", nil)), ErrExists)
		require.Zero(t, time.Since(began))
	})
}

func TestSequentialNodes(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		name := func(prefix string, n int) string { return fmt.Sprintf("%s%016d", prefix, n) }
		f.create("/q", name("/q/job-", 2))
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() { assert.NoError(t, errOf(f.CreateWith(f.ctx, "/q/job-", nil, CreateOptions{Sequential: true}))) })
		}
		all.Wait()
		jobs := []string{name("/q/job-", 1), name("/q/job-", 2), name("/q/job-", 3), name("/q/job-", 4)}
		require.Equal(t, jobs, f.all()[1:])
		for _, job := range jobs {
			require.NoError(t, f.Remove(f.ctx, job))
		}
		require.NoError(t, f.Rename(f.ctx, "/q", "/r"))
		node, err := f.CreateWith(f.ctx, "/r/", nil, CreateOptions{Sequential: true})
		require.NoError(t, err)
		require.Equal(t, name("/r/", 5), node.Path)
		require.NoError(t, errors.Join(f.Remove(f.ctx, node.Path), f.Remove(f.ctx, "/r")))
		require.Zero(t, f.storedKeys())
	})
}

func TestUnknownOutcomeReturnsTheNode(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		faults := clustertest.NewFaults(t, f.cluster)
		ctx, cancel := context.WithCancel(f.ctx)
		defer cancel()
		faults.NextOutcomeUnknown(true, cancel)
		node, err := open(t, clustertest.ClerkWith(t, f.cluster, faults.Options())).CreateWith(ctx, "/n", nil, CreateOptions{Sequential: true})
		require.ErrorIs(t, err, clerk.ErrOutcomeUnknown)
		require.Equal(t, []string{node.Path}, f.all())
	})
}

func TestInterruptedRemoveAll(t *testing.T) {
	run(t, func(t *testing.T, f *fixture) {
		f.create("/keep")
		for _, commits := range testutil.Size([]int{2}, []int{1, 2, 3}) {
			f.grow("/a", commits*purgeDeletesMax/2)
			f.create("/a/b", "/a/b/c")
			require.NoError(t, errOf(f.CreateWith(f.ctx, "/a/b/", nil, CreateOptions{Sequential: true})))
			ctx, cancel := context.WithCancel(f.ctx)
			hooks := clerk.Hooks{Committed: func(clerk.Committed) {
				if commits--; commits == 0 {
					cancel()
				}
			}}
			err := open(t, clustertest.ClerkWith(t, f.cluster, clerk.Options{Hooks: hooks})).RemoveAll(ctx, "/a")
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, err, ErrNotPurged)
			require.NotErrorIs(t, err, clerk.ErrUnavailable)
			require.False(t, clerk.CanRetry(f.ctx, err), "a retry could remove a new subtree")
			cancel()
			require.Equal(t, []string{"/keep"}, f.all())
			require.Greater(t, f.storedKeys(), 2)
			require.NoError(t, errOf(checkStructure(f.ctx, f.Tree)))
			require.NoError(t, f.RemoveAll(f.ctx, "/a"))
			require.Equal(t, 2, f.storedKeys())
		}
	})
}

func FuzzDecode(f *testing.F) {
	id := strings.Repeat("0f", idBytes)
	for _, seed := range []string{"1 " + id + "\nvalue", "2 " + id + " " + id + " 7 true\n", "1000000000 7\nroot/a", "//a/b"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decodeRecord("key", data); err == nil {
			again, err := decodeRecord("key", r.encode())
			require.NoError(t, err)
			require.Equal(t, r, again)
		}
		if s, err := decodeSession("key", data); err == nil {
			again, err := decodeSession("key", s.encode())
			require.NoError(t, err)
			require.Equal(t, s, again)
		}
		if path, err := parse(string(data)); err == nil {
			again, err := parse(path.String())
			require.NoError(t, err)
			require.Equal(t, path, again)
		}
	})
}
