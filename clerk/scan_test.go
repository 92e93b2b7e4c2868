package clerk

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// paging fakes two shards that return scans in small pages and reject many requests.
type paging struct {
	random      *rand.Rand
	names       [3][]string // of each shard, ascending
	fingerprint uint64      // of all values
	sent        int         // keys
}

func (p *paging) answer(request *pb.Request) *pb.Response {
	if p.random.IntN(4) == 0 {
		return refuse([]pb.Code{pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_DEADLINE, pb.Code_CODE_OVERLOADED}[p.random.IntN(3)])(request)
	}
	scan, page := request.GetScan(), &pb.ScanResponse{}
	within, names := Range{From: string(scan.GetFrom()), To: string(scan.GetTo())}, slices.Clone(p.names[request.GetGroup()])
	if scan.GetReverse() {
		slices.Reverse(names)
	}
	most := p.random.IntN(4)
	if limit := int(scan.GetLimit()); limit > 0 {
		most = min(most, limit)
	}
	var entries []wire.PageEntry
	for _, name := range names {
		if !within.Contains(name) {
			continue
		}
		if page.More = len(entries) == most; page.GetMore() {
			page.Next = []byte(name)
			if scan.GetReverse() {
				page.Next = []byte(txn.Successor(name))
			}
			if within.From == string(page.GetNext()) || within.To == string(page.GetNext()) {
				return refuse(pb.Code_CODE_UNAVAILABLE)(request) // a real shard would make more progress
			}
			break
		}
		entries = append(entries, wire.PageEntry{OID: name, Value: []byte("value of " + name), Version: 7, Fingerprint: p.fingerprint})
	}
	p.sent += len(entries)
	page.Packed = pack(entries, scan.GetNamesOnly())
	return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
}

// pack returns ScanResponse.Packed.
func pack(entries []wire.PageEntry, keysOnly bool) []byte {
	if len(entries) == 0 {
		return nil
	}
	return wire.PackPage(len(entries), keysOnly, func(i int) wire.PageEntry { return entries[i] })
}

func TestScanRefusesADamagedPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response {
			assert.True(t, request.GetScan().GetPacked())
			page := &pb.ScanResponse{Packed: pack([]wire.PageEntry{{OID: "a"}, {OID: "b"}}, true)}
			page.Packed = page.GetPacked()[:len(page.GetPacked())-1]
			return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
		}})
		err := c.View(t.Context(), func(s *Snapshot) error {
			for _, err := range s.Scan(t.Context(), Range{}, ScanOptions{KeysOnly: true}) {
				return err
			}
			return nil
		})
		require.ErrorIs(t, err, ErrRefused)
	})
}

// halves gives each shard half of the slots.
func halves() *pb.ShardMap {
	m := mapOf(2, 1)
	for slot := range txn.SlotCount / 2 {
		m.Slots[slot] = 2
	}
	return m
}

// TestScanMergesThePagesOfAllShards, in both directions, with limits, and when the loop ends early.
func TestScanMergesThePagesOfAllShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &paging{random: rand.New(rand.NewPCG(1, 1))}
		f := &fake{shard: p.answer, maps: make(chan *pb.ShardMap, 1)}
		f.maps <- halves()
		c := dialFake(t, f)
		time.Sleep(time.Second)
		var names []string
		for i := range 60 {
			name := fmt.Sprintf("%02d", i)
			names, p.names[c.ShardOf(name)] = append(names, name), append(p.names[c.ShardOf(name)], name)
		}
		require.Greater(t, min(len(p.names[1]), len(p.names[2])), 10)
		random := rand.New(rand.NewPCG(2, 2))
		for range 300 {
			options := ScanOptions{Limit: random.IntN(3) * random.IntN(40), Reverse: random.IntN(2) == 0, KeysOnly: random.IntN(2) == 0}
			within, stop := Range{From: fmt.Sprint(random.IntN(7)), To: "~"}, random.IntN(100)
			want := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !within.Contains(name) })
			if options.Reverse {
				slices.Reverse(want)
			}
			if options.Limit > 0 {
				want = want[:min(len(want), options.Limit)]
			}
			want = want[:min(len(want), stop+1)]
			got := []string{}
			before := p.sent
			require.NoError(t, c.View(t.Context(), func(snapshot *Snapshot) error {
				for object, err := range snapshot.Scan(t.Context(), within, options) {
					require.NoError(t, err)
					got = append(got, object.OID)
					require.Equal(t, options.KeysOnly, object.Value == nil)
					if len(got) > stop {
						break
					}
				}
				return nil
			}))
			require.Equal(t, want, got, "%v %+v", within, options)
			if synctest.Wait(); options.Limit > 0 {
				require.LessOrEqual(t, p.sent-before, 2*options.Limit, "each shard sends no more than the limit")
			}
		}
	})
}

