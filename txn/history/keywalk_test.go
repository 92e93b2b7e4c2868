package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func keyWalkRules() []ruleTest {
	return []ruleTest{
		{
			rule: "history.RuleSkipOnlyEarlierDeletes", name: "a scan below a run of deletes",
			run: func(s *shard) string {
				s.commit(s.txn(1, 10).put("a", "1").put("b", "1"))
				s.commit(s.txn(2, 30).del("a").del("b"))
				return s.scanned(20)
			},
			with: "ab", without: "a",
		},
		spillRule("history.RuleSkippedKeyHidesRow", "a run of deletes over a row", "", "x", func(s *spiller) string {
			s.logged(s.txn(2, 30).del("x"))
			s.logged(s.txn(3, 31).del("y"))
			return s.scanned(40)
		}),
	}
}

func numberedKey(i int) string { return fmt.Sprintf("k%06d", i) }

// writeRun logs the same write of count adjacent keys.
func (s *shard) writeRun(ts txn.Timestamp, first, count int, write txn.WriteEntry) {
	b := s.txn(int(s.Applied()), ts)
	for i := range count {
		write.OID = numberedKey(first + i)
		b.Writes = append(b.Writes, write)
	}
	s.logged(b)
}

// checkLeaves compares what the leaves record about their deleted keys with the objects.
func checkLeaves(t testing.TB, table *objectTable) {
	t.Helper()
	for _, leaf := range table.order.copyLeaves() {
		want := leaf
		want.recountDeleted(&table.pages)
		require.Equal(t, want.deleted, leaf.deleted)
		require.LessOrEqual(t, want.lastDelete.ts, leaf.lastDelete.ts)
	}
}

// plainScan reads every key of a range, without skipping any.
func (s *shard) plainScan(scan Scan) (all []Found, steps int) {
	s.eachKeyIn(scan.Range, scan.Reverse, func(o keyView) bool {
		if value := s.versions.ofView(o, scan.At).read(scan.At); value.Present {
			all = append(all, Found{OID: o.oid, Value: value})
		}
		steps += o.steps
		return true
	})
	return all, steps
}

// resumedScan ends its walk after each pageSteps steps, and resumes it after the last key.
func (s *shard) resumedScan(scan Scan, pageSteps int) (all []Found, steps int) {
	for more := true; more; {
		more = false
		end := steps + pageSteps
		s.primary.eachObject(scan, false, func(found Found, cost int) bool {
			if found.Present {
				all = append(all, found)
			}
			if scan.Reverse {
				scan.Range.To = found.OID
			} else {
				scan.Range.From = txn.Successor(found.OID)
			}
			steps += cost
			more = steps >= end
			return !more
		})
	}
	return all, steps
}

// TestSkippingWalkMatchesThePlainWalk writes runs of keys out of timestamp order, and compacts them. Every other
// replica spills.
func TestSkippingWalkMatchesThePlainWalk(t *testing.T) {
	const keys = 5 * leafKeysMax
	writes := []txn.WriteEntry{
		{Kind: txn.Delete},
		{Kind: txn.Delete},
		{Kind: txn.Delete},
		{Kind: txn.Put},
		{Kind: txn.Put, Lasts: 3},
		{Kind: txn.Add, Value: []byte("1")},
	}
	same := func(a, b Found) bool { return a.OID == b.OID && a.Print == b.Print }
	saved := 0
	for seed := range testutil.Size[uint64](2, 16) {
		random := rand.New(rand.NewPCG(seed, 3))
		s := newSpiller(t, "", FormatNewest)
		for now := uint64(100); now < 140; now++ {
			draw := func() txn.Timestamp { return txn.TimestampAt(now-random.Uint64N(5)) + txn.Timestamp(now) }
			count := 1 + random.IntN([]int{20, keys / 2}[random.IntN(2)])
			s.writeRun(draw(), random.IntN(keys-count), count, writes[random.IntN(len(writes))])
			switch horizon, n := txn.TimestampAt(now-5), random.IntN(12); {
			case n == 0 && seed%2 == 1:
				s.fold(horizon)
			case n == 1:
				s.Freeze()
			case n < 4:
				s.advance(horizon, horizon, 0)
			}
			checkLeaves(t, s.objects)
			from := random.IntN(keys)
			for _, r := range []txn.Range{{}, {From: numberedKey(from), To: numberedKey(from + 1 + random.IntN(keys))}} {
				scan := Scan{Range: r, At: draw(), Reverse: random.IntN(2) == 0}
				want, plainSteps := s.plainScan(scan)
				got, steps := s.resumedScan(scan, 1+len(want)/2+random.IntN(20))
				require.True(t, slices.EqualFunc(want, got, same), "seed %d, %+v", seed, scan)
				saved += plainSteps - steps
			}
		}
	}
	require.Greater(t, saved, 10*keys)
}

// TestRunsOfDeletedKeysCostFewSteps follows deletes of absent keys through the layers of a spilled state.
func TestRunsOfDeletedKeysCostFewSteps(t *testing.T) {
	const keys = 2 * pageStepsMax
	s := spilledWithKey(newShard(t))
	check := func(stepsMax int) {
		t.Helper()
		for _, reverse := range []bool{false, true} {
			found, steps := s.resumedScan(Scan{At: 50, Reverse: reverse}, keys)
			require.Len(t, found, 1)
			require.LessOrEqual(t, steps, stepsMax)
		}
	}
	s.writeRun(30, 0, keys, txn.WriteEntry{Kind: txn.Delete})
	check(1 + keys/(leafKeysMax/2))
	s.advance(40, 40, 0)
	check(1)
	s.Freeze()
	check(1)
}

// TestAConflictNamesTheLastDeleteOfARun: a run is a whole leaf, or a part of one.
func TestAConflictNamesTheLastDeleteOfARun(t *testing.T) {
	for _, outside := range []txn.WriteKind{txn.Delete, txn.Put} {
		s := newShard(t)
		s.commit(s.txn(1, 10).del("a").put("b", "1").del("c").write(txn.WriteEntry{OID: "z", Kind: outside}))
		reader := s.txn(2, 30).scan(txn.Range{To: "d"}).put("count", "1")
		s.commit(s.txn(3, 20).del("b"))
		require.Equal(t, []string{"b"}, s.onePhase(reader).OIDs)
	}
}
