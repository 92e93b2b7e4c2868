package waitqueue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestReservedRangesAgainstAList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func(i int) string { return fmt.Sprintf("%02d", i) }
	for range 100 {
		table := New(Limits{Bytes: 1 << 20})
		r := table.Open(Owner{}, time.Time{}, time.Second)
		list := make([]txn.RangeEntry, 8)
		for i := range list {
			from := random.IntN(40)
			list[i].From = key(from)
			if to := from + 1 + random.IntN(8); to < 40 {
				list[i].To = key(to)
			}
			table.AddRange(r, list[i].Range)
		}
		for i := range 41 {
			want := slices.ContainsFunc(list, func(e txn.RangeEntry) bool { return e.Contains(key(i)) })
			require.Equal(t, want, r.ranges.contains(key(i)))
		}
		require.Equal(t, r.ranges, unionOf(list, nil))
		table.Declare(r, &txn.Transaction{})
		require.Equal(t, reservationBytes, table.Stats().Bytes)
	}
}

func TestTheMostScansFitAReservation(t *testing.T) {
	table := New(Limits{Bytes: 1 << 20})
	commit := &txn.Transaction{Ranges: make([]txn.RangeEntry, txn.TxnScansMax)}
	for i := range commit.Ranges {
		commit.Ranges[i].Range = txn.Prefix(fmt.Sprint(i, "/"))
	}
	r := table.Open(Owner{}, time.Time{}, time.Second)
	table.Declare(r, commit)
	require.Equal(t, txn.TxnScansMax, len(r.ranges))
}
