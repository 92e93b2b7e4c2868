//go:build e2e

package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

// TestItCounts runs the program twice in one directory.
func TestItCounts(t *testing.T) {
	t.Chdir(t.TempDir())
	main()
	main()
	store, err := cluster.Open(t.Context(), "visits-data", cluster.OpenOptions{})
	require.NoError(t, err)
	defer store.Close()
	visits, err := store.Clerk().Get(t.Context(), "visits")
	require.NoError(t, err)
	require.Equal(t, "2", string(visits))
}
