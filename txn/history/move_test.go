package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// transfer drives the shards of a move.
type transfer struct {
	source, target *shard
	number         uint64
	part           []uint16
	share          uint64   // of the source before the move
	before         []uint16 // its slots
	bytes          int      // of a page
}

// movable returns an empty shard with FormatMoves.
func movable(t testing.TB, options Options, slots []uint16) *shard {
	t.Helper()
	return movableWith(t, options, slots, placement.Plan{})
}

func movableWith(t testing.TB, options Options, slots []uint16, plan placement.Plan) *shard {
	t.Helper()
	options.attemptSpan = attemptSpanNone
	state, err := New(options)
	require.NoError(t, err)
	primary, err := NewPrimary(state, omit.In(omit.From(&options), PrimaryOptions{}))
	require.NoError(t, err)
	s := &shard{State: state, primary: primary, t: t}
	s.apply(BeginTerm{Number: 1, Floor: 1, Format: FormatMoves})
	s.apply(AssignSlots{MapVersion: 1, Shard: options.Shard, Slots: slots, Plan: plan})
	s.primary.StartServing(1)
	return s
}

// movingAll prepares a move of all slots from a new shard, with the options of f, to an empty one.
func movingAll(s *shard) *transfer {
	source, target := s.options, s.options
	target.Shard = 2
	return newTransfer(movable(s.t, source, allSlots()), movable(s.t, target, nil), 1, allSlots())
}

func newTransfer(source, target *shard, number uint64, part []uint16) *transfer {
	return &transfer{source: source, target: target, number: number, part: part, share: source.Share(), before: source.slots, bytes: 1 << 20}
}

// back returns the next move, which reverses this one.
func (m *transfer) back() *transfer { return newTransfer(m.target, m.source, m.number+1, m.part) }

func (m *transfer) export() (Import, error) {
	from, _ := m.target.CopyPosition(m.number)
	plan, slot := &m.source.plan, slotOf
	if !plan.ByHash() {
		slot = plan.Slot
	}
	moving := func(slot uint16) bool { return slices.Contains(m.part, slot) }
	return m.source.Export(Export{
		Move: m.number, Share: m.share, From: from, Bytes: m.bytes, Steps: 1 + m.bytes/64,
		InPart: func(oid string) bool { return moving(slot(oid)) }, Within: placement.Cover(plan, moving),
	})
}

func (m *transfer) copyPage() error {
	page, err := m.export()
	if err == nil {
		m.target.apply(page)
	}
	return err
}

func (s *shard) reassignTo(number uint64, final bool, floor txn.Timestamp, slots []uint16) {
	change := &Reassignment{Move: number, Final: final, Slots: slots, Plan: s.plan}
	s.apply(BeginTerm{Number: s.Term() + 1, Floor: floor, Reassign: change})
	s.primary.StartServing(s.Term())
}

func (m *transfer) release(floor txn.Timestamp) {
	rest := slices.DeleteFunc(slices.Clone(m.before), func(slot uint16) bool { return slices.Contains(m.part, slot) })
	m.source.reassignTo(m.number, false, floor, rest)
}

func (m *transfer) isComplete() bool {
	position := m.target.move.Position
	return m.source.InMove(m.number, MoveReleased) && m.target.InMove(m.number, MoveImporting) && position.AllKeys && position.UpTo >= m.source.move.Cut
}

func (m *transfer) take(floor txn.Timestamp) {
	m.target.reassignTo(m.number, true, floor, slices.Sorted(slices.Values(slices.Concat(m.target.slots, m.part))))
}

func (s *shard) dropAll(number uint64) {
	for !s.InMove(number, MoveSettled) {
		s.apply(s.NextDrop(number, 100))
	}
}

// finish releases the part at a floor and completes the move.
func (m *transfer) finish(floor txn.Timestamp) {
	m.source.t.Helper()
	for m.release(floor); !m.isComplete(); {
		require.NoError(m.source.t, m.copyPage())
	}
	m.take(floor)
	m.source.dropAll(m.number)
}

