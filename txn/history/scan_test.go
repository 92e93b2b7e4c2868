package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

// scanned returns all keys as of a timestamp, or which transactions a scan waits for.
func (f *shard) scanned(ts txn.Timestamp) string {
	page, writers, err := f.primary.Scan(Scan{At: ts, Limit: 100, Bytes: 1 << 20})
	require.NoError(f.t, err)
	if len(writers) > 0 {
		return fmt.Sprintf("waits for @%d", writers[0].TS)
	}
	names := ""
	for _, found := range page.Found {
		names += found.OID
	}
	return names
}

func scanRules() []ruleTest {
	return []ruleTest{{
		rule: RuleWritersOfRange, name: "a scan beside a prepared insert",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("a", "1"))
			writer := f.prepared(f.txn(2, 10, 1, 2).put("b", "2"))
			before := f.scanned(20)
			f.commitTxn(writer)
			return before + ", then " + f.scanned(20)
		},
		with: "waits for @10, then ab", without: "a, then ab",
	}, {
		rule: RuleRangeStamp, name: "an insert below a scan",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("a", "1"))
			before, slow := f.scanned(20), f.txn(2, 10).put("b", "2")
			if verdict, passed := f.admit(slow); !passed {
				return describe(verdict) + ", " + before + ", then " + f.scanned(20)
			}
			f.onePhase(slow)
			f.primary.RemoveInFlight(f.Term(), slow.Attempt)
			return "passed, " + before + ", then " + f.scanned(20)
		},
		with: "refused: read by later, a, then a", without: "passed, a, then ab",
	}, {
		// The insert has a lower timestamp than the reader, and commits first.
		rule: RuleRangePrint, name: "an insert into what was scanned",
		run: func(f *shard) string {
			f.upgraded(0)
			f.applyAdmitted(f.mustAdmit(f.txn(1, 5).put("a", "1")))
			reader := f.txn(2, 20).scan(txn.Range{}).put("count", "1")
			f.applyAdmitted(f.mustAdmit(f.txn(3, 10).put("b", "2")))
			if verdict, passed := f.admit(reader); !passed {
				return describe(verdict) + fmt.Sprint(verdict.OIDs)
			}
			return "passed"
		},
		with: "refused: stale read[b]", without: "passed",
	}}
}

// scan adds a range with its current contents.
func (b *txnBuilder) scan(r txn.Range) *txnBuilder {
	page, _ := b.shard.primary.ScanNewest(Scan{Range: r, Limit: 100, Bytes: 1 << 20})
	entry := txn.RangeEntry{Range: page.Covers}
	for _, found := range page.Found {
		entry.Print += txn.KeyFingerprint(found.OID, found.Print)
	}
	b.Ranges = append(b.Ranges, entry)
	return b
}

// TestScansOfUpdates: T@20 has scanned a range. It is refused exactly if the range has changed by 20, and afterwards
// writers below 20 are refused.
func TestScansOfUpdates(t *testing.T) {
	within := txn.Range{From: "b", To: "e"}
	for name, test := range map[string]struct {
		between func(f *shard)
		want    string
	}{
		"nothing":                   {func(*shard) {}, "passed"},
		"outside":                   {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15).put("a", "").del("e"))) }, "passed"},
		"an insert":                 {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15).put("bb", ""))) }, "refused: stale read"},
		"another value":             {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15).put("b", ""))) }, "refused: stale read"},
		"a delete":                  {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15).del("c"))) }, "refused: stale read"},
		"a delete of an absent key": {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15).del("cc"))) }, "passed"},
		"an insert above it":        {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 25).put("bb", ""))) }, "passed"},
		"a proposed insert":         {func(f *shard) { f.mustAdmit(f.txn(3, 15).put("bb", "")) }, "refused: stale read"},
		"a prepared insert":         {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15, 1, 2).put("bb", ""))) }, "refused: conflict with prepared"},
		"prepared outside":          {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 15, 1, 2).put("e", ""))) }, "passed"},
		"prepared above":            {func(f *shard) { f.applyAdmitted(f.mustAdmit(f.txn(3, 25, 1, 2).put("bb", ""))) }, "passed"},
		"inserted and deleted": {func(f *shard) {
			f.applyAdmitted(f.mustAdmit(f.txn(3, 15).put("bb", "")))
			f.applyAdmitted(f.mustAdmit(f.txn(4, 16).del("bb")))
		}, "passed"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newShard(t).upgraded(0)
			f.applyAdmitted(f.mustAdmit(f.txn(1, 5).put("a", "1").put("b", "1").put("c", "1")))
			reader := f.txn(2, 20).scan(within).put("d", "1")
			test.between(f)
			verdict, passed := f.admit(reader)
			if test.want != "passed" {
				require.Equal(t, test.want, describe(verdict))
				return
			}
			require.True(t, passed, "%+v", verdict)
			for oid, want := range map[string]string{"bbb": "refused: read by later", "c": "refused: read by later", "dd": "refused: read by later", "aa": "", "e": ""} {
				verdict, passed := f.admit(f.txn(9, 12).put(oid, "late"))
				require.Equal(t, want == "", passed, oid)
				if !passed {
					require.Equal(t, want, describe(verdict))
				}
			}
		})
	}
}

