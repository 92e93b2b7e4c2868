package history

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/memrows"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// spiller is a replica with a store and checkpoints.
type spiller struct {
	*shard
	fileStorage
	engine memrows.Engine
	store  rows.Store
	saved  []rows.View // an index file holds a position in it
}

// newSpiller returns a replica of a format that serves all keys but those that begin with "m".
func newSpiller(t testing.TB, omitted omit.Set, format uint32) *spiller {
	slot := func(oid string) uint16 { return uint16(strings.Count(oid[:1], "m")) }
	s := &spiller{shard: movable(t, omit.In(omitted, Options{Shard: 1, SlotOf: slot}), []uint16{0})}
	s.apply(BeginTerm{Number: 2, Format: format})
	s.primary.StartServing(2)
	s.primary.SetDisk(rows.DiskAvailable)
	return s
}

func (s *spiller) spill() {
	s.store, _ = s.engine.Create()
	s.Spill(s.store)
}

func (s *spiller) SaveRows() ([32]byte, error) {
	s.saved = append(s.saved, s.store.View())
	return s.Create(func(to io.Writer) error {
		_, err := fmt.Fprint(to, len(s.saved)-1)
		return err
	})
}

func (s *spiller) writeSnapshot(snap *Snapshot) (head []Record, err error) {
	s.pending = map[[32]byte][]byte{}
	err = snap.WriteFiles(s, func(r Record) error {
		head = append(head, r)
		return nil
	})
	return head, err
}

// fold compacts up to a horizon, and moves all compacted keys to the store.
func (s *spiller) fold(horizon txn.Timestamp) {
	if s.advance(horizon, horizon, 0); s.store == nil {
		s.spill()
	}
	s.Freeze()
	snap := s.Snapshot()
	head, err := s.writeSnapshot(snap)
	require.NoError(s.t, err)
	s.fileStorage.commit(head)
	s.Checkpointed(snap)
	for more := true; more; {
		more = s.Evict()
	}
}

// restart restores the newest checkpoint, with its store or into memory, and replays the log.
func (s *spiller) restart(keep bool) error {
	options := s.options
	options.OpenRows = func(index [32]byte) (rows.Store, bool, error) {
		var number int
		if _, err := fmt.Sscan(string(s.files[index]), &number); err != nil {
			return nil, false, errNoFile
		}
		s.store, _ = s.engine.Create()
		return s.store, keep, s.store.Ingest(func(add func(string, []byte) error) (err error) {
			cursor := s.saved[number].Iterate("a", "z", false)
			for key, value := cursor.Next(); key != "" && err == nil; key, value = cursor.Next() {
				err = add(key, value)
			}
			return err
		})
	}
	state, err := s.restore(options)
	if err != nil {
		return err
	}
	for _, o := range s.log[state.Applied():] {
		state.Apply(state.Applied()+1, o)
	}
	s.State = state
	s.primary, err = NewPrimary(state, omit.In(omit.From(&options), PrimaryOptions{}))
	return err
}

func (s *spiller) storedKeys() (keys []string) {
	cursor := s.store.Iterate("a", "z", false)
	for key, _ := cursor.Next(); key != ""; key, _ = cursor.Next() {
		keys = append(keys, key)
	}
	return keys
}

// spillRun applies one random log to a replica in memory and to one that spills, and compares them.
type spillRun struct {
	*randomLog
	plain *shard
	disk  *spiller
	move  uint64

	job      *Snapshot // of a checkpoint in progress
	jobHead  []Record  // set once it is written
	hashing  *Snapshot
	wantHash [32]byte

	compared   map[string]int // while spilled
	difference string
}

func (r *spillRun) same(what string, want, got any) {
	if r.disk.versions.base.isSpilled() {
		r.compared[what]++
	}
	if reflect.DeepEqual(want, got) { // much faster than formatting
		return
	}
	if a, b := fmt.Sprint(want), fmt.Sprint(got); a != b && r.difference == "" {
		r.difference = fmt.Sprintf("%s at op %d:\nwant %s\n got %s", what, r.plain.Applied(), a, b)
	}
}

