package clerk

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestWritesInARangeAgainstAList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func() string { return fmt.Sprint(random.IntN(1000)) }
	tx := unconnected().Begin()
	for range 300 {
		require.NoError(t, tx.Put(key(), nil))
		require.NoError(t, tx.Delete(key()))
		within := Range{From: key(), To: key()}
		if within.To < within.From {
			within.To = ""
		}
		options := ScanOptions{Limit: random.IntN(3), Reverse: random.IntN(2) == 0}
		reached := func(writes []txn.WriteEntry) (oids []string) {
			for puts := 0; len(writes) > 0 && (options.Limit == 0 || puts < options.Limit); writes = writes[1:] {
				oids = append(oids, writes[0].OID)
				if writes[0].Kind == txn.Put {
					puts++
				}
			}
			return oids
		}
		var want []txn.WriteEntry
		for oid, write := range tx.writes.all {
			if within.Contains(oid) {
				want = append(want, write)
			}
		}
		slices.SortFunc(want, func(a, b txn.WriteEntry) int { return options.compare(a.OID, b.OID) })
		require.Equal(t, reached(want), reached(tx.writesIn(within, options)))
	}
}

func TestShortScansExamineFewWrites(t *testing.T) {
	tx := unconnected().Begin()
	for i := range uint(2000) {
		require.NoError(t, tx.Put(fmt.Sprint(i), nil))
		if i >= unorderedWritesMax {
			require.LessOrEqual(t, len(tx.writesIn(Range{}, ScanOptions{Limit: 1})), bits.Len(i))
		}
	}
}