func (s *shard) keys() string {
	var keys []string
	for _, found := range s.primary.PageAt(Scan{At: latest - 1, Bytes: 1 << 20}).Found {
		keys = append(keys, found.OID)
	}
	return "[" + strings.Join(keys, " ") + "]"
}

func millis(n uint64) txn.Timestamp { return txn.TimestampAt(n) }

func exportRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleExportOwnKeys", name: "an export from a replica that does not have the part yet",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source = movable(s.t, s.options, nil)
			return fmt.Sprint(m.copyPage())
		},
		with: ErrNotSource.Error(), without: "<nil>",
	}, {
		rule: "history.RuleExportResolved", name: "a transaction that is prepared at the cut",
		run: func(s *shard) string {
			m := movingAll(s)
			b := m.source.txn(1, 10, 1, 3).put("x", "1")
			m.source.apply(PrepareTxn{Lead: 1, Txn: b.Transaction, Decided: true})
			m.release(20)
			require.NoError(s.t, m.copyPage())
			m.source.commitTxn(b)
			m.finish(30)
			return m.target.value("x")
		},
		with: "1", without: "-",
	}, {
		rule: "history.RuleExportRetained", name: "a delete that is compacted between two pages",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 5).put("x", "1"))
			m.source.advance(6, 0, 0)
			require.NoError(s.t, m.copyPage())
			m.source.logged(m.source.txn(2, 10).del("x"))
			m.source.advance(11, 11, 0)
			if err := m.copyPage(); err != nil {
				return "cancelled"
			}
			m.finish(20)
			return m.target.value("x")
		},
		with: "cancelled", without: "1",
	}, {
		rule: "history.RuleRepeatKeyState", name: "a key is deleted and compacted between two of its pages",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 5).put("x", "1"))
			m.source.logged(m.source.txn(2, 6).put("x", "2"))
			m.source.logged(m.source.txn(3, 7).del("x"))
			m.source.advance(8, 0, 0)
			m.bytes = 1
			require.NoError(s.t, m.copyPage())
			m.source.advance(8, 8, 0)
			m.finish(20)
			return m.target.value("x")
		},
		with: "-", without: "2",
	}}
}

func importRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleImportInOrder", name: "a page that follows a lost one",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 5).put("x", "1"))
			m.source.advance(6, 0, 0)
			lost, err := m.export()
			require.NoError(s.t, err)
			m.target.apply(Import{Move: 1, From: lost.To, To: lost.To})
			m.finish(20)
			return m.target.value("x")
		},
		with: "1", without: "-",
	}, {
		rule: "history.RuleCompactCompleteCopy", name: "an append to a value that the target has seen expire",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, millis(5)).putWithTTL("x", "a", 5))
			m.source.advance(millis(6), 0, 0)
			require.NoError(s.t, m.copyPage())
			m.source.logged(m.source.txn(2, millis(8)).atomicOp(txn.Append, "x", "b"))
			m.target.advance(millis(12), millis(12), 0)
			m.finish(millis(20))
			return m.target.value("x")
		},
		with: "-", without: "b",
	}}
}

