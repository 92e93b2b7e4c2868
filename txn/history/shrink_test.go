package history

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// installKeys writes a version of the keys from 0 to count for which selects is true, and 100 in each transaction.
func installKeys(s *State, count int, v Version, selects func(i int) bool) {
	for i, first := 0, v.TS; i < count; i++ {
		if selects(i) {
			v.TS = first + txn.Timestamp(i/100)
			s.versions.install(fmt.Sprint("k", i), v)
		}
	}
}

func everyKey(int) bool { return true }

// The keys that stay are scattered, as after the move of hashed slots. One is too busy to be renumbered, and keeps the
// archive in use.
func TestMemoryOfRemovedKeysIsFreed(t *testing.T) {
	const keys = 20_000
	leaves, put := func(i int) bool { return i%50 != 0 }, Version{TS: 1000, Kind: txn.Put}
	for name, remove := range map[string]func(*State){
		"delete": func(s *State) { installKeys(s, keys, Version{TS: 2000, Kind: txn.Delete}, leaves) },
		"expiry": func(s *State) { installKeys(s, keys, Version{TS: 2000, Kind: txn.Put, Expires: 2500}, leaves) },
		"move": func(s *State) {
			for i := range keys {
				if leaves(i) {
					s.versions.drop(fmt.Sprint("k", i), 1)
				}
			}
		},
	} {
		s := newShardIn(t, FormatNewest)
		before := heapBytes()
		installKeys(s.State, keys, put, everyKey)
		for i := range txn.Timestamp(2 * blockVersions) {
			s.versions.install("busy", Version{TS: 1<<40 + i, Kind: txn.Put})
		}
		remove(s.State)
		for range 70 {
			s.advance(3000, 3000, 0)
		}
		require.Less(t, heapBytes()-before, 2*s.Bytes(), name)
		require.EqualValues(t, keys, s.objects.find("busy"))
		check(t, s.State)
	}
}

func TestMemoryOfSpilledKeysIsFreed(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	installKeys(s.State, 2*evictKeysMax, Version{TS: 1000, Kind: txn.Put}, everyKey)
	installKeys(s.State, 2*evictKeysMax, Version{TS: 2000, Kind: txn.Delete}, func(i int) bool { return i >= 100 })
	s.advance(3000, 3000, 0)
	s.spill()
	snap := s.Snapshot()
	_, err := s.writeSnapshot(snap)
	require.NoError(t, err)
	s.Checkpointed(snap)
	for s.Evict() {
		s.advance(3000, 3000, 0)
	}
	s.advance(3000, 3000, 0)
	require.Empty(t, s.objects.all)
}

func TestMemoryOfALargeTransactionIsFreed(t *testing.T) {
	s := newShardIn(t, FormatNewest)
	large := s.txn(1, 10, 1, 2)
	for i := range 1000 {
		large.put(fmt.Sprint("k", i), "")
	}
	s.abortTxn(s.prepared(large))
	require.NotZero(t, s.line.objects.capacity())
	s.advance(20, 20, 0)
	require.Zero(t, s.line.objects.capacity())
}

func TestShrinkingTakesBoundedSteps(t *testing.T) {
	const movesMax = sweepStepsMax / renumberKeySteps
	s := newShardIn(t, FormatNewest)
	installKeys(s.State, 4*movesMax, Version{TS: 1000, Kind: txn.Put}, everyKey)
	installKeys(s.State, 2*movesMax, Version{TS: 2000, Kind: txn.Delete}, everyKey)
	s.advance(3000, 3000, 0)
	for s.objects.capacity() > 2*movesMax {
		before := s.objects.capacity()
		s.advance(3000, 3000, 0)
		require.Less(t, s.objects.capacity(), before)
		require.LessOrEqual(t, before-s.objects.capacity(), movesMax)
	}
}

// Keys with recent versions, atomic operations and expiries are renumbered while the table grows and shrinks.
func TestShrinkingChangesNeitherStateNorSnapshots(t *testing.T) {
	random, s, shrunk := rand.New(rand.NewPCG(1, 2)), newShardIn(t, FormatNewest), 0
	hashes := map[*Snapshot][32]byte{}
	for now := txn.Timestamp(100); now < 2000; now += 10 {
		v := []Version{
			{Kind: txn.Put, Value: []byte("1"), Expires: now + 10 + txn.Timestamp(random.IntN(90))},
			{Kind: txn.Add, Value: []byte("1")},
			{Kind: txn.Delete},
		}[random.IntN(3)]
		share := []float64{0.02, 0.02, 0.1, 0.9}[random.IntN(4)]
		v.TS = now
		installKeys(s.State, 300, v, func(int) bool { return random.Float64() < share })
		s.advance(now, now-20, 0)
		hash, before := s.Hash(), s.objects.capacity()
		hashes[s.Snapshot()] = hash
		s.shrink()
		if s.objects.capacity() < before {
			shrunk++
			require.Equal(t, hash, s.Hash())
			check(t, s.State)
		}
	}
	require.Greater(t, shrunk, 5)
	for snap, hash := range hashes {
		require.Equal(t, hash, snap.Hash())
	}
}
