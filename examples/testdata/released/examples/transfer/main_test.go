//go:build e2e

package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

func TestTransfersUntilFundsRunOut(t *testing.T) {
	t.Chdir(t.TempDir())
	for range 3 {
		require.NoError(t, run())
	}
	require.EqualError(t, run(), "insufficient funds")

	store, err := cluster.Open(t.Context(), "bank-data", cluster.OpenOptions{})
	require.NoError(t, err)
	defer store.Close()
	for account, want := range map[string]string{"alice": "10", "bob": "190"} {
		balance, err := store.Clerk().Get(t.Context(), account)
		require.NoError(t, err)
		require.Equal(t, want, string(balance), account)
	}
}