// fullPages fakes shards that fill each page up to its limit. Key number i is on shardOf(i).
func fullPages(shardOf func(i int) int, sent *atomic.Int64) func(*pb.Request) *pb.Response {
	return func(request *pb.Request) *pb.Response {
		scan, page := request.GetScan(), &pb.ScanResponse{}
		var entries []wire.PageEntry
		for i := 0; i < 2000 && !page.GetMore(); i++ {
			if name := fmt.Sprintf("%04d", i); shardOf(i) == int(request.GetGroup()) && name >= string(scan.GetFrom()) {
				entries, page.Next = append(entries, wire.PageEntry{OID: name}), []byte(txn.Successor(name))
				page.More = len(entries) == int(scan.GetLimit())
				sent.Add(1)
			}
		}
		page.Packed = pack(entries, scan.GetNamesOnly())
		return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
	}
}

func TestCostOfALimitedScan(t *testing.T) {
	const shards, limit = 16, 100
	even, inRuns := func(i int) int { return 1 + i%shards }, func(i int) int { return 1 + i/20%shards }
	uneven := func(i int) int { return max(1, i%64-47) }
	for name, test := range map[string]struct {
		technique      pb.Technique
		placement      *pb.Placement
		ofSlot, ofKey  func(int) int
		trips, sentMax int64
	}{
		"even":         {pb.Technique_TECHNIQUE_HASH, nil, even, even, 1, 3 * limit},
		"uneven slots": {pb.Technique_TECHNIQUE_HASH, nil, uneven, uneven, 1, 3 * limit},
		"usual luck":   {pb.Technique_TECHNIQUE_HASH, nil, even, func(i int) int { return even(i / 13) }, 1, 3 * limit},
		"bad luck":     {pb.Technique_TECHNIQUE_HASH, nil, even, inRuns, 2, shards * limit},
		"tags":         {pb.Technique_TECHNIQUE_TAGS, &pb.Placement{Tags: true}, even, inRuns, 1, shards * limit},
		"ranges": {
			pb.Technique_TECHNIQUE_NAMES, &pb.Placement{Splits: [][]byte{[]byte("1")}},
			even, func(i int) int { return even(i / 1000) }, 1, 2 * limit,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := mapOf(2, 1)
			m.Technique, m.Placement = test.technique, test.placement
			for id := uint32(3); id <= shards; id++ {
				m.Shards = append(m.Shards, &pb.Group{Id: id, Members: m.GetCoordinator().GetMembers()})
			}
			for slot := range m.GetSlots() {
				m.Slots[slot] = uint32(test.ofSlot(slot))
			}
			var sent atomic.Int64
			f := &fake{maps: make(chan *pb.ShardMap, 1), far: time.Millisecond, farShards: true}
			f.shard = fullPages(test.ofKey, &sent)
			f.maps <- m
			c := dialFake(t, f)
			time.Sleep(time.Second)
			began, count := time.Now(), 0
			runAndAbort(t, c, func(tx *Txn) {
				for object, err := range tx.Scan(t.Context(), Range{}, ScanOptions{Limit: limit, KeysOnly: true}) {
					require.NoError(t, err)
					require.Equal(t, fmt.Sprintf("%04d", count), object.OID)
					count++
				}
			})
			require.Equal(t, limit, count)
			require.Equal(t, test.trips, int64(time.Since(began)/f.far), name)
			time.Sleep(time.Second)
			require.LessOrEqual(t, sent.Load(), test.sentMax, name)
		})
	}
}

// runAndAbort calls a function in a run of Update that neither commits nor validates.
func runAndAbort(t *testing.T, c *Clerk, read func(*Txn)) {
	require.Error(t, c.Update(t.Context(), func(tx *Txn) error {
		read(tx)
		tx.Abort()
		return ErrClosed
	}))
}

// scanFarShards scans two distant shards without a limit, stops after count keys, and returns the round trips.
func scanFarShards(t *testing.T, count int, shard func(*pb.Request) *pb.Response) (trips int) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{maps: make(chan *pb.ShardMap, 1), far: time.Millisecond, farShards: true, shard: shard}
		f.maps <- halves()
		c := dialFake(t, f)
		time.Sleep(time.Second)
		began := time.Now()
		runAndAbort(t, c, func(tx *Txn) {
			for _, err := range tx.Scan(t.Context(), Range{To: "v"}, ScanOptions{KeysOnly: true}) {
				require.NoError(t, err)
				count--
				if count == 0 {
					break
				}
			}
		})
		require.Zero(t, count)
		trips = int(time.Since(began) / f.far)
		time.Sleep(time.Second)
	})
	return trips
}

