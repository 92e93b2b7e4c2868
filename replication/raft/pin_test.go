package raft

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/pathtest"
)

func TestStorageStaysInItsDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			path := pathtest.New(t)
			require.NoError(t, CreateWAL(path.Name))
			storage, err := OpenStorage(path.Name, DurabilitySync)
			require.NoError(t, err)
			moved := path.Divert(change)
			require.NoError(t, storage.setState(stateJoining))
			require.NoError(t, storage.Close())
			found, err := readMarker(moved)
			require.NoError(t, err)
			require.Equal(t, stateJoining, found.state)
			_, err = OpenStorage(path.Name, DurabilityMemory)
			require.ErrorContains(t, err, " link/data was made for")
		})
	}
}
