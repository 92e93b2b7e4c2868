package listing

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// files creates a directory tree: a name that ends in / is a directory, and a text that starts with -> is a link.
func files(t *testing.T, contents map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for name, text := range contents {
		write(t, root, name, text)
	}
	return root
}

func write(t *testing.T, root, name, text string) {
	t.Helper()
	place := filepath.Join(root, name)
	require.NoError(t, os.MkdirAll(filepath.Dir(place), 0o755))
	target, link := strings.CutPrefix(text, "->")
	switch {
	case strings.HasSuffix(name, "/"):
		require.NoError(t, os.MkdirAll(place, 0o755))
	case link:
		require.NoError(t, os.Symlink(target, place))
	default:
		require.NoError(t, os.WriteFile(place, []byte(text), 0o644))
	}
}

func small(t *testing.T) string {
	return files(t, map[string]string{
		"a.txt": "alpha", "b/c.txt": "gamma", "b/d/e.txt": "epsilon", "b/d/link": "->../c.txt", "empty/": "", "f/g/h/i.txt": "iota", "f/nothing": "",
	})
}

// suite is a cluster and a clerk for all tests of this package.
type suite struct {
	clerk *clerk.Clerk
	trees int
}

func TestOnACluster(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, testOnACluster)
}

func testOnACluster(t *testing.T, c *cluster.Cluster) {
	s := &suite{clerk: clustertest.Clerk(t, c)}
	for _, part := range []struct {
		name string
		test func(*testing.T, *suite)
	}{
		{"load and verify", testLoadAndVerify},
		{"load again", testLoadAgain},
		{"changes are detected and stored", testChanges},
		{"interrupted", testInterrupted},
		{"more entries than a transaction has keys", testVeryLarge},
		{"paged", testPaged},
		{"mirror", testMirror},
		{"mirror of any name and depth", testMirrorOfAnyNameAndDepth},
		{"mirror among other nodes", testMirrorAmongOtherNodes},
		{"planned moves", testPlannedMoves},
		{"several loads at once", testConcurrentLoads},
	} {
		testutil.Step(t, part.name, func(t *testing.T) { part.test(t, s) })
	}
}

func open(t *testing.T, root string) *Source {
	t.Helper()
	source, err := Open(root)
	require.NoError(t, err)
	return source
}

func load(t *testing.T, tree *Mirror, root string) Report {
	t.Helper()
	report, err := tree.Load(t.Context(), open(t, root), LoadOptions{})
	require.NoError(t, err)
	return report
}

func verify(t *testing.T, tree *Mirror, source *Source) Report {
	t.Helper()
	var last Report
	report, err := tree.Verify(t.Context(), source, VerifyOptions{Progress: func(r Report) { last = r }})
	require.NoError(t, err)
	require.Equal(t, report.Directories, last.Directories)
	if source.moves == nil {
		count, err := source.Count()
		require.NoError(t, err)
		require.Equal(t, count, report.Entries())
	}
	return report
}

func testLoadAndVerify(t *testing.T, s *suite) {
	tree, root := s.mirror(t), small(t)
	_, err := tree.Verify(t.Context(), open(t, root), VerifyOptions{})
	require.ErrorIs(t, err, ErrNoTree)
	require.NoError(t, syscall.Mkfifo(filepath.Join(root, "pipe"), 0o600))
	shown := 0
	report, err := tree.Load(t.Context(), open(t, root), LoadOptions{Workers: 3, Progress: func(Report) { shown++ }})
	require.NoError(t, err)
	// One write for the root, and one for each directory with content.
	require.Equal(t, Report{Directories: 7, Files: 5, Links: 1, Bytes: 21, Skipped: 1, Transactions: 7}, report)
	require.Equal(t, 7, shown)
	require.Equal(t, Report{Directories: 7, Files: 5, Links: 1, Bytes: 21, Skipped: 1, Snapshots: 1}, verify(t, tree, open(t, root)))
}

func testLoadAgain(t *testing.T, s *suite) {
	tree, root := s.mirror(t), small(t)
	load(t, tree, root)
	again := load(t, tree, root)
	require.Zero(t, again.Transactions)
	require.Zero(t, again.Removed)
	require.Equal(t, 5, again.Files)
}