func TestCostOfAnUnlimitedScan(t *testing.T) {
	var sent atomic.Int64
	shard := fullPages(func(i int) int { return 1 + i%2 }, &sent)
	require.Equal(t, 1, scanFarShards(t, 1, shard))
	require.EqualValues(t, 2*unlimitedQuota, sent.Load())
	require.Equal(t, 2, scanFarShards(t, 2000, shard))
}

// Each shard has a key in its first and in its last page, and only deleted keys between them.
func TestShardsPassDeletedKeysTogether(t *testing.T) {
	const pages = 10
	require.Equal(t, pages, scanFarShards(t, 4, func(request *pb.Request) *pb.Response {
		number := len(request.GetScan().GetFrom())
		page := &pb.ScanResponse{More: number < pages-1, Next: []byte(strings.Repeat("b", number+1))}
		if number == 0 || !page.GetMore() {
			key := fmt.Sprint(strings.Repeat("b", number), request.GetGroup())
			page.Packed = pack([]wire.PageEntry{{OID: key}}, request.GetScan().GetNamesOnly())
		}
		return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
	}))
}

// TestScanAsksTheShardsOfItsRange: with range placement, a key can only be on the shard of its range or the shard that
// it is pinned to. With hash placement it can be on any shard. The transaction commits on no other shard either.
func TestScanAsksTheShardsOfItsRange(t *testing.T) {
	byRange := halves()
	for slot := range byRange.Slots {
		byRange.Slots[slot] = uint32(min(slot, 1) + 1)
	}
	byRange.Technique = pb.Technique_TECHNIQUE_NAMES
	byRange.Placement = &pb.Placement{Splits: [][]byte{[]byte("m")}, Pins: []*pb.Pin{{Oid: []byte("b"), Slot: 1}}}
	for _, test := range []struct {
		cluster *pb.ShardMap
		within  Range
		want    []uint32
	}{
		{byRange, Prefix("c"), []uint32{1}},
		{byRange, Range{From: "c", To: "m"}, []uint32{1}},
		{byRange, Range{From: "m"}, []uint32{2}},
		{byRange, Prefix("b"), []uint32{1, 2}},
		{byRange, Range{}, []uint32{1, 2}},
		{halves(), Prefix("c"), []uint32{1, 2}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex // the clerk ends its transactions in the background
			asked := map[uint32]bool{}
			shards := func() []uint32 {
				mu.Lock()
				defer mu.Unlock()
				return slices.Sorted(maps.Keys(asked))
			}
			f := &fake{maps: make(chan *pb.ShardMap, 1), shard: func(request *pb.Request) *pb.Response {
				mu.Lock()
				asked[request.GetGroup()] = true
				mu.Unlock()
				if request.GetScan() == nil {
					return refuse(pb.Code_CODE_INVALID_ARGUMENT)(request)
				}
				return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{}}}
			}}
			f.maps <- test.cluster
			c := dialFake(t, f)
			time.Sleep(time.Second)
			scan := func(objects iter.Seq2[Object, error]) error {
				for _, err := range objects {
					return err
				}
				return nil
			}
			require.NoError(t, c.View(t.Context(), func(s *Snapshot) error { return scan(s.Scan(t.Context(), test.within, ScanOptions{})) }))
			require.Equal(t, test.want, shards(), "%v", test.within)
			tx := c.Begin()
			require.NoError(t, scan(tx.Scan(t.Context(), test.within, ScanOptions{})))
			_, err := tx.Commit(t.Context())
			require.Error(t, err)
			require.Equal(t, test.want, shards(), "%v", test.within)
		})
	}
}

