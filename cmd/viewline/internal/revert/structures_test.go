package revert

import (
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
)

// This file has the scenarios of TestRules for tables and trees.

// isInconsistent reports whether a revert is refused as inconsistent, with the keys in some state.
func (f *fixture) isInconsistent(r *Revert, want string) bool {
	return errors.Is(f.apply(r), ErrInconsistent) && f.has(want)
}

func partOfATree(f *fixture) bool {
	f.write(nodeA + "=1 " + nodeB + "=1")
	source, _ := f.snapshot()
	f.write(nodeA)
	keys := Selection{Skip: []clerk.Range{clerk.Prefix(nodeB)}}
	return f.isInconsistent(f.must(Prepare(f.Context(), f.clerk, f.path("fix"), keys, source, f.options)), nodeB+"=1")
}

func undoOfAPartAfter(change string) func(*fixture) bool {
	return func(f *fixture) bool {
		f.write(nodeA + "=1 " + nodeB + "=1")
		raw := f.options
		raw.IsRaw = true
		part := Selection{Within: clerk.Prefix(nodeA)}
		require.NoError(f, f.apply(f.must(Prepare(f.Context(), f.clerk, f.path("fix"), part, FromNothing(), raw))))
		f.write(change)
		_, changed := f.snapshot()
		return f.isInconsistent(f.undo("fix"), changed)
	}
}

// The revert "rest" begins from a partly reverted tree, to which its inexact undo would return.
func treeOfTwoStates(f *fixture) bool {
	f.revertFirstKey(nodeA+"=1 "+nodeB+"=1", nodeA+"=2 "+nodeB+"=2")
	require.NoError(f, f.apply(f.must(Replan(f.Context(), f.clerk, f.path("rest"), f.path("fix"), false, f.options))))
	return f.isInconsistent(f.undo("rest"), nodeA+"=1 "+nodeB+"=1")
}

// A persistent node is renamed to the path of an ephemeral one. To keep it would give it two paths.
func renewedNode(ttl time.Duration) func(*fixture) bool {
	return func(f *fixture) bool {
		f.options.Mode.KeepRenewed = true
		f.write(nodeB + "=1")
		f.putFor(nodeA, ttl)
		source, _ := f.snapshot()
		f.write(nodeA + "=1 " + nodeB)
		time.Sleep(2 * time.Second)
		r := f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options))
		loseHistory()
		return f.isInconsistent(r, nodeA+"=1")
	}
}

func driftOfATree(f *fixture) bool {
	f.options.KeysMax = 1
	r := f.plan(nodeA+"=1 "+nodeB+"=1", nodeA+" "+nodeB)
	f.write(nodeC + "=2")
	return f.refuses(r, nodeC+"=2")
}

func treeBeforeCommit(f *fixture) bool {
	f.beforeCommits = []func(){f.writer(nodeC + "=2")}
	return f.refuses(f.plan(nodeA+"=1", nodeA), nodeC+"=2")
}

func treeInBatch(f *fixture) bool {
	r := f.plan(nodeA+"=1 "+nodeB+"=1", nodeA+" "+nodeB)
	f.write(nodeA+"=2", nodeA)
	return f.refuses(r, "")
}

func treeBetweenBatches(f *fixture) bool {
	f.options.KeysMax = 1
	f.beforeCommits = []func(){nil, f.writer(nodeC + "=2")}
	return f.refuses(f.plan(nodeA+"=1 "+nodeB+"=1", nodeA+" "+nodeB), nodeA+"=1 "+nodeB+"=1 "+nodeC+"=2")
}

func (f *fixture) revertTo(source Source) {
	require.NoError(f, f.apply(f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options))))
}

// Nodes are set, and then stay, move or disappear. No version may occur twice, through a revert and its undo.
func staleVersions(f *fixture) bool {
	ctx := f.Context()
	nodes, err := tree.New(f.clerk, "t")
	require.NoError(f, err)
	seen, isRepeated := map[tree.Version]bool{}, false
	note := func(node tree.Node, err error) {
		require.NoError(f, err)
		isRepeated = isRepeated || seen[node.Version]
		seen[node.Version] = true
	}
	paths := []string{"/stays", "/moves", "/disappears"}
	for _, path := range paths {
		note(nodes.Create(ctx, path, []byte("old")))
	}
	same, err := nodes.Create(ctx, "/same", nil)
	require.NoError(f, err)
	source, _ := f.snapshot()
	for _, path := range paths {
		note(nodes.Set(ctx, path, []byte("wrong")))
	}
	require.NoError(f, errors.Join(nodes.Rename(ctx, "/moves", "/moved"), nodes.Remove(ctx, "/disappears")))
	f.revertTo(source)
	for _, path := range paths {
		node, err := nodes.Get(ctx, path)
		note(node, err)
		require.Equal(f, "old", string(node.Value))
		note(nodes.Set(ctx, path, node.Value))
	}
	require.NoError(f, f.apply(f.undo("fix")))
	for _, path := range []string{"/stays", "/moved"} {
		note(nodes.Get(ctx, path))
		note(nodes.Set(ctx, path, nil))
	}
	require.NoError(f, nodes.Remove(ctx, "/same", same.Version), "a node that does not differ keeps its version")
	return !isRepeated
}

func sequenceAfterRevert(f *fixture) bool {
	nodes, err := tree.New(f.clerk, "t")
	require.NoError(f, err)
	next := func(parent string) string {
		node, err := nodes.CreateWith(f.Context(), parent, nil, tree.CreateOptions{Sequential: true})
		require.NoError(f, err)
		return node.Path
	}
	unused := next("/") + "/"
	source, _ := f.snapshot()
	issued := []string{next("/"), next(unused)}
	f.revertTo(source)
	return next("/") > issued[0] && next(unused) > issued[1]
}

func olderWriterAfterRevert(f *fixture) bool {
	type row struct{ ID int }
	put := func(version int) error {
		definition := table.Definition{Name: "t", Key: []string{"ID"}, Version: version}
		rows, err := table.Open[row](f.Context(), f.clerk, definition)
		require.NoError(f, err)
		return f.clerk.Update(f.Context(), func(tx *clerk.Txn) error { return rows.Put(f.Context(), tx, row{version}) })
	}
	require.NoError(f, put(0))
	source, _ := f.snapshot()
	require.NoError(f, put(2))
	r := f.must(Prepare(f.Context(), f.clerk, f.path("fix"), Selection{}, source, f.options))
	require.NoError(f, f.apply(r))
	return r.Report().Keys() == 1 && errors.Is(put(1), table.ErrMismatch) && put(2) == nil
}
