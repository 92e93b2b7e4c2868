package packed

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func build(decisions []Decision, units int) *Run {
	b := NewBuilder(len(decisions))
	for _, d := range decisions {
		b.Add(d)
	}
	for {
		if run := b.Step(units); run != nil {
			return run
		}
	}
}

// byRank returns all decisions in timestamp order, and checks that every way to reach a row agrees.
func byRank(t *testing.T, r *Run) (all []Decision) {
	t.Helper()
	for rank := range r.Len() {
		row := r.RowAt(rank)
		d := r.Row(r.ClerkOf(row), row)
		c, found, ok := r.Find(d.Attempt.ID)
		if !ok || found != row || c != r.ClerkOf(row) || d.Attempt.ID.Sequence < c.Low || d.Attempt.ID.Sequence > c.High {
			require.Failf(t, "a row is not found", "row %d: %+v", row, d)
		}
		if first := r.Rank(d.Attempt.TS); first > rank || r.Timestamp(r.RowAt(first)) != d.Attempt.TS {
			require.Failf(t, "a timestamp is not found", "row %d: %+v", row, d)
		}
		all = append(all, d)
	}
	return all
}

// randomDecisions returns decisions with distinct ids whose columns need up to the given number of bits.
func randomDecisions(random *rand.Rand, count, clerks, width int) (all []Decision) {
	seen := map[txn.TxnID]bool{}
	for range count {
		clerk := random.IntN(clerks)
		id := txn.TxnID{Clerk: txn.ClerkID{byte(clerk), 15: byte(clerk >> 8)}, Sequence: random.Uint64() >> (64 - width), Home: 1 + txn.ShardID(random.IntN(2))}
		if seen[id] {
			continue
		}
		seen[id] = true
		all = append(all, Decision{
			Attempt: txn.Attempt{ID: id, Number: 1 + random.Uint32N(3), TS: max(1, txn.Timestamp(random.Uint64()>>(64-width)))},
			Op:      txn.OpNumber(random.Uint64() >> (64 - width)), Status: txn.StatusCommitted + txn.Status(random.IntN(2)),
			Reason: txn.Reason(random.IntN(int(txn.ReasonMax) + 1)), Ended: random.IntN(2) == 0, Closed: random.IntN(2) == 0,
			Participants: [][]txn.ShardID{nil, {1, 2}, {1, 2, 70000}}[random.IntN(3)],
		})
	}
	slices.SortFunc(all, func(a, b Decision) int { return cmp.Compare(a.Attempt.TS, b.Attempt.TS) })
	return all
}

func TestRoundTripAtEveryWidth(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for width := range 65 {
		decisions := randomDecisions(random, 1+random.IntN(100), 1+random.IntN(20), width)
		built := build(decisions, 1+random.IntN(50))
		decoded, err := Decode(built.Data())
		require.NoError(t, err)
		for _, run := range []*Run{built, decoded} {
			require.Equal(t, decisions, byRank(t, run))
			require.Equal(t, sha256.Sum256(run.Data()), run.Sum())
			absent := decisions[0].Attempt.ID
			absent.Home = 3
			_, _, found := run.Find(absent)
			require.False(t, found)
		}
	}
}

func TestLargestRun(t *testing.T) {
	decisions := make([]Decision, RowsMax)
	for i := range decisions { // as many clerks and shapes as rows
		id := txn.TxnID{Clerk: txn.ClerkID{byte(i), byte(i >> 8)}, Sequence: 1, Home: 1}
		decisions[i] = Decision{Attempt: txn.Attempt{ID: id, Number: uint32(1 + i), TS: txn.Timestamp(1 + i)}, Status: txn.StatusCommitted}
	}
	run, err := Decode(build(decisions, 1000).Data())
	require.NoError(t, err)
	require.Equal(t, RowsMax, run.Clerks())
	require.Equal(t, decisions[RowsMax-1], run.Row(run.ClerkOf(RowsMax-1), RowsMax-1))
}

func TestAddKeepsTheFirstDecisionOfAnID(t *testing.T) {
	first, again := pinnedDecisions()[0], pinnedDecisions()[0]
	again.Attempt.TS++
	require.Equal(t, []Decision{first}, byRank(t, build([]Decision{first, again}, 1)))
}

