package sorter

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSortIsStableWithAnyMemory(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("TMPDIR", directory)
	rapid.Check(t, func(t *rapid.T) {
		s := New(rapid.IntRange(0, 2000).Draw(t, "memory"))
		defer s.Close()
		var want []Record
		for i, key := range rapid.SliceOf(rapid.StringMatching("[ab]{0,3}")).Draw(t, "keys") {
			want = append(want, Record{key, fmt.Append(nil, i)})
			require.NoError(t, s.Add(key, want[i].Value))
		}
		slices.SortStableFunc(want, func(a, b Record) int { return strings.Compare(a.Key, b.Key) })
		for range 2 {
			var got []Record
			r := s.Read()
			for record, ok := r.Peek(); ok; record, ok = r.Peek() {
				got = append(got, record)
				r.Skip()
			}
			require.NoError(t, r.Err())
			require.Equal(t, want, got)
		}
	})
	left, err := os.ReadDir(directory)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestErrorNamesTheDirectory(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "absent"))
	require.ErrorContains(t, New(0).Add("a", nil), "set TMPDIR")
}
