package raft

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOlderFilesCopiedOverADirectoryAreRefused(t *testing.T) {
	for _, c := range []struct {
		durability Durability
		files      []string
	}{
		{DurabilitySync, []string{databaseName, markerName}},
		{DurabilityMemory, []string{databaseName, markerName}},
		{DurabilityMemory, []string{markerName}},
	} {
		directory, old := t.TempDir(), t.TempDir()
		require.NoError(t, Create(directory, c.durability))
		require.NoError(t, os.CopyFS(old, os.DirFS(directory)))
		replica, view := lone(t, reopened(t, directory, c.durability), &recordingMachine{}, nil)
		mustPropose(t, replica, view, "a")
		require.NoError(t, replica.Close())
		for _, name := range c.files {
			require.NoError(t, os.Rename(filepath.Join(old, name), filepath.Join(directory, name)))
		}
		_, err := OpenStorage(directory, c.durability)
		require.ErrorIs(t, err, ErrDamaged, c)
		require.ErrorContains(t, err, "old copy")
	}
}

func TestACopyFromTheLastRunIsRefused(t *testing.T) {
	directory := t.TempDir()
	require.NoError(t, Create(directory, DurabilitySync))
	replica, view := lone(t, reopened(t, directory, DurabilitySync), &recordingMachine{}, nil)
	mustPropose(t, replica, view, "a")
	old, err := os.ReadFile(filepath.Join(directory, databaseName))
	require.NoError(t, err)
	mustPropose(t, replica, view, "b")
	require.NoError(t, replica.Close())
	require.NoError(t, os.WriteFile(filepath.Join(directory, databaseName), old, 0o600))
	_, err = OpenStorage(directory, DurabilitySync)
	require.ErrorContains(t, err, "old copy")
}
