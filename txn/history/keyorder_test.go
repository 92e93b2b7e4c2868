package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/internal/opaque"
)

// TestKeyOrderMatchesASortedList grows and shrinks a table by many leaves, with scans at irregular intervals.
func TestKeyOrderMatchesASortedList(t *testing.T) {
	const keys = 5000
	for name, pick := range map[string]func(random *rand.Rand, step int) int{
		"random":     func(random *rand.Rand, _ int) int { return random.IntN(keys) },
		"ascending":  func(_ *rand.Rand, step int) int { return step % keys },
		"descending": func(_ *rand.Rand, step int) int { return keys - 1 - step%keys },
	} {
		for _, format := range []string{"%04d", "a long common prefix/%d"} {
			t.Run(name+" "+format, func(t *testing.T) {
				random, table, want := rand.New(rand.NewPCG(1, 2)), newObjectTable(), []string{}
				for step := range testutil.Size(4, 14) * keys {
					oid := fmt.Sprintf(format, pick(random, step))
					switch pos, found := slices.BinarySearch(want, oid); {
					case !found && step/keys%7 < 2:
						table.findOrAdd(oid)
						want = slices.Insert(want, pos, oid)
					case found && step/keys%7 >= 2 && random.IntN(5) > 0:
						table.removeIfUnused(table.find(oid))
						want = slices.Delete(want, pos, pos+1)
					}
					if random.IntN(150) == 0 {
						checkScans(t, table, want, fmt.Sprintf(format, random.IntN(keys)), 1+random.IntN(1200))
					}
					if step%keys == 0 {
						checkScans(t, table, want, "", keys)
						require.LessOrEqual(t, opaque.Unwrap(table.order.ranges).Len(), 2+len(want)/(leafKeysMin/2), "the leaves are too sparse")
					}
				}
				for _, oid := range want {
					table.removeIfUnused(table.find(oid))
				}
				checkScans(t, table, nil, "", keys)
				require.Equal(t, 1, opaque.Unwrap(table.order.ranges).Len())
			})
		}
	}
}

// checkScans scans up to limit keys from a bound in both directions.
func checkScans(t *testing.T, table *objectTable, want []string, bound string, limit int) {
	t.Helper()
	check := func(walk keyWalk, want []string) {
		var got []string
		walk.each(func(o *object) bool {
			got = append(got, o.oid)
			return len(got) < limit
		})
		if want = want[:min(len(want), limit)]; !slices.Equal(want, got) {
			require.Equal(t, want, got, "from %q", bound)
		}
	}
	pos, _ := slices.BinarySearch(want, bound)
	check(keyWalk{objects: table, within: txn.Range{From: bound}}, want[pos:])
	if bound == "" {
		pos = len(want)
	}
	below := slices.Clone(want[max(pos-limit, 0):pos])
	slices.Reverse(below)
	check(keyWalk{objects: table, within: txn.Range{To: bound}, reverse: true}, below)
}

// TestCopiedLeavesKeepTheirOrder: a snapshot of an older format lists the keys that it captured, also from unsorted leaves.
func TestCopiedLeavesKeepTheirOrder(t *testing.T) {
	table, want := newObjectTable(), []string{}
	for _, key := range rand.New(rand.NewPCG(1, 2)).Perm(5 * leafKeysMax) {
		want = append(want, fmt.Sprint(key))
		table.findOrAdd(want[len(want)-1])
	}
	captured := snapshotData{objects: table.copy(), order: table.order.copyLeaves()}
	for _, oid := range want {
		table.removeIfUnused(table.find(oid))
		table.findOrAdd("new " + oid)
	}
	var got []string
	captured.eachObject(func(o *object) bool {
		got = append(got, o.oid)
		return true
	})
	slices.Sort(want)
	require.Equal(t, want, got)
}