// TestAScanFromTheFuture: T@20 has scanned a write at 25. Its reads stay valid, but it needs a newer timestamp.
func TestAScanFromTheFuture(t *testing.T) {
	f := newShard(t).upgraded(0)
	f.applyAdmitted(f.mustAdmit(f.txn(1, 25).put("a", "1")))
	verdict, passed := f.admit(f.txn(2, 20).scan(txn.Range{}).put("b", "1"))
	require.False(t, passed)
	require.Equal(t, "refused: needs newer timestamp", describe(verdict))
	require.Equal(t, []string{"a"}, verdict.OIDs)
}

// TestPagesAgainstAMap puts and deletes keys at random, and scans ranges in pages, in both directions and at various
// timestamps. Each page returns exactly the keys in Covers, and raises only their read timestamps.
func TestPagesAgainstAMap(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 2))
		f := newShard(t)
		states := []map[string]string{{}}
		for ts := 1; ts <= 30; ts++ {
			next, b := map[string]string{}, f.txn(ts, txn.Timestamp(ts))
			for oid, value := range states[ts-1] {
				next[oid] = value
			}
			for range 1 + random.IntN(3) {
				oid := string("abcdefgh"[random.IntN(8)]) + string("abcdefgh"[random.IntN(8)])[:random.IntN(2)]
				if random.IntN(3) == 0 {
					b.del(oid)
					delete(next, oid)
				} else {
					b.put(oid, strings.Repeat("v", ts))
					next[oid] = strings.Repeat("v", ts)
				}
			}
			f.commit(b)
			states = append(states, next)
		}
		for range 10 {
			at := random.IntN(len(states))
			scan := Scan{
				Range: randomRange(random), At: txn.Timestamp(at), Reverse: random.IntN(2) == 0, NamesOnly: random.IntN(2) == 0,
				Limit: 1 + random.IntN(5), Bytes: 1 + random.IntN(60),
			}
			require.Equal(t, expected(states[at], scan), scanAll(t, f, scan), "seed %d, %+v", seed, scan)
		}
	}
}

func expected(state map[string]string, scan Scan) (found []string) {
	for oid, value := range state {
		if scan.NamesOnly {
			value = ""
		}
		if scan.Range.Contains(oid) {
			found = append(found, oid+"="+value)
		}
	}
	slices.Sort(found)
	if scan.Reverse {
		slices.Reverse(found)
	}
	return found
}