func testChanges(t *testing.T, s *suite) {
	remove := func(name string) func(*testing.T, string) {
		return func(t *testing.T, root string) { require.NoError(t, os.RemoveAll(filepath.Join(root, name))) }
	}
	for name, c := range map[string]struct {
		change  func(*testing.T, string)
		at      string
		removed int
	}{
		"a file's text":        {func(t *testing.T, root string) { write(t, root, "b/c.txt", "delta") }, `"b/c.txt"`, 0},
		"a file's mode":        {func(t *testing.T, root string) { require.NoError(t, os.Chmod(filepath.Join(root, "a.txt"), 0o600)) }, `"a.txt"`, 0},
		"a new file":           {func(t *testing.T, root string) { write(t, root, "empty/new", "new") }, `"empty/new"`, 0},
		"a new tree":           {func(t *testing.T, root string) { write(t, root, "x/y/z", "new") }, `"x"`, 0},
		"a file gone":          {remove("a.txt"), `"a.txt" is stored but does not exist`, 1},
		"an empty directory":   {remove("empty"), `"empty" is stored but does not exist`, 1},
		"a tree gone":          {remove("f"), `"f" is stored but does not exist`, 1},
		"a link's target":      {func(t *testing.T, root string) { remove("b/d/link")(t, root); write(t, root, "b/d/link", "->e.txt") }, `"b/d/link"`, 0},
		"a file for a tree":    {func(t *testing.T, root string) { remove("b")(t, root); write(t, root, "b", "text") }, `"b" is stored as "directory"`, 0},
		"a tree for a file":    {func(t *testing.T, root string) { remove("a.txt")(t, root); write(t, root, "a.txt/in", "text") }, `"a.txt"`, 0},
		"a link for a file":    {func(t *testing.T, root string) { remove("a.txt")(t, root); write(t, root, "a.txt", "->b") }, `"a.txt"`, 0},
		"a link for directory": {func(t *testing.T, root string) { remove("f")(t, root); write(t, root, "f", "->b") }, `"f"`, 0},
	} {
		testutil.Step(t, name, func(t *testing.T) {
			tree, root := s.mirror(t), small(t)
			load(t, tree, root)
			c.change(t, root)
			_, err := tree.Verify(t.Context(), open(t, root), VerifyOptions{})
			require.ErrorIs(t, err, ErrDiffers)
			require.ErrorContains(t, err, c.at)
			report := load(t, tree, root)
			require.Positive(t, report.Transactions)
			require.Equal(t, c.removed, report.Removed)
			verify(t, tree, open(t, root))
			require.Zero(t, load(t, tree, root).Transactions)
			requireNothingElse(t, tree)
		})
	}
}

// requireNothingElse loads an empty directory over the listing. After that, the tree may have only its top node.
func requireNothingElse(t *testing.T, m *Mirror) {
	t.Helper()
	load(t, m, t.TempDir())
	for node, err := range m.tree.Walk(t.Context(), m.top) {
		require.NoError(t, err)
		require.Equal(t, m.top, node.Path)
	}
}

