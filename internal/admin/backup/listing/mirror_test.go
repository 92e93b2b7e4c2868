package listing

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/tree"
)

func (s *suite) mirror(t *testing.T) *Mirror {
	t.Helper()
	s.trees++
	m, err := NewMirror(s.clerk, fmt.Sprintf("tree%d", s.trees), "top")
	require.NoError(t, err)
	return m
}

func differences(t *testing.T, m *Mirror, root string) []string {
	t.Helper()
	_, err := m.Verify(t.Context(), open(t, root), VerifyOptions{})
	var differs *DifferenceError
	require.ErrorAs(t, err, &differs)
	return differs.First
}

func testMirror(t *testing.T, s *suite) {
	m, root := s.mirror(t), small(t)
	require.Equal(t, Report{Directories: 7, Files: 5, Links: 1, Bytes: 21, Transactions: 7}, load(t, m, root))
	require.Equal(t, Report{Directories: 7, Files: 5, Links: 1, Bytes: 21, Snapshots: 1}, verify(t, m, open(t, root)))
	require.Zero(t, load(t, m, root).Transactions)
	node, err := m.tree.Get(t.Context(), "/top/b/d/link")
	require.NoError(t, err)
	require.Equal(t, "link \"../c.txt\"\n", string(node.Value))

	for _, name := range []string{"a.txt", "b", "f/g"} {
		require.NoError(t, os.RemoveAll(filepath.Join(root, name)))
	}
	write(t, root, "a.txt/below", "a file became a directory")
	write(t, root, "b", "a directory became a file")
	write(t, root, "f/nothing", "something")
	write(t, root, "new/file", "")
	found := differences(t, m, root)
	require.Len(t, found, 5)
	for i, start := range []string{`"new" is not stored`, `"a.txt" is stored as "file 5`, `"b" is stored as "directory"`, `"f/nothing" is stored as`, `"f/g" is stored but`} {
		require.Contains(t, found[i], start)
	}
	report := load(t, m, root)
	require.Equal(t, 1, report.Removed)
	verify(t, m, open(t, root))
	nodes := 0
	for _, err := range m.tree.Walk(t.Context(), "/top") {
		require.NoError(t, err)
		nodes++
	}
	require.Equal(t, report.Entries(), nodes)
}

func testMirrorOfAnyNameAndDepth(t *testing.T, s *suite) {
	long, deep := strings.Repeat("é%", 84), strings.Repeat("d/", tree.DepthMax+3)
	m, root := s.mirror(t), files(t, map[string]string{
		"line\nbreak/\xff": "1", "line%0Abreak": "2", "\u0085": "3", long + "a/file": "4", long + "b": "5", deep + "file": "6",
	})
	total, err := open(t, root).Count()
	require.NoError(t, err)
	require.Equal(t, total, load(t, m, root).Entries())
	require.Equal(t, total, verify(t, m, open(t, root)).Entries())
	_, err = m.tree.Get(t.Context(), "/top/line%0Abreak/%FF")
	require.NoError(t, err)
	write(t, root, deep+"file", "changed")
	require.Contains(t, differences(t, m, root)[0], deep+"file")
}

func testMirrorAmongOtherNodes(t *testing.T, s *suite) {
	m, root := s.mirror(t), small(t)
	for _, path := range []string{"/top", "/top/precious"} {
		_, err := m.tree.Create(t.Context(), path, []byte("mine"))
		require.NoError(t, err)
	}
	_, err := m.Load(t.Context(), open(t, root), LoadOptions{})
	require.ErrorIs(t, err, ErrName)
	require.NoError(t, m.tree.Rename(t.Context(), "/top", "/other"))
	_, err = m.Load(t.Context(), open(t, root), LoadOptions{Origin: root})
	require.NoError(t, err)
	origin, err := m.Origin(t.Context())
	require.NoError(t, err)
	require.Equal(t, root, origin)
	_, err = m.tree.Get(t.Context(), "/other/precious")
	require.NoError(t, err)
}
