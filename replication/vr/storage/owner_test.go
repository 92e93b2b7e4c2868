package storage

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/internal/faults"
)

func goldenOwner() vr.Owner {
	return vr.Owner{Cluster: [16]byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16}, Group: 3, Replica: 2}
}

// A directory keeps its owner across restarts. A later incarnation may claim it, but an earlier one may not.
func TestADirectoryHasAnOwner(t *testing.T) {
	for _, durability := range []Durability{DurabilitySync, DurabilityAsync, DurabilityMemory} {
		directory := t.TempDir()
		require.NoError(t, Create(directory))
		claim := func(owner vr.Owner) error {
			storage, err := Open(directory, Options{Durability: durability})
			require.NoError(t, err)
			defer func() { require.NoError(t, storage.Close()) }()
			return storage.Claim(owner)
		}
		unnamed := vr.Owner{Group: 3, Replica: 2}
		require.NoError(t, claim(unnamed))
		require.NoError(t, claim(goldenOwner()), "the cluster id is added")
		require.NoError(t, claim(unnamed), "an owner without a cluster id is accepted")
		for _, change := range []func(o *vr.Owner){
			func(o *vr.Owner) { o.Cluster[0]++ },
			func(o *vr.Owner) { o.Group++ },
			func(o *vr.Owner) { o.Replica++ },
			func(o *vr.Owner) { o.Witness, o.Incarnation = true, 1 },
		} {
			other := goldenOwner()
			change(&other)
			err := claim(other)
			require.ErrorIs(t, err, vr.ErrOwner)
			var named *vr.OwnerError
			require.ErrorAs(t, err, &named)
			require.Equal(t, &vr.OwnerError{Have: goldenOwner(), Want: other}, named)
		}
		later := goldenOwner()
		later.Incarnation = 1
		require.NoError(t, claim(later))
		require.ErrorIs(t, claim(goldenOwner()), vr.ErrOwner, "the first incarnation is rejected")
	}
	memory := NewMemory()
	require.NoError(t, memory.Claim(goldenOwner()))
	require.ErrorIs(t, memory.Claim(vr.Owner{Group: 3, Replica: 1}), vr.ErrOwner)
	require.ErrorIs(t, faults.NewFailing(memory).Claim(vr.Owner{Group: 3, Replica: 1}), vr.ErrOwner)
}

// If a replica's log is gone but its owner file exists, Create does not make a new log.
func TestLostLogIsNotRecreated(t *testing.T) {
	directory := t.TempDir()
	require.NoError(t, Create(directory))
	storage, err := Open(directory, Options{})
	require.NoError(t, err)
	require.NoError(t, storage.Claim(goldenOwner()))
	require.NoError(t, storage.Close())
	require.NoError(t, os.Remove(filepath.Join(directory, databaseName)))
	_, err = Open(directory, Options{})
	require.ErrorIs(t, err, ErrNotFormatted)
	require.ErrorContains(t, err, "larger Incarnation")
	err = Create(directory)
	require.ErrorIs(t, err, ErrFormatted)
	require.ErrorContains(t, err, "replica 2 of group 3")
}

// TestOwnerFormat checks the bytes that docs/internals/FORMATS.md shows.
func TestOwnerFormat(t *testing.T) {
	data := encodeOwner(goldenOwner())
	require.Equal(t, "viewline owner\nformat 1\ncluster 0102030405060708090a0b0c0d0e0f10\ngroup 3\nreplica 2\nincarnation 0\nwitness false\nchecksum ff70f96e\n", string(data))
	back, err := decodeOwner(data)
	require.NoError(t, err)
	require.Equal(t, goldenOwner(), back)
	for cut := range len(data) {
		_, err := decodeOwner(data[:cut])
		require.Error(t, err)
	}
	for at := range data {
		corrupted := append([]byte(nil), data...)
		corrupted[at] ^= 1
		_, err := decodeOwner(corrupted)
		require.Error(t, err, "byte %d", at)
	}
	directory := t.TempDir()
	require.NoError(t, Create(directory))
	require.NoError(t, os.WriteFile(filepath.Join(directory, ownerName), data[:40], 0o600))
	storage, err := Open(directory, Options{})
	require.NoError(t, err)
	require.ErrorIs(t, storage.Claim(goldenOwner()), ErrDamaged)
	require.NoError(t, storage.Close())
}

// Any input that decodes is encoded to the same bytes.
func FuzzOwner(f *testing.F) {
	f.Add(encodeOwner(goldenOwner()))
	f.Fuzz(func(t *testing.T, data []byte) {
		if owner, err := decodeOwner(data); err == nil {
			require.Equal(t, string(data), string(encodeOwner(owner)))
		}
	})
}