func (r *spillRun) apply(o Operation) { r.same("result", r.plain.apply(o), r.disk.apply(o)) }

func (r *spillRun) beginTerm(format uint32) {
	r.apply(BeginTerm{Number: r.plain.Term() + 1, Format: format})
	r.plain.primary.StartServing(r.plain.Term())
	r.disk.primary.StartServing(r.plain.Term())
}

func (r *spillRun) key() string { return fmt.Sprint("k", r.IntN(r.keys)) }

func (r *spillRun) admit() {
	t := r.transaction(r.plain)
	oid := r.key()
	v := r.plain.Read(oid)
	t.Reads = []txn.ReadEntry{{
		OID: oid, Version: v.Version, At: r.plain.Applied() - txn.OpNumber(r.IntN(3)), Shard: 1,
		Printed: r.IntN(2) == 0, Print: v.Print,
	}}
	r.disk.primary.Observe(r.plain.primary.MaxObserved()) // a restart forgets it
	want, admitted := r.plain.primary.Admit(t, true)
	got, _ := r.disk.primary.Admit(t, true)
	if r.same("verdict", want, got); admitted {
		r.same("proposed", r.plain.primary.Read(t.Writes[0].OID), r.disk.primary.Read(t.Writes[0].OID))
		r.apply(r.plain.primary.Operation())
	}
	r.beginTerm(0)
}

// moveKeys imports keys, or drops them again.
func (r *spillRun) moveKeys() {
	if r.plain.move.Phase != MoveSettled {
		r.same("drop", r.plain.NextDrop(r.move, 1000), r.disk.NextDrop(r.move, 1000))
		r.apply(r.disk.NextDrop(r.move, 1+r.IntN(100)))
		return
	}
	r.move++
	page := Import{Move: r.move, To: CopyPosition{UpTo: latest, AllKeys: true}}
	for _, oid := range []string{"m1", "m2"} {
		versions := []Version{
			{TS: txn.TimestampAt(r.now + uint64(r.IntN(60))), Kind: txn.Add, Value: []byte("1")},
			{TS: txn.TimestampAt(r.now - 1 - uint64(r.IntN(90))), Kind: txn.Put, Value: fmt.Append(nil, r.move)},
		}
		page.Objects = append(page.Objects, Object{OID: oid, Versions: versions[r.IntN(2):]})
	}
	r.apply(page)
}

func (r *spillRun) read() {
	oid, at := r.key(), r.plain.VersionHorizon()+txn.TimestampAt(uint64(r.IntN(40)))
	r.same("read", fmt.Sprint(r.plain.ReadAt(oid, at)), fmt.Sprint(r.disk.ReadAt(oid, at)))
	scan := Scan{Range: txn.Range{From: oid}, At: at, Reverse: r.IntN(2) == 0, Limit: r.IntN(3), Bytes: 1 << 20}
	if r.IntN(2) == 0 {
		scan.Range = txn.Range{To: oid}
	}
	r.same("scan", r.plain.primary.PageAt(scan), r.disk.primary.PageAt(scan))
	watch := Watch{After: r.plain.OldestReadable(), Ranges: []txn.Range{{}}, Bytes: 1 << 20}
	want, _ := r.plain.Changes(watch)
	got, _ := r.disk.Changes(watch)
	r.same("watch", want.Found, got.Found)
	export := Export{
		Move: r.move + 1, Share: r.plain.Share(), InPart: func(string) bool { return true }, Bytes: 1 << 20, Steps: 1000,
		From: CopyPosition{UpTo: r.plain.Resolved(), Key: oid, KeyUpTo: txn.Timestamp(r.IntN(2))},
	}
	r.same("export", fmt.Sprint(r.plain.Export(export)), fmt.Sprint(r.disk.Export(export)))
}

func (r *spillRun) hash() {
	if r.hashing != nil {
		r.same("hash", r.wantHash, r.hashing.Hash())
	}
	r.hashing, r.wantHash = r.disk.Snapshot(), r.plain.Hash()
}