func handoverRules() []ruleTest {
	return []ruleTest{{
		rule: "history.RuleHideUnserved", name: "a scan of the target during the copy",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 5).put("x", "1"))
			m.source.advance(6, 0, 0)
			require.NoError(s.t, m.copyPage())
			return m.source.keys() + m.target.keys()
		},
		with: "[x][]", without: "[x][x]",
	}, {
		rule: "history.RuleRangeShare", name: "a range that was scanned before it moved",
		run: func(s *shard) string {
			m := movingAll(s)
			m.finish(5)
			m.target.logged(m.target.txn(1, 10).put("x", "phantom"))
			b := m.source.txn(2, 20)
			b.Ranges = []txn.RangeEntry{{Share: m.share}}
			verdict, admitted := m.source.admit(b)
			return fmt.Sprint(admitted, verdict.Reason)
		},
		with: "false wrong shard", without: "true none",
	}, {
		rule: "history.RuleMoveNumber", name: "a release after the cancellation",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.dropAll(1)
			m.release(10)
			return fmt.Sprint("x is served: ", m.source.Owns("x"))
		},
		with: "x is served: true", without: "x is served: false",
	}, {
		rule: "history.RuleCutAboveWrites", name: "a write above the floor of the release",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 25).put("x", "1"))
			m.finish(20)
			return m.target.value("x")
		},
		with: "1", without: "-",
	}, {
		rule: "history.RuleFloorAboveCopy", name: "a write below the source's threshold",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.advance(25, 0, 0) // a watch has passed it
			m.finish(20)
			return m.target.admitAndApply(m.target.txn(1, 22).put("x", "1"))
		},
		with: "refused: too old", without: "committed",
	}, {
		rule: "history.RuleImportHorizon", name: "a snapshot below the source's horizon",
		run: func(s *shard) string {
			m := movingAll(s)
			m.source.logged(m.source.txn(1, 5).put("x", "old"))
			m.source.logged(m.source.txn(2, 15).put("x", "new"))
			m.source.advance(16, 16, 0)
			m.finish(20)
			return m.target.valueAt("x", 10)
		},
		with: ErrSnapshotTooOld.Error(), without: "-",
	}}
}

func dropRules() []ruleTest {
	// latePage applies a page between the choice of a Drop and its application, and returns the versions that remain.
	latePage := func(earlierPages int) func(s *shard) string {
		return func(s *shard) string {
			m := movingAll(s)
			for range earlierPages {
				require.NoError(s.t, m.copyPage())
			}
			m.source.logged(m.source.txn(1, 5).put("x", "1"))
			m.source.advance(6, 0, 0)
			drop := m.target.NextDrop(1, 100)
			require.NoError(s.t, m.copyPage())
			m.target.apply(drop)
			m.target.dropAll(1)
			return fmt.Sprint(m.target.Counters().Versions)
		}
	}
	return []ruleTest{
		{rule: "history.RuleDropInPhase", name: "the first page overtakes a drop", run: latePage(0), with: "0", without: "1"},
		{rule: "history.RuleDropAfterImport", name: "a later page overtakes a drop", run: latePage(1), with: "0", without: "1"},
		{
			rule: "history.RuleJournalDrops", name: "a checkpoint after a drop",
			run: func(s *shard) string {
				m, storage := movingAll(s), &fileStorage{}
				m.source.logged(m.source.txn(1, 5).put("x", "1"))
				storage.checkpoint(s.t, m.source.State)
				m.finish(10)
				storage.checkpoint(s.t, m.source.State)
				return storage.compare(m.source)
			},
			with: "equal", without: "different",
		},
		{
			rule: "history.RuleDropOnlyOlder", name: "a key returns, and enters the base file before its drop is obsolete",
			run: func(s *shard) string {
				m, storage := movingAll(s), &fileStorage{}
				m.source.logged(m.source.txn(1, 4).put("y", strings.Repeat("y", 500)))
				storage.checkpoint(s.t, m.source.State)
				m.source.logged(m.source.txn(2, 5).put("x", "1").del("y"))
				m.source.logged(m.source.txn(3, 9).put("x", "2"))
				m.finish(10)
				m.back().finish(20)
				m.source.advance(21, 6, 0)
				storage.checkpoint(s.t, m.source.State)
				return storage.compare(m.source)
			},
			with: "equal", without: "different",
		},
	}
}

// moveModel applies random writes to the owners of their keys, and to a reference shard that never moves or compacts.
type moveModel struct {
	*randomLog
	t         *testing.T
	reference *shard
	shards    [2]*shard
	storages  [2]fileStorage
	undecided []func()
	move      *transfer
	moves     uint64
	done      int
}

// fresh returns a timestamp above all that were used.
func (m *moveModel) fresh() txn.Timestamp {
	m.now++
	return millis(m.now)
}