// TestALimitedScanCommitsWhereItHasRead: the participants are only the shards that may have a key in the scanned part
// of the range, although pages were requested from others too.
func TestALimitedScanCommitsWhereItHasRead(t *testing.T) {
	byRange := mapOf(2, 1)
	byRange.Slots[1] = 2
	byRange.Technique, byRange.Placement = pb.Technique_TECHNIQUE_NAMES, &pb.Placement{Splits: [][]byte{[]byte("m")}, Pins: []*pb.Pin{{Oid: []byte("b"), Slot: 1}}}
	for _, test := range []struct {
		options ScanOptions
		want    []uint32
	}{
		{ScanOptions{Limit: 1}, []uint32{1}},                // a
		{ScanOptions{Limit: 2}, []uint32{1, 2}},             // a to c, with b, which is pinned to the other shard
		{ScanOptions{Limit: 1, Reverse: true}, []uint32{2}}, // x
		{ScanOptions{Limit: 2, Reverse: true}, []uint32{1, 2}},
		{ScanOptions{}, []uint32{1, 2}},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := map[uint32]bool{}
			p := &paging{random: rand.New(rand.NewPCG(1, 1)), names: [3][]string{1: {"a", "c"}, 2: {"x"}}}
			f := &fake{maps: make(chan *pb.ShardMap, 1), shard: func(request *pb.Request) *pb.Response {
				if request.GetScan() != nil {
					return p.answer(request)
				}
				asked[request.GetGroup()] = true
				return found(nil)(request) // a refusal could cancel the request to the other shard
			}}
			f.maps <- byRange
			c := dialFake(t, f)
			time.Sleep(time.Second)
			tx := c.Begin()
			for _, err := range tx.Scan(t.Context(), Range{}, test.options) {
				require.NoError(t, err)
			}
			_, err := tx.Commit(t.Context())
			require.NoError(t, err)
			f.mu.Lock()
			defer f.mu.Unlock()
			require.Equal(t, test.want, slices.Sorted(maps.Keys(asked)), "%+v", test.options)
		})
	}
}

// TestScanOfAnUpdateSeesItsOwnWrites, and records exactly what it read from the shards.
func TestScanOfAnUpdateSeesItsOwnWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, seen := &paging{random: rand.New(rand.NewPCG(3, 1))}, uint64(9)
		p.fingerprint = seen
		f := &fake{shard: p.answer, maps: make(chan *pb.ShardMap, 1)}
		f.maps <- halves()
		c := dialFake(t, f)
		time.Sleep(time.Second)
		for i := range 40 {
			name := fmt.Sprintf("%02d", 2*i)
			p.names[c.ShardOf(name)] = append(p.names[c.ShardOf(name)], name)
		}
		random := rand.New(rand.NewPCG(4, 2))
		for range 300 {
			options := ScanOptions{Limit: []int{0, 1 + random.IntN(40), math.MaxInt}[random.IntN(3)], Reverse: random.IntN(2) == 0, KeysOnly: random.IntN(2) == 0}
			within, stop, tx, state := Range{From: fmt.Sprint(random.IntN(7)), To: "7"}, random.IntN(50), c.Begin(), map[string]string{}
			for _, name := range slices.Concat(p.names[1], p.names[2]) {
				state[name] = "value of " + name
			}
			for range random.IntN(30) {
				if name := fmt.Sprintf("%02d", random.IntN(80)); random.IntN(2) == 0 {
					require.NoError(t, tx.Put(name, []byte("own")))
					state[name] = "own"
				} else {
					require.NoError(t, tx.Delete(name))
					delete(state, name)
				}
			}
			want := slices.SortedFunc(maps.Keys(state), func(a, b string) int { return workset.Compare(a, b, options.Reverse) })
			want = slices.DeleteFunc(want, func(name string) bool { return !within.Contains(name) })
			if options.Limit > 0 {
				want = want[:min(len(want), options.Limit)]
			}
			want = want[:min(len(want), stop+1)]
			got := []string{}
			for object, err := range tx.Scan(t.Context(), within, options) {
				require.NoError(t, err)
				got = append(got, object.OID)
				if !options.KeysOnly {
					require.Equal(t, state[object.OID], string(object.Value))
				}
				require.NoError(t, tx.Delete(object.OID), "a loop may delete what it finds")
				if len(got) > stop {
					break
				}
			}
			require.Equal(t, want, got, "%v %+v", within, options)
			require.Len(t, tx.set.Scans, 1)
			read := tx.set.Scans[0]
			for _, name := range got {
				require.True(t, read.Covers.Contains(name))
			}
			read.Entries(tx.clerk.router.Map(), func(shard txn.ShardID, entry txn.RangeEntry) {
				for _, name := range p.names[shard] {
					if read.Covers.Contains(name) {
						entry.Print -= txn.KeyFingerprint(name, map[bool]uint64{false: 9}[options.KeysOnly])
					}
				}
				require.Zero(t, entry.Print)
			})
			tx.Abort()
		}
	})
}