func pinnedDecisions() []Decision {
	attempt := func(clerk byte, sequence uint64, ts txn.Timestamp) txn.Attempt {
		return txn.Attempt{ID: txn.TxnID{Clerk: txn.ClerkID{clerk}, Sequence: sequence, Home: 1}, Number: 1, TS: ts}
	}
	return []Decision{
		{Attempt: attempt(0xbb, 7, 0x100), Op: 0x21, Status: txn.StatusCommitted, Ended: true, Participants: []txn.ShardID{1, 2}},
		{Attempt: attempt(0xaa, 9, 0x105), Op: 0x20, Status: txn.StatusAborted, Reason: txn.Fenced, Closed: true},
		{Attempt: attempt(0xaa, 4, 0x10f), Op: 0x23, Status: txn.StatusAborted, Reason: txn.Fenced, Closed: true},
	}
}

// pinnedRun is the stored form of pinnedDecisions. It must never change.
func pinnedRun() []byte {
	data, _ := hex.DecodeString(strings.Join(strings.Fields(`
		564c4452 01 03 04 02 03000000 02000000 02000000 0001000000000000 2000000000000000
		aa000000000000000000000000000000 0400000000000000 0000
		bb000000000000000000000000000000 0700000000000000 0200
		01000000 01000000 02 00 01 0200 01000000 02000000
		01000000 01000000 03 06 02 0000
		2800 5f00 13 03 06 0000000000000000`), ""))
	return data
}

func TestPinnedBytes(t *testing.T) {
	require.Equal(t, pinnedRun(), build(pinnedDecisions(), 1).Data())
	run, err := Decode(pinnedRun())
	require.NoError(t, err)
	require.Equal(t, pinnedDecisions(), byRank(t, run))
}

func TestDecodeRejects(t *testing.T) {
	const clerks, shapes, columns = headerBytes, headerBytes + 2*clerkBytes, headerBytes + 2*clerkBytes + 2*shapeBytes + 8
	for _, test := range []struct {
		offset int
		value  byte
		want   string
	}{
		{0, 'X', "no header"},
		{4, 2, "unsupported version 2"},
		{5, 65, "wider than 64 bits"},
		{10, 1, "65539 rows"},
		{9, 1, "too few"},
		{12, 0, "0 clerks"},
		{16, 1, "after the last shape"},
		{16, 3, "shape 2 is truncated"},
		{21, 0, "timestamp 0"},
		{clerks, 0xcc, "clerk 1 is out of order"},
		{clerks + 24, 1, "clerk 0 has rows 1 to 2"},
		{clerks + clerkBytes + 24, 4, "clerk 0 has rows 0 to 4"},
		{shapes + 8, byte(txn.StatusPrepared), "shape 0 is invalid"},
		{shapes + 10, 4, "shape 0 is invalid"},
		{columns, 0, "row 1 is out of order"},
		{columns + 2, 0xf5, "rank 2 is out of order"},
		{columns + 6, 0x02, "rank 2 is out of order"},
	} {
		data := pinnedRun()
		data[test.offset] = test.value
		_, err := Decode(data)
		require.ErrorIs(t, err, ErrMalformed, test.want)
		require.ErrorContains(t, err, test.want)
	}
	for size := range pinnedRun() {
		_, err := Decode(pinnedRun()[:size])
		require.ErrorIs(t, err, ErrMalformed)
	}
}

// FuzzDecode: every row of an accepted run can be read and found, and survives another round trip.
func FuzzDecode(f *testing.F) {
	f.Add(pinnedRun())
	f.Add(build(randomDecisions(rand.New(rand.NewPCG(1, 2)), 9, 3, 61), 9).Data())
	f.Fuzz(func(t *testing.T, data []byte) {
		run, err := Decode(data)
		if err != nil {
			require.ErrorIs(t, err, ErrMalformed)
			return
		}
		decisions := byRank(t, run)
		again, err := Decode(build(decisions, 100).Data())
		require.NoError(t, err)
		require.Equal(t, decisions, byRank(t, again))
	})
}