func testInterrupted(t *testing.T, s *suite) {
	tree, root := s.mirror(t), files(t, map[string]string{"x": ""})
	for n := range 60 {
		write(t, root, fmt.Sprintf("d%d/e/f", n), "text")
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := tree.Load(ctx, open(t, root), LoadOptions{Workers: 2, Progress: func(r Report) {
		if r.Directories == 20 {
			cancel()
		}
	}})
	require.ErrorIs(t, err, context.Canceled)
	_, err = tree.Verify(t.Context(), open(t, root), VerifyOptions{})
	require.ErrorIs(t, err, ErrDiffers)
	rest := load(t, tree, root)
	require.Less(t, rest.Transactions, 121, "stored entries are not written again")
	verify(t, tree, open(t, root))
	require.Zero(t, load(t, tree, root).Transactions)
}

func testVeryLarge(t *testing.T, s *suite) {
	if !testutil.Full() {
		return // it takes seconds, and Skip would end the other steps too
	}
	tree, root := s.mirror(t), t.TempDir()
	count := txn.TxnKeysMax + writesMax
	for n := range count {
		require.NoError(t, os.Symlink("x", filepath.Join(root, fmt.Sprintf("%05d", n))))
	}
	require.Equal(t, 1+(count+writesMax-1)/writesMax, load(t, tree, root).Transactions)
	require.Equal(t, count, verify(t, tree, open(t, root)).Links)
	write(t, root, "added", "text")
	require.NoError(t, os.Remove(filepath.Join(root, "05000")))
	want := Report{Directories: 1, Files: 1, Links: count - 1, Bytes: 4, Removed: 1, Transactions: 2}
	require.Equal(t, want, load(t, tree, root))
	verify(t, tree, open(t, root))
}

// testPaged verifies a listing in the format of 1.4.0, whose top directory has two pages.
func testPaged(t *testing.T, s *suite) {
	root := files(t, map[string]string{"a": "", "d/link": "->../a"})
	require.NoError(t, os.Chmod(filepath.Join(root, "a"), 0o644))
	check := func() (Report, error) {
		return VerifyPaged(t.Context(), s.clerk, "old", open(t, root), VerifyOptions{})
	}
	_, err := check()
	require.ErrorIs(t, err, ErrNoTree)
	for key, value := range map[string]string{
		"":                 "root " + id(1) + "\n",
		"/" + id(1):        "directory 2\nd " + id(2) + " \"d\"\n",
		"/" + id(1) + "/1": "directory 0\nf " + id(3) + " \"a\"\n",
		"/" + id(2):        "directory 1\nl " + id(4) + " \"link\"\n",
		"/" + id(3):        "file 0 0644 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\n",
		"/" + id(4):        "link \"../a\"\n",
	} {
		require.NoError(t, s.clerk.Put(t.Context(), "tree/old"+key, []byte(value)))
	}
	report, err := check()
	require.NoError(t, err)
	require.Equal(t, Report{Directories: 2, Files: 1, Links: 1, Snapshots: 1}, report)

	write(t, root, "a", "text")
	write(t, root, "new", "")
	require.NoError(t, os.Remove(filepath.Join(root, "d/link")))
	_, err = check()
	for _, want := range []string{`"a" is stored as "file 0`, `"new" is not stored`, `"d/link" is stored but`} {
		require.ErrorContains(t, err, want)
	}
	require.NoError(t, s.clerk.Delete(t.Context(), "tree/old/"+id(3)))
	_, err = check()
	require.ErrorContains(t, err, `"a" has a directory entry but no stored content`)
	require.NoError(t, s.clerk.Delete(t.Context(), "tree/old/"+id(1)+"/1"))
	_, err = check()
	require.ErrorIs(t, err, ErrFormat)
}

func testPlannedMoves(t *testing.T, s *suite) {
	tree, root := s.mirror(t), t.TempDir()
	write(t, root, "p0/"+strings.Repeat("d/", flatDepth)+"file", "a move of an ancestor would change what is flattened")
	for n := range 40 {
		write(t, root, fmt.Sprintf("p%d/q%d/r%d/file", n%3, n%7, n), fmt.Sprint(n))
	}
	source := open(t, root)
	moves, err := source.PlanMoves(12, 5)
	require.NoError(t, err)
	require.Greater(t, len(moves), 4)
	same, err := source.PlanMoves(12, 5)
	require.NoError(t, err)
	require.Equal(t, moves, same)
	load(t, tree, root)
	for _, move := range moves {
		require.NoError(t, tree.Move(t.Context(), move.From, move.To))
	}
	verify(t, tree, source.WithMoves(moves))
	for _, move := range moves {
		require.NoError(t, tree.Move(t.Context(), move.To, move.From))
	}
	verify(t, tree, source)
}

func testConcurrentLoads(t *testing.T, s *suite) {
	tree, root := s.mirror(t), small(t)
	results := make(chan error, 4)
	for range cap(results) {
		go func() {
			_, err := tree.Load(t.Context(), &Source{root: root}, LoadOptions{})
			results <- err
		}()
	}
	for range cap(results) {
		select {
		case err := <-results:
			require.NoError(t, err)
		case <-time.After(30 * time.Second):
			t.Fatal("a load does not end")
		}
	}
	verify(t, tree, open(t, root))
}

func TestNamesAndSources(t *testing.T) {
	for _, name := range []string{"", "a/b", ".."} {
		_, err := NewMirror(nil, "tree", name)
		require.ErrorIs(t, err, ErrName)
	}
	_, err := Open(filepath.Join(t.TempDir(), "nothing"))
	require.ErrorIs(t, err, os.ErrNotExist)
	require.ErrorIs(t, err, ErrSource)
	file := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = Open(file)
	require.Error(t, err)
}