// checkpoint takes the next step of a checkpoint, which may find its files lost, fail after its fold, or be discarded.
func (r *spillRun) checkpoint() {
	var err error
	switch s := r.disk; {
	case r.job == nil:
		r.job = s.Snapshot()
	case r.jobHead == nil:
		if r.IntN(10) == 0 {
			s.files, s.head = nil, nil
		}
		r.jobHead, err = s.writeSnapshot(r.job)
		r.same("checkpoint", nil, err)
	default:
		if outcome := r.IntN(8); outcome > 0 {
			if s.Checkpointed(r.job); outcome > 1 {
				s.fileStorage.commit(r.jobHead)
			}
		}
		r.job, r.jobHead = nil, nil
	}
}

func (r *spillRun) step() {
	switch s, n := r.disk, r.IntN(100); {
	case n < 45:
		r.apply(r.next(r.plain))
	case n < 48:
		r.admit()
	case n < 54:
		r.moveKeys()
	case n < 62:
		r.read()
	case n < 65:
		r.hash()
	case n < 88:
		r.checkpoint()
	case n < 95 && s.versions.base != nil:
		s.Freeze()
		s.Evict()
	case n == 95 && s.format < FormatSpill:
		r.beginTerm(FormatSpill)
	case n < 91 && s.format >= FormatSpill:
		s.spill()
	case n > 96 && s.head != nil:
		r.job, r.jobHead = nil, nil
		limit := &loadLimit{bytes: int64(s.Applied() % 4 * 400)}
		r.same("restore", nil, s.restartWithin(limit, r.IntN(5) > 0))
		r.beginTerm(0)
		r.same("restart", r.plain.Hash(), s.Hash())
	}
}

// compareSpilled returns the first difference that a seed finds, or "".
func compareSpilled(t testing.TB, seed uint64, compared map[string]int) string {
	r := spillRun{
		randomLog: &randomLog{Rand: rand.New(rand.NewPCG(seed, 2)), keys: 2 << (seed % 5), now: 100},
		plain:     newSpiller(t, "", FormatMoves).shard, disk: newSpiller(t, "", FormatMoves), compared: compared,
	}
	for i := 0; i < 1000 && r.difference == ""; i++ {
		r.step()
	}
	if r.difference == "" {
		check(t, r.disk.State)
	}
	return r.difference
}

func TestASpilledStateEqualsOneInMemory(t *testing.T) {
	compared := map[string]int{}
	for seed := range uint64(testutil.Size(5, 150)) {
		require.Empty(t, compareSpilled(t, seed, compared), "seed %d", seed)
	}
	for _, what := range []string{"verdict", "proposed", "drop", "read", "scan", "watch", "export", "hash", "restart"} {
		require.Greater(t, compared[what], 20, what)
	}
}

func spillRules() []ruleTest {
	tests := slices.Concat(spilledReadRules(), foldRules(), spilledExpiryRules(), spillFormatRules())
	return append(tests, ruleTest{
		rule: "history.RuleStoreNotAhead", name: "a snapshot is written after a newer one",
		run: func(options *shard) string {
			s := spilledWithKey(options)
			old := s.Snapshot()
			s.fold(30)
			_, err := s.writeSnapshot(old)
			return fmt.Sprint(err)
		},
		with: errStoreAhead.Error(), without: "<nil>",
	})
}

// spilledWithKey returns a replica whose store has the key x. Reading the key "bad" fails.
func spilledWithKey(options *shard) *spiller {
	s := newSpiller(options.t, omit.From(&options.options), FormatSpill)
	s.engine.BeforeRead = func(key string) error {
		if key == rows.Data.Key("bad") {
			return errors.New("bad block")
		}
		return nil
	}
	s.logged(s.txn(1, 10).put("x", "old"))
	s.fold(20)
	return s
}

func (s *spiller) admission(b *txnBuilder) string {
	switch verdict, admitted := s.admit(b); {
	case admitted:
		return "admitted"
	case verdict.Exceeded != nil && errors.Is(verdict.Exceeded, txn.ErrDiskFull):
		return "disk full"
	case strings.HasPrefix(verdict.Detail, rows.Slowed):
		return "slowed"
	default:
		return describe(verdict)
	}
}

func spillLimitRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleReadErrorSticks", name: "a damaged block",
		run: func(options *shard) string {
			read, scanned := spilledWithKey(options), spilledWithKey(options)
			read.Read("bad")
			scanned.primary.PageAt(Scan{Range: txn.Range{From: "bad"}, At: 20})
			_, err := read.writeSnapshot(read.Snapshot())
			return fmt.Sprint(read.Err(), scanned.Err(), err)
		},
		with: "bad block bad block bad block", without: "<nil> <nil> <nil>",
	}, {
		rule: "history.RuleSlowWriters", name: "writes at the memory limit",
		run: func(options *shard) string {
			s := spilledWithKey(options)
			s.primary.SetMemoryMax(1000)
			s.logged(s.txn(2, 30).put("y", strings.Repeat("y", 1000)))
			results := []string{s.admission(s.txn(3, 40).put("a", "1")), s.admission(s.txn(4, 41).read("x"))}
			s.advance(35, s.primary.HorizonForMemory(35), 0)
			results = append(results, s.admission(s.txn(5, 42).put("b", "1")))
			require.True(s.t, s.primary.SpillStatus().FreezeDue)
			s.fold(35)
			return fmt.Sprint(append(results, s.admission(s.txn(6, 43).put("c", "1"))))
		},
		with: "[slowed admitted slowed admitted]", without: "[admitted admitted admitted admitted]",
	}, {
		rule: "history.RuleFullDiskRefusesGrowth", name: "writes to a full disk",
		run: func(options *shard) string {
			s := spilledWithKey(options)
			s.primary.SetDiskRoom(rows.WriteLimits{Current: rows.DiskFull, Settled: rows.DiskFull})
			return fmt.Sprint([]string{
				s.admission(s.txn(2, 30).put("y", "1")), s.admission(s.txn(3, 31).put("x", "new")),
				s.admission(s.txn(4, 32).del("x").put("z", "a longer value")),
			})
		},
		with: "[disk full admitted admitted]", without: "[admitted admitted admitted]",
	}, {
		rule: "history.RuleFullDiskRefusesGrowth", name: "writes to an exhausted disk",
		run: func(options *shard) string {
			s := spilledWithKey(options)
			s.primary.SetDiskRoom(rows.WriteLimits{Current: rows.DiskExhausted, Settled: rows.DiskExhausted})
			return fmt.Sprint([]string{
				s.admission(s.txn(2, 30).put("x", "new")), s.admission(s.txn(3, 31).del("x").put("z", "1")),
				s.admission(s.txn(4, 32).del("x")),
			})
		},
		with: "[disk full disk full admitted]", without: "[admitted admitted admitted]",
	}}
}

func TestSpilledKeysLeaveMemory(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	for i := 1; i <= evictKeysMax+1; i++ {
		s.logged(s.txn(i, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), "1"))
	}
	s.fold(10_000)
	require.Zero(t, s.Bytes())
	require.True(t, s.IsCold("k1", latest))
	s.logged(s.txn(9000, 10_001).atomicOp(txn.Add, "k1", "2"))
	require.False(t, s.IsCold("k1", 10_000))
	s.fold(20_000)
	require.Zero(t, s.Bytes())
	require.Equal(t, "3", s.value("k1"))
}

func TestFoldsRemoveExpiredKeysAndReplacedIndexEntries(t *testing.T) {
	s := newSpiller(t, "", FormatSpill)
	for i := 1; i <= 5; i++ {
		at := txn.TimestampAt(uint64(i))
		s.logged(s.txn(i, at).write(txn.WriteEntry{OID: "x", Kind: txn.Put, Lasts: 100}))
		s.fold(at)
		require.Len(t, s.storedKeys(), 2)
	}
	require.False(t, s.primary.SpillStatus().Reclaimable)
	s.advance(txn.TimestampAt(200), txn.TimestampAt(200), 0)
	require.True(t, s.primary.SpillStatus().Reclaimable)
	s.fold(txn.TimestampAt(200))
	require.Empty(t, s.storedKeys())
	require.False(t, s.primary.SpillStatus().Reclaimable)
}