// TestScanErrors: an error ends the iteration. Invalid arguments reach no shard.
func TestScanErrors(t *testing.T) {
	long := strings.Repeat("x", txn.OIDBytesMax+2)
	for name, test := range map[string]struct {
		within  Range
		options ScanOptions
		code    pb.Code
		want    error
		text    string
	}{
		"inverted":                  {within: Range{From: "b", To: "a"}, want: ErrScan, text: `begins at "b" and ends before "a"`},
		"too long":                  {within: Prefix(long), want: txn.ErrLimit, text: "4098, the limit is 4097"},
		"limit":                     {options: ScanOptions{Limit: -1}, want: ErrScan, text: "Limit is -1; it must be positive"},
		"too old":                   {code: pb.Code_CODE_SNAPSHOT_TOO_OLD, want: ErrSnapshotTooOld},
		"old format":                {code: pb.Code_CODE_VERSION, want: ErrUpgrade},
		"no shard serves the range": {code: pb.Code_CODE_UNAVAILABLE, want: ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{shard: refuse(test.code)}
				c := dialFake(t, f)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				require.NoError(t, c.View(ctx, func(s *Snapshot) error {
					seen := 0
					for _, err := range s.Scan(ctx, test.within, test.options) {
						seen++
						require.ErrorIs(t, err, test.want)
						require.ErrorContains(t, err, test.text)
					}
					require.Equal(t, 1, seen)
					return nil
				}))
				require.Equal(t, test.code == 0, f.requests() == 0)
				if name == "too old" {
					return
				}
				err := c.Update(ctx, func(tx *Txn) error {
					for _, err := range tx.Scan(ctx, test.within, test.options) {
						require.ErrorIs(t, err, test.want)
					}
					return nil
				})
				if test.code == 0 {
					require.ErrorIs(t, err, test.want, "it sticks")
				}
			})
		})
	}
}

// TestPrefix: the range of a prefix contains all keys that begin with it, and no others.
func TestPrefix(t *testing.T) {
	names := []string{"a", "a\x00", "a\xff", "a\xff\xff", "b", "\xfe", "\xff", "\xff\x01", "\xff\xff", "\xff\xff\x00", "\xff\xff\xff"}
	for _, prefix := range append(names, "") {
		require.NoError(t, Prefix(prefix).Check())
		for _, name := range names {
			require.Equal(t, strings.HasPrefix(name, prefix), Prefix(prefix).Contains(name), "%q in %q", name, prefix)
		}
	}
}

// commitsScanPrefetched reports whether a transaction uses a prefetched timestamp after shard 1 has sent this page. If
// moves is set, the range moves to shard 2 before the commit.
func commitsScanPrefetched(t *testing.T, omitted omit.Set, page *pb.ScanResponse, moves bool) (prefetched bool) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{maps: make(chan *pb.ShardMap, 1), last: 100, shard: func(request *pb.Request) *pb.Response {
			if request.GetScan() != nil {
				return &pb.Response{Body: &pb.Response_Scan{Scan: page}}
			}
			prefetched = request.GetCommitOnePhase().GetPrefetched()
			return found(nil)(request)
		}}
		c := dialFake(t, f)
		omitted.Apply(c)
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			for _, err := range tx.Scan(t.Context(), Range{}, ScanOptions{}) {
				require.NoError(t, err)
			}
			if moves {
				f.maps <- mapOf(2, 2)
			}
			synctest.Wait()
			return tx.Put("a", nil)
		}))
	})
	return prefetched
}

func TestAScanUsesAPrefetchedTimestampWhereShardsCheckIt(t *testing.T) {
	page := func(keys int, entry wire.PageEntry) *pb.ScanResponse {
		var entries []wire.PageEntry
		for i := range keys {
			entry.OID = fmt.Sprintf("%04d", i)
			entries = append(entries, entry)
		}
		return &pb.ScanResponse{Packed: pack(entries, false)}
	}
	plain := wire.PageEntry{Version: 1}
	require.True(t, commitsScanPrefetched(t, "", page(10, plain), false))
	require.False(t, commitsScanPrefetched(t, "", page(prefetchScannedMax, plain), false))
	require.False(t, commitsScanPrefetched(t, "", page(1, wire.PageEntry{Version: 101}), false))
	require.False(t, commitsScanPrefetched(t, "", page(1, wire.PageEntry{Version: 1, Expires: 1 << 40}), false))

	require.False(t, commitsScanPrefetched(t, "", page(1, plain), true))
	require.Equal(t, omit.Enabled, commitsScanPrefetched(t, omit.Of("clerk.RulePrefetchedScanKeepsMap"), page(1, plain), true))
}

func TestResponseWithoutAPageDoesNotEndAScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: func(*pb.Request) *pb.Response {
			return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{}}}
		}})
		err := c.View(t.Context(), func(s *Snapshot) error {
			for _, err := range s.Scan(t.Context(), Range{}, ScanOptions{}) {
				return err
			}
			return nil
		})
		require.ErrorIs(t, err, ErrRefused)
	})
}