func scanAll(t *testing.T, f *shard, scan Scan) (all []string) {
	t.Helper()
	for {
		before := f.primary.rangeReads.get("i") // no range of these begins or ends there
		page, writers, err := f.primary.Scan(scan)
		require.NoError(t, err)
		require.Empty(t, writers)
		require.LessOrEqual(t, len(page.Found), scan.Limit)
		for _, found := range page.Found {
			require.True(t, page.Covers.Contains(found.OID))
			require.GreaterOrEqual(t, f.primary.rangeReads.get(found.OID), scan.At)
			all = append(all, found.OID+"="+string(found.Value.Value))
		}
		if !page.Covers.Contains("i") {
			require.Equal(t, before, f.primary.rangeReads.get("i"))
		}
		if !page.More {
			require.Equal(t, scan.Range, page.Covers)
			return all
		}
		if scan.Reverse {
			require.Equal(t, scan.Range.To, page.Covers.To)
			scan.Range.To = page.Covers.From
		} else {
			require.Equal(t, scan.Range.From, page.Covers.From)
			scan.Range.From = page.Covers.To
		}
		require.NoError(t, scan.Range.Check())
	}
}

// TestPageOfDeletedKeysIsBounded: a page examines a bounded number of keys, even if all are absent.
func TestPageOfDeletedKeysIsBounded(t *testing.T) {
	f := newShard(t)
	for i := range 3 * pageStepsMax {
		f.commit(f.txn(i+1, txn.Timestamp(i+1)).del(fmt.Sprintf("%06d", i)))
	}
	f.commit(f.txn(3*pageStepsMax+1, 1<<20).put("x", ""))
	for _, limit := range []int{0, 10} {
		scan, pages := Scan{At: 1 << 20, Limit: limit, Bytes: 1 << 20}, 0
		for {
			page, _, err := f.primary.Scan(scan)
			require.NoError(t, err)
			if pages++; !page.More {
				require.Equal(t, "x", page.Found[0].OID)
				break
			}
			require.Empty(t, page.Found)
			scan.Range.From = page.Covers.To
		}
		require.Equal(t, 4, pages, "with limit %d", limit)
	}
}

// TestScanBelowTheHorizon: such a scan fails at once.
func TestScanBelowTheHorizon(t *testing.T) {
	f := newShard(t)
	f.commit(f.txn(1, 10).put("a", "1"))
	f.advance(50, 40, 30)
	_, _, err := f.primary.Scan(Scan{At: 39, Limit: 1, Bytes: 1})
	require.ErrorIs(t, err, ErrSnapshotTooOld)
	require.Equal(t, "a", f.scanned(40))
	if !omit.Enabled {
		return
	}
	f = newShard(t, RuleSnapshotHorizon)
	f.advance(50, 40, 30)
	require.Empty(t, f.scanned(39))
}

// readableRules are the rules for reads at any replica. Each schedule reads x twice at 10, if that is allowed.
func readableRules() []ruleTest {
	twice := func(f *shard, between func()) string {
		read := func() string {
			if !f.ReadableAt(10) {
				return "not here"
			}
			value, err := f.ReadAt("x", 10)
			if err != nil {
				return err.Error()
			}
			return text(value)
		}
		before := read()
		between()
		return fmt.Sprintf("%s, then %s", before, read())
	}
	return []ruleTest{{
		rule: RuleResolved, name: "a read above what is resolved",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			f.advance(7, 0, 0)
			return twice(f, func() {
				f.commit(f.txn(2, 8).put("x", "2"))
				f.advance(10, 0, 0)
			})
		},
		with: "not here, then 2", without: "1, then 2",
	}, {
		// A replica knows that nothing up to 10 can be admitted any more, while T@8 is prepared, which commits later.
		rule: RuleResolvedBelowPrepared, name: "a read above a prepared transaction",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			writer := f.prepared(f.txn(2, 8, 1, 2).put("x", "2"))
			f.advance(10, 0, 0)
			return twice(f, func() { f.commitTxn(writer) })
		},
		with: "not here, then 2", without: "1, then 2",
	}, {
		rule: RuleSnapshotHorizon, name: "a read by any replica below the version horizon",
		run: func(f *shard) string {
			f.commit(f.txn(1, 5).put("x", "1"))
			f.commit(f.txn(2, 15).put("x", "2"))
			f.advance(20, 5, 0)
			return twice(f, func() { f.advance(20, 20, 0) })
		},
		with: "1, then not here", without: "1, then -",
	}}
}