func (m *moveModel) write() {
	t := m.transaction(m.reference, 1, 2)
	t.Writes, t.TS = t.Writes[:1], millis(m.now).Before(uint64(m.IntN(5)))+txn.Timestamp(m.txns)
	for _, s := range m.shards {
		if !s.Owns(t.Writes[0].OID) || s.tooOld(t.TS) {
			continue
		}
		s.apply(PrepareTxn{Lead: s.Term(), Txn: t, Decided: true, After: s.commits})
		m.reference.apply(PrepareTxn{Lead: 1, Txn: t, Decided: true})
		m.undecided = append(m.undecided, func() {
			s.apply(CommitTxn{t.Attempt})
			m.reference.apply(CommitTxn{t.Attempt})
		})
	}
	m.decide(m.IntN(3))
}

// decide commits random transactions until at most left are undecided.
func (m *moveModel) decide(left int) {
	for len(m.undecided) > left {
		i := m.IntN(len(m.undecided))
		m.undecided[i]()
		m.undecided = slices.Delete(m.undecided, i, i+1)
	}
}

func (m *moveModel) advanceMove() {
	if m.move == nil {
		from := m.IntN(2)
		part := slices.DeleteFunc(slices.Clone(m.shards[from].slots), func(uint16) bool { return m.IntN(3) == 0 })
		m.moves++
		m.move = newTransfer(m.shards[from], m.shards[1-from], m.moves, part)
		m.move.bytes = 1 << m.IntN(13)
	}
	move := m.move
	switch err := move.copyPage(); {
	case err != nil || m.IntN(60) == 0:
		move.source.reassignTo(move.number, true, m.fresh(), move.before)
		move.source.dropAll(move.number)
		move.target.dropAll(move.number)
	case move.isComplete():
		move.take(m.fresh())
		m.compare()
		move.source.dropAll(move.number)
		m.done++
	default:
		if move.target.move.Position.AllKeys && move.source.mayBeginMove(move.number) {
			move.release(m.fresh())
		}
		return
	}
	m.move = nil
	m.compare()
}

// compare checks all reads and changes that the shards can still serve.
func (m *moveModel) compare() {
	m.decide(0)
	for _, s := range m.shards {
		check(m.t, s.State)
		s.eachKeyIn(txn.Range{}, false, func(o keyView) bool {
			require.True(m.t, s.Owns(o.oid) || s.isHidden(o.oid) || !o.hasVersions(), "%s was not dropped", o.oid)
			return true
		})
		for ts := s.OldestReadable(); ts <= millis(m.now+40); ts = max(ts, millis(m.now).Before(90)) + millis(3) {
			var want []Found
			for _, found := range m.reference.primary.PageAt(Scan{At: ts, Bytes: 1 << 30}).Found {
				if s.Owns(found.OID) {
					want = append(want, found)
				}
			}
			require.Equal(m.t, describeFound(want), describeFound(s.primary.PageAt(Scan{At: ts, Bytes: 1 << 30}).Found), "at %d", ts)
		}
		watch := Watch{After: s.OldestReadable(), Ranges: []txn.Range{{}}, Bytes: 1 << 30}
		got, err := s.Changes(watch)
		require.NoError(m.t, err)
		m.reference.threshold = got.Mark
		want, err := m.reference.Changes(watch)
		m.reference.threshold = 0
		require.NoError(m.t, err)
		want.Found = slices.DeleteFunc(want.Found, func(c Change) bool { return !s.Owns(c.OID) })
		require.True(m.t, slices.EqualFunc(want.Found, got.Found, func(a, b Change) bool {
			return a.Expired == b.Expired && describeFound([]Found{a.Found}) == describeFound([]Found{b.Found})
		}), "want %v, got %v", want.Found, got.Found)
	}
}

func describeFound(all []Found) (text string) {
	for _, f := range all {
		text += fmt.Sprintln(f.OID, f.Present, string(f.Value.Value), f.Version, f.Print, f.Expires)
	}
	return text
}

// restart replaces a shard by its restored checkpoint, or only compares the two.
func (m *moveModel) restart(i int) {
	s := m.shards[i]
	m.storages[i].checkpoint(m.t, s.State)
	restored, err := m.storages[i].restore(s.options)
	require.NoError(m.t, err)
	require.Equal(m.t, s.Hash(), restored.Hash())
	if m.IntN(3) == 0 {
		s.State = restored
		s.primary, err = NewPrimary(restored, PrimaryOptions{})
		require.NoError(m.t, err)
	}
}

