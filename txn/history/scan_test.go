package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// scanned returns all keys as of a timestamp, or which transactions a scan waits for.
func (s *shard) scanned(ts txn.Timestamp) string {
	page, writers, err := s.primary.Scan(Scan{At: ts, Limit: 100, Bytes: 1 << 20})
	require.NoError(s.t, err)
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
		rule: "history.RuleWritersOfRange", name: "a scan beside a prepared insert",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("a", "1"))
			writer := s.prepared(s.txn(2, 10, 1, 2).put("b", "2"))
			before := s.scanned(20)
			s.commitTxn(writer)
			return before + ", then " + s.scanned(20)
		},
		with: "waits for @10, then ab", without: "a, then ab",
	}, {
		rule: "history.RuleRangeReadTimestamp", name: "an insert below a scan",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("a", "1"))
			before, slow := s.scanned(20), s.txn(2, 10).put("b", "2")
			if verdict, passed := s.admit(slow); !passed {
				return describe(verdict) + ", " + before + ", then " + s.scanned(20)
			}
			s.applyProposal(slow)
			s.primary.RemoveInFlight(s.Term(), slow.Attempt)
			return "passed, " + before + ", then " + s.scanned(20)
		},
		with: "refused: read by later, a, then a", without: "passed, a, then ab",
	}, {
		// The insert has a lower timestamp than the reader, and commits first.
		rule: "history.RuleRangeFingerprint", name: "an insert into what was scanned",
		run: func(s *shard) string {
			s.applyAdmitted(s.mustAdmit(s.txn(1, 5).put("a", "1")))
			reader := s.txn(2, 20).scan(txn.Range{}).put("count", "1")
			s.applyAdmitted(s.mustAdmit(s.txn(3, 10).put("b", "2")))
			if verdict, passed := s.admit(reader); !passed {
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
		between func(s *shard)
		want    string
	}{
		"nothing":                   {func(*shard) {}, "passed"},
		"outside":                   {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15).put("a", "").del("e"))) }, "passed"},
		"an insert":                 {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15).put("bb", ""))) }, "refused: stale read"},
		"another value":             {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15).put("b", ""))) }, "refused: stale read"},
		"a delete":                  {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15).del("c"))) }, "refused: stale read"},
		"a delete of an absent key": {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15).del("cc"))) }, "passed"},
		"an insert above it":        {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 25).put("bb", ""))) }, "passed"},
		"a proposed insert":         {func(s *shard) { s.mustAdmit(s.txn(3, 15).put("bb", "")) }, "refused: stale read"},
		"a prepared insert":         {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15, 1, 2).put("bb", ""))) }, "refused: conflict with prepared"},
		"prepared outside":          {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 15, 1, 2).put("e", ""))) }, "passed"},
		"prepared above":            {func(s *shard) { s.applyAdmitted(s.mustAdmit(s.txn(3, 25, 1, 2).put("bb", ""))) }, "passed"},
		"inserted and deleted": {func(s *shard) {
			s.applyAdmitted(s.mustAdmit(s.txn(3, 15).put("bb", "")))
			s.applyAdmitted(s.mustAdmit(s.txn(4, 16).del("bb")))
		}, "passed"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShard(t)
			s.applyAdmitted(s.mustAdmit(s.txn(1, 5).put("a", "1").put("b", "1").put("c", "1").put("e", "1")))
			reader := s.txn(2, 20).scan(within).put("d", "1")
			test.between(s)
			verdict, passed := s.admit(reader)
			if test.want != "passed" {
				require.Equal(t, test.want, describe(verdict))
				return
			}
			require.True(t, passed, "%+v", verdict)
			for oid, want := range map[string]string{"bbb": "refused: read by later", "c": "refused: read by later", "dd": "refused: read by later", "aa": "", "e": ""} {
				verdict, passed := s.admit(s.txn(9, 12).put(oid, "late"))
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
	s := newShard(t)
	s.applyAdmitted(s.mustAdmit(s.txn(1, 25).put("a", "1")))
	verdict, passed := s.admit(s.txn(2, 20).scan(txn.Range{}).put("b", "1"))
	require.False(t, passed)
	require.Equal(t, "refused: needs newer timestamp", describe(verdict))
	require.Equal(t, []string{"a"}, verdict.OIDs)
}

// TestPagesAgainstAMap puts and deletes keys at random, and scans ranges in pages, in both directions and at various
// timestamps. Each page returns exactly the keys in Covers, and raises only their read timestamps.
func TestPagesAgainstAMap(t *testing.T) {
	for seed := range testutil.Size[uint64](100, 300) {
		random := rand.New(rand.NewPCG(seed, 2))
		s := newShard(t)
		states := []map[string]string{{}}
		for ts := 1; ts <= 30; ts++ {
			next, b := map[string]string{}, s.txn(ts, txn.Timestamp(ts))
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
			s.commit(b)
			states = append(states, next)
		}
		for range 10 {
			at := random.IntN(len(states))
			scan := Scan{
				Range: randomRange(random), At: txn.Timestamp(at), Reverse: random.IntN(2) == 0, NamesOnly: random.IntN(2) == 0,
				Limit: 1 + random.IntN(5), Bytes: 1 + random.IntN(60),
			}
			require.Equal(t, expected(states[at], scan), scanAll(t, s, scan), "seed %d, %+v", seed, scan)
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

func scanAll(t *testing.T, s *shard, scan Scan) (all []string) {
	t.Helper()
	for {
		before := s.primary.rangeReads.get("i") // no range of these begins or ends there
		page, writers, err := s.primary.Scan(scan)
		require.NoError(t, err)
		require.Empty(t, writers)
		require.LessOrEqual(t, len(page.Found), scan.Limit)
		for _, found := range page.Found {
			require.True(t, page.Covers.Contains(found.OID))
			require.GreaterOrEqual(t, s.primary.rangeReads.get(found.OID), scan.At)
			all = append(all, found.OID+"="+string(found.Value.Value))
		}
		if !page.Covers.Contains("i") {
			require.Equal(t, before, s.primary.rangeReads.get("i"))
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

// TestPageOfAbsentKeysIsBounded: a page examines a bounded number of keys, even if all have expired.
func TestPageOfAbsentKeysIsBounded(t *testing.T) {
	s := newShard(t)
	for i := range absentRunMax {
		s.writeRun(txn.Timestamp(i+1), i*pageStepsMax, pageStepsMax, txn.WriteEntry{Kind: txn.Put, Lasts: 1})
	}
	s.logged(s.txn(100, 1<<20).put("x", ""))
	for _, limit := range []int{0, 10} {
		scan, pages := Scan{At: 1 << 20, Limit: limit, Bytes: 1 << 20}, 0
		for {
			page, _, err := s.primary.Scan(scan)
			require.NoError(t, err)
			if pages++; !page.More {
				require.Equal(t, "x", page.Found[0].OID)
				break
			}
			require.Empty(t, page.Found)
			scan.Range.From = page.Covers.To
		}
		require.Equal(t, 2, pages, "with limit %d", limit)
	}
}

// TestPageOwnsItsKeys: a page is encoded after later pages have been read, and reserves nothing for its limit.
func TestPageOwnsItsKeys(t *testing.T) {
	s := newShard(t)
	s.writeRun(1, 0, 2*pageBufferKeys, txn.WriteEntry{Kind: txn.Put, Value: []byte("v")})
	all := s.primary.PageAt(Scan{At: 1, Bytes: 1 << 20}).Found
	require.Len(t, all, 2*pageBufferKeys)
	for _, count := range []int{3, pageBufferKeys, pageBufferKeys + 1} {
		page := s.primary.PageAt(Scan{At: 1, Range: txn.Range{To: all[count].OID}, Limit: 1000, Bytes: 1 << 20})
		require.Zero(t, s.primary.pageBuffer, "the buffer keeps no values alive")
		s.primary.PageAt(Scan{At: 1, Reverse: true, Bytes: 1 << 20})
		require.Equal(t, all[:count], page.Found)
		require.Less(t, cap(page.Found), 2*count)
	}
}

func TestFullPageGrowsInFewSteps(t *testing.T) {
	s := newShard(t)
	s.writeRun(1, 0, pageStepsMax, txn.WriteEntry{Kind: txn.Put, Value: []byte("v")})
	allocations := func(keys int) float64 {
		return testing.AllocsPerRun(3, func() {
			require.Len(t, s.primary.PageAt(Scan{At: 1, Limit: keys, Bytes: 1 << 20}).Found, keys)
		})
	}
	require.LessOrEqual(t, allocations(pageStepsMax), allocations(pageBufferKeys)+4)
}

// TestScanBelowTheHorizon: such a scan fails at once.
func TestScanBelowTheHorizon(t *testing.T) {
	s := newShard(t)
	s.commit(s.txn(1, 10).put("a", "1"))
	s.advance(50, 40, 30)
	_, _, err := s.primary.Scan(Scan{At: 39, Limit: 1, Bytes: 1})
	require.ErrorIs(t, err, ErrSnapshotTooOld)
	require.Equal(t, "a", s.scanned(40))
	if !omit.Enabled {
		return
	}
	s = newShard(t, "history.RuleSnapshotHorizon")
	s.advance(50, 40, 30)
	require.Empty(t, s.scanned(39))
}

// readableRules are the rules for reads at any replica. Each schedule reads x twice at 10, if that is allowed.
func readableRules() []ruleTest {
	twice := func(s *shard, between func()) string {
		read := func() string {
			if !s.ReadableAt(10) {
				return "not here"
			}
			value, err := s.ReadAt("x", 10)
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
		rule: "history.RuleResolved", name: "a read above what is resolved",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.advance(7, 0, 0)
			return twice(s, func() {
				s.commit(s.txn(2, 8).put("x", "2"))
				s.advance(10, 0, 0)
			})
		},
		with: "not here, then 2", without: "1, then 2",
	}, {
		// A replica knows that nothing up to 10 can be admitted any more, while T@8 is prepared, which commits later.
		rule: "history.RuleResolvedBelowPrepared", name: "a read above a prepared transaction",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			writer := s.prepared(s.txn(2, 8, 1, 2).put("x", "2"))
			s.advance(10, 0, 0)
			return twice(s, func() { s.commitTxn(writer) })
		},
		with: "not here, then 2", without: "1, then 2",
	}, {
		rule: "history.RuleSnapshotHorizon", name: "a read by any replica below the version horizon",
		run: func(s *shard) string {
			s.commit(s.txn(1, 5).put("x", "1"))
			s.commit(s.txn(2, 15).put("x", "2"))
			s.advance(20, 5, 0)
			return twice(s, func() { s.advance(20, 20, 0) })
		},
		with: "1, then not here", without: "1, then -",
	}}
}

// commitPrefetchedScan scans the keys from "b" to "l", calls between, and describes the verdict at the prefetched
// timestamp 20.
func (s *shard) commitPrefetchedScan(between func()) string {
	reader := s.txn(90, 20).scan(txn.Range{From: "b", To: "l"}).put("z", "")
	between()
	if verdict, admitted := s.primary.AdmitPrefetched(reader.Transaction, true); !admitted {
		return describe(verdict)
	}
	return "passed"
}

func prefetchedRangeRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RulePrefetchedRange", name: "an insert above a prefetched timestamp",
		run: func(s *shard) string {
			return s.commitPrefetchedScan(func() { s.commit(s.txn(1, 30).put("c", "")) })
		},
		with: "refused: stale read", without: "passed",
	}, {
		rule: "history.RulePrefetchedRangeWriters", name: "a prepared insert above a prefetched timestamp",
		run: func(s *shard) string {
			return s.commitPrefetchedScan(func() { s.prepared(s.txn(1, 30, 1, 2).put("c", "")) })
		},
		with: "refused: needs newer timestamp", without: "passed",
	}, {
		rule: "history.RulePrefetchedRangeExpiry", name: "an expiry just above a prefetched timestamp",
		run: func(s *shard) string {
			s.commit(s.txn(1, 10).write(txn.WriteEntry{OID: "c", Kind: txn.Put, Lasts: 50}))
			return s.commitPrefetchedScan(func() {})
		},
		with: "refused: needs newer timestamp", without: "passed",
	}}
}

// TestPrefetchedScansAgainstANewTimestamp tries all histories of two writes around a prefetched timestamp. A scan that
// passes with it must also pass with a new one, and the reverse holds if no write is in its range.
func TestPrefetchedScansAgainstANewTimestamp(t *testing.T) {
	const choices = 3 * 2 * 2 * 3 // of a write: key, kind, timestamp and progress
	for history := range choices * choices {
		s, outside := newShard(t), true
		s.commit(s.txn(1, 5).put("b", ""))
		late := s.txn(91, 50).scan(txn.Range{From: "b", To: "l"}).put("y", "")
		result := s.commitPrefetchedScan(func() {
			for i, n := range []int{history % choices, history / choices} {
				write := txn.WriteEntry{OID: "abc"[n%3:][:1], Kind: []txn.WriteKind{txn.Put, txn.Delete}[n/3%2]}
				outside = outside && write.OID == "a"
				switch ts := txn.Timestamp(10 + 20*(n/6%2) + i); n / 12 {
				case 0:
					s.onePhase(s.txn(2+i, ts).write(write))
				case 1:
					s.prepare(s.txn(2+i, ts, 1, 2).write(write))
				default:
					s.admit(s.txn(2+i, ts).write(write)) // it is refused below an idle delete
				}
			}
		})
		_, passesLater := s.admit(late)
		if result == "passed" || outside {
			require.Equal(t, passesLater, result == "passed", "history %d", history)
		}
	}
}

func TestALongScanNeedsANewTimestamp(t *testing.T) {
	s := newShard(t)
	require.Equal(t, "refused: needs newer timestamp", s.commitPrefetchedScan(func() {
		writer := s.txn(1, 30)
		for i := range pageStepsMax + 1 {
			writer.Writes = append(writer.Writes, txn.WriteEntry{OID: numberedKey(i), Kind: txn.Put})
		}
		s.commit(writer)
	}))
}

func TestACountingPageHasNoKeys(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	s.logged(s.txn(1, 5).put("a", "1").put("b", "1"))
	s.fold(6)
	s.logged(s.txn(2, 10).put("c", "1"))
	for at, want := range map[txn.Timestamp]int{7: 2, 10: 3} {
		page := s.primary.PageAt(Scan{At: at, CountOnly: true, NamesOnly: true, Bytes: 1 << 20})
		require.Equal(t, Page{Count: want}, page)
	}
}
