//go:build e2e

package chaos

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoinedOptions(t *testing.T) {
	require.NoError(t, (&Options{
		Binary: "b", Joined: true, Backend: "raft", Replicas: 3, Kinds: []string{"shard", "clone"},
	}).Validate())
	for _, options := range []Options{
		{Kinds: []string{"clone"}},
		{Joined: true, Kinds: []string{"grow"}},
		{Joined: true, Replicas: 5},
		{Joined: true, Durability: "memory"},
		{Joined: true, Witness: true},
	} {
		options.Binary = "b"
		require.ErrorIs(t, options.Validate(), ErrOptions, "%+v", options)
	}
}

func TestMissingCopiesCountsTheDirectoriesOfMembers(t *testing.T) {
	j := &joinedRun{fleet: &fleet{}}
	for _, replicas := range [][]string{
		{"coordinator-1", "shard-1-1"}, {"coordinator-12", "shard-1-2"}, {"coordinator-3", "shard-11-1"},
	} {
		m := &machine{}
		m.Directory = t.TempDir()
		for _, name := range replicas {
			require.NoError(t, os.Mkdir(filepath.Join(m.Directory, name), 0o700))
		}
		j.Replace(nil, m)
	}
	require.Equal(t, []int{0, 1}, []int{j.missingCopies(0), j.missingCopies(1)})
	j.lostCopies.Store(1)
	j.Replace(j.List()[0], nil)
	require.Equal(t, []int{0, 1}, []int{j.missingCopies(0), j.missingCopies(1)})
}