func TestAPageOfNamesReadsFewLargeValues(t *testing.T) {
	s, large := newSpiller(t, "", FormatSpill), strings.Repeat("x", txn.ValueBytesMax)
	for i := 1; i <= 6; i++ {
		s.logged(s.txn(i, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), large))
	}
	s.fold(20)
	page := s.primary.PageAt(Scan{At: 20, NamesOnly: true, Bytes: 1 << 20})
	require.True(t, page.More)
	require.Len(t, page.Found, 4)
}

func TestAPageReadsFewLargeValuesWhoseDeletesAreNotFolded(t *testing.T) {
	const keys = 20
	s, large := newSpiller(t, "", FormatSpill), strings.Repeat("x", txn.ValueBytesMax)
	deletes := s.txn(keys+1, 50)
	for i := range keys {
		s.logged(s.txn(i+1, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), large))
		deletes.del(fmt.Sprint("k", i))
	}
	s.fold(40)
	s.logged(deletes)
	s.advance(60, 60, 0)
	page := s.primary.PageAt(Scan{At: 60, Bytes: 1 << 20})
	require.True(t, page.More && len(page.Found) == 0)
	require.False(t, page.Covers.Contains("k13"))
}

func TestAtomicOperationsLoadBoundedMemory(t *testing.T) {
	s, large := newSpiller(t, "", FormatSpill), strings.Repeat("x", txn.ValueBytesMax)
	all := s.txn(9, 30)
	for i := 1; i <= 4; i++ {
		s.logged(s.txn(i, txn.Timestamp(10+i)).put(fmt.Sprint("k", i), large))
		all.atomicOp(txn.SetIfAbsent, fmt.Sprint("k", i), "1")
	}
	s.fold(20)
	s.primary.SetMemoryMax(2 * txn.ValueBytesMax)
	verdict, _ := s.admit(all)
	require.Equal(t, loadsLimit, verdict.Exceeded.Name)

	var last *txnBuilder
	for i, want := range []string{"admitted", "admitted", "slowed"} {
		last = s.txn(10+i, txn.Timestamp(40+i), 1, 2).atomicOp(txn.SetIfAbsent, fmt.Sprint("k", i+1), "1")
		require.Equal(t, want, s.admission(last))
	}
	s.primary.RemoveInFlight(s.Term(), s.txn(10, 40).Attempt)
	require.Equal(t, "admitted", s.admission(last))
}

func TestAWatchPagesThroughTheExpiriesOfOneTimestamp(t *testing.T) {
	const keys = 3 * pageStepsMax
	s, reads, expiry := newSpiller(t, "", FormatSpill), 0, txn.TimestampAt(1000)
	s.engine.BeforeRead = func(string) error {
		reads++
		return nil
	}
	for i := range keys { // every hundredth key stays in memory
		ts := txn.Timestamp(20 - 10*min(i%100, 1))
		s.versions.install(fmt.Sprint("k", i), Version{TS: ts, Kind: txn.Put, Expires: expiry})
	}
	s.logged(s.txn(1, expiry).put("a", "at the same timestamp"))
	s.advance(expiry, 15, 0)
	watch := Watch{After: 15, Ranges: []txn.Range{{}}, Bytes: 1 << 20, Split: true}
	want, _ := s.Changes(watch)
	s.fold(15)
	var got []Change
	for watch.After < expiry {
		reads = 0
		page, err := s.Changes(watch)
		require.NoError(t, err)
		require.Less(t, reads, pageStepsMax)
		got = append(got, page.Found...)
		watch.After, watch.Last = page.Mark, got[len(got)-1].position()
	}
	require.Greater(t, len(got), keys)
	require.Equal(t, want.Found, got)
	_, _, err := s.primary.Touched(20, s.Closed())
	require.ErrorIs(t, err, errManyExpiries)
}

func FuzzDecodeRow(f *testing.F) {
	f.Add("12345678x", []byte{5, 1, 9, 3, 'v'})
	f.Fuzz(func(t *testing.T, key string, data []byte) {
		for _, space := range []rows.Space{rows.Data, rows.Expiries} {
			if r, ok := decodeRow(space, key, slices.Clone(data)); ok {
				again, _ := decodeRow(space, key, r.appendValue(nil, space))
				require.Equal(t, r, again)
			}
		}
	})
}
