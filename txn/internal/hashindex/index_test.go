package hashindex

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestIndexMatchesAMap(t *testing.T) {
	for name, hashOf := range map[string]func(uint32) uint64{
		"spread":          func(n uint32) uint64 { return uint64(n) * 0x9e3779b97f4a7c15 },
		"colliding":       func(n uint32) uint64 { return uint64(n % 7) },
		"wrapping around": func(n uint32) uint64 { return ^uint64(n % 50) },
	} {
		t.Run(name, func(t *testing.T) {
			random, index, want := rand.New(rand.NewPCG(1, 2)), New(), map[uint32]bool{}
			for step := range 20_000 {
				number := random.Uint32N(600)
				found := index.Find(Hash{hashOf(number)}, func(n uint32) bool { return n == number })
				if want[number] != (found == number) || !want[number] && found != None {
					require.Failf(t, "wrong result", "step %d: found %d for %d", step, found, number)
				}
				switch growing := step/4000%2 == 0; {
				case want[number] && (!growing || step%4 == 0):
					index.Delete(Hash{hashOf(number)}, number)
					delete(want, number)
				case !want[number] && growing && step%3 == 0:
					index.InsertLater(Hash{hashOf(number)}, number)
					want[number] = true
				case !want[number] && (growing || step%4 == 0):
					index.Insert(Hash{hashOf(number)}, number)
					want[number] = true
				}
			}
			require.Equal(t, len(want), index.Len())
		})
	}
}

func TestConsecutiveIDsHaveAdjacentSlots(t *testing.T) {
	index := New()
	first := index.HashID(txn.TxnID{Sequence: 16}).value
	for i := range uint64(8) {
		require.Equal(t, first+i, index.HashID(txn.TxnID{Sequence: 16 + i}).value)
	}
}

func TestInsertLaterSizesAnIndexAsInsertDoes(t *testing.T) {
	const count = 10_000
	hashOf := func(n uint32) Hash { return Hash{uint64(n) * 0x9e3779b97f4a7c15} }
	find := func(index *Index, n uint32) uint32 {
		return index.Find(hashOf(n), func(m uint32) bool { return m == n })
	}
	later, direct := New(), New()
	for n := range uint32(count) {
		later.InsertLater(hashOf(n), n)
		direct.Insert(hashOf(n), n)
	}
	require.Equal(t, count, later.Len())
	require.EqualValues(t, 1, find(&later, 1))
	later.Delete(hashOf(2), 2) // its part is not settled yet

	later.Settle()
	for i, part := range later.parts {
		require.Nil(t, part.pending)
		require.Len(t, part.slots, len(direct.parts[i].slots))
	}
	require.Equal(t, None, find(&later, 2))
	for n := uint32(3); n < count; n++ {
		require.Equal(t, n, find(&later, n))
	}
}