// drawRanges returns a plan with random splits and pins among the model's keys.
func (m *moveModel) drawRanges() (plan placement.Plan) {
	for i := range 10 {
		key := fmt.Sprint("k", i)
		if i == 9 || m.IntN(2) == 0 {
			plan.Splits = append(plan.Splits, key)
		}
		if m.IntN(3) == 0 {
			plan.Pins = append(plan.Pins, placement.Pin{OID: key, Slot: uint16(m.IntN(8))})
		}
	}
	return plan
}

// TestMovesKeepEveryVersion moves random slots back and forth in small pages, while both shards commit, compact at
// different rates, and restart from checkpoints.
func TestMovesKeepEveryVersion(t *testing.T) {
	done := 0
	for seed := range uint64(testutil.Size(6, 90)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &moveModel{t: t, randomLog: &randomLog{Rand: rand.New(rand.NewPCG(seed, 2)), keys: 2 << (seed % 4), now: 100}}
			m.reference = movable(t, Options{Shard: 1, SlotOf: slotOf}, allSlots())
			var plan placement.Plan
			if seed%3 == 2 {
				plan = m.drawRanges()
			}
			m.shards[0] = movableWith(t, Options{Shard: 1, SlotOf: slotOf}, allSlots(), plan)
			m.shards[1] = movableWith(t, Options{Shard: 2, SlotOf: slotOf}, nil, plan)
			lags := [2]int{1 + m.IntN(60), 1 + m.IntN(60)}
			for range 500 {
				switch i, n := m.IntN(2), m.IntN(20); {
				case n < 9:
					m.write()
				case n < 14:
					threshold := m.fresh().Before(uint64(1 + m.IntN(4)))
					m.shards[i].advance(threshold, threshold.Before(uint64(lags[i])), 0)
				case n < 19:
					m.advanceMove()
				default:
					m.restart(i)
				}
			}
			done += m.done
			require.Zero(t, m.shards[0].invariantBreaks+m.shards[1].invariantBreaks)
		})
	}
	require.Greater(t, done, 20)
}

func TestMalformedImportsHaveNoEffect(t *testing.T) {
	put := func(ts txn.Timestamp) Version { return Version{TS: ts, Kind: txn.Put} }
	for name, object := range map[string]Object{
		"an empty key":           {Versions: []Version{put(1)}},
		"a key that is served":   {OID: "served", Versions: []Version{put(1)}},
		"timestamp 0":            {OID: "x", Versions: []Version{put(0)}},
		"above the position":     {OID: "x", Versions: []Version{put(11)}},
		"oldest first":           {OID: "x", Versions: []Version{put(1), put(2)}},
		"a delete with a value":  {OID: "x", Versions: []Version{{TS: 1, Kind: txn.Delete, Value: []byte("v")}}},
		"an add that is no sum":  {OID: "x", Versions: []Version{{TS: 1, Kind: txn.Add, Value: []byte("v")}}},
		"an expiry before a put": {OID: "x", Versions: []Version{{TS: 5, Kind: txn.Put, Expires: 4}}},
	} {
		s := movable(t, Options{Shard: 1, SlotOf: slotOf}, []uint16{slotOf("served")})
		require.False(t, s.apply(Import{Move: 1, To: CopyPosition{UpTo: 10}, Objects: []Object{object}}).TookEffect, name)
		require.EqualValues(t, 1, s.Counters().InvariantBreaks, name)
	}
}

func TestOlderFormatsHaveNoMoves(t *testing.T) {
	s := newShardIn(t, FormatMoves-1)
	require.False(t, s.apply(Import{Move: 1, To: CopyPosition{UpTo: 10}}).TookEffect)
	require.False(t, s.apply(Drop{Move: 1, Last: true}).TookEffect)
	s.reassignTo(1, false, 3, nil)
	require.Equal(t, Move{}, s.Move())
	require.Equal(t, new(placement.Plan).Share(allSlots()), s.Share())
}
