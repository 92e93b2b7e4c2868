package history

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// fileStorage keeps only the files of its newest checkpoint.
type fileStorage struct {
	head    []Record
	files   map[[32]byte][]byte
	pending map[[32]byte][]byte
	written int // bytes of all files created
}

var errNoFile = errors.New("no such file")

func (s *fileStorage) Create(write func(io.Writer) error) ([32]byte, error) {
	var data bytes.Buffer
	err := write(&data)
	id := sha256.Sum256(data.Bytes())
	s.pending[id] = data.Bytes()
	s.written += data.Len()
	return id, err
}

func (s *fileStorage) Keep(ids ...[32]byte) bool {
	if slices.ContainsFunc(ids, func(id [32]byte) bool { return s.files[id] == nil }) {
		return false
	}
	for _, id := range ids {
		s.pending[id] = s.files[id]
	}
	return true
}

// write writes a checkpoint without committing it, and returns its head.
func (s *fileStorage) write(t testing.TB, state *State, snap *Snapshot) (head []Record) {
	t.Helper()
	s.pending = map[[32]byte][]byte{}
	require.NoError(t, snap.WriteFiles(s, func(r Record) error {
		head = append(head, r)
		return nil
	}))
	state.Checkpointed(snap)
	return head
}

func (s *fileStorage) commit(head []Record) { s.head, s.files = head, s.pending }

// checkpoint writes and commits a checkpoint, and returns the bytes of its new files.
func (s *fileStorage) checkpoint(t testing.TB, state *State) int {
	t.Helper()
	before := s.written
	s.commit(s.write(t, state, state.Snapshot()))
	return s.written - before
}

func (s *fileStorage) open(id [32]byte) (io.ReadCloser, error) {
	if s.files[id] == nil {
		return nil, errNoFile
	}
	return io.NopCloser(bytes.NewReader(s.files[id])), nil
}

func (s *fileStorage) restore(options Options) (*State, error) {
	return RestoreFiles(options, recordReader(s.head), s.open)
}

// versionFiles returns the base file and the delta files.
func (s *fileStorage) versionFiles() (files [][]byte) {
	for _, r := range s.head {
		if file, ok := r.(VersionFile); ok {
			files = append(files, s.files[file.ID])
		}
	}
	return files
}

func (s *fileStorage) versionBytes() int { return len(slices.Concat(s.versionFiles()...)) }

// compare restores the newest checkpoint and describes the result.
func (s *fileStorage) compare(f *shard) string {
	restored, err := s.restore(f.options)
	switch {
	case err != nil:
		return err.Error()
	case restored.Hash() != f.Hash():
		return "different"
	default:
		return "equal"
	}
}

// logged commits a transaction without the primary.
func (s *shard) logged(b *txnBuilder) {
	s.t.Helper()
	o := CommitOnePhase{Lead: s.Term(), Txn: b.Transaction, Decided: true, After: s.commits}
	require.Equal(s.t, txn.StatusCommitted, s.Apply(s.Applied()+1, o).Verdict.Status)
}

// randomLog produces operations with every kind of write, out of timestamp order.
type randomLog struct {
	*rand.Rand
	keys     int
	now      uint64 // in milliseconds
	txns     int
	prepared []txn.Attempt
}

func (l *randomLog) next(s *shard) Operation {
	l.now += uint64(l.IntN(3))
	switch n := l.IntN(20); {
	case n < 4:
		threshold := txn.TimestampAt(l.now).Before(uint64(l.IntN(20)))
		return Advance{Lead: s.Term(), Threshold: threshold, VersionHorizon: threshold.Before(uint64(l.IntN(10))), RecordHorizon: threshold.Before(40)}
	case n < 7 && len(l.prepared) > 0:
		attempt := l.prepared[0]
		if l.prepared = l.prepared[1:]; n == 4 {
			return AbortTxn{attempt}
		}
		return CommitTxn{attempt}
	case n < 9:
		t := l.transaction(s, 1, 2)
		l.prepared = append(l.prepared, t.Attempt)
		return PrepareTxn{Lead: s.Term(), Txn: t, Decided: true, After: s.commits}
	case n == 9:
		return EndTxn{IDs: []txn.TxnID{idOf(l.txns - l.IntN(8)), idOf(l.txns - l.IntN(8))}}
	case n == 10:
		return Fence{Attempt: txn.Attempt{ID: idOf(max(1, l.txns-l.IntN(20))), Number: 2, TS: txn.TimestampAt(l.now)}, EveryLater: true}
	default:
		return CommitOnePhase{Lead: s.Term(), Txn: l.transaction(s), Decided: true, After: s.commits}
	}
}

// transaction sometimes repeats a timestamp, as a faulty clock would.
func (l *randomLog) transaction(s *shard, participants ...txn.ShardID) *txn.Transaction {
	l.txns++
	b := s.txn(l.txns, txn.TimestampAt(l.now+uint64(l.IntN(30))).Before(10), participants...)
	for range 1 + l.IntN(3) {
		w := txn.WriteEntry{OID: fmt.Sprint("k", l.IntN(l.keys)), Kind: txn.Put + txn.WriteKind(l.IntN(int(txn.SetIfAbsent)))}
		if w.Kind != txn.Delete {
			w.Value = fmt.Append(nil, l.IntN(4))
		}
		if w.Kind == txn.Put || w.Kind == txn.SetIfAbsent {
			w.Lasts = uint64(l.IntN(2) * l.IntN(30))
		}
		b.write(w)
	}
	return b.Transaction
}

// TestFilesRestoreTheSameState applies a random log to two replicas. One takes snapshots, writes them some operations
// later, loses checkpoints and files, and restarts. Every checkpoint must restore the records of the other replica.
func TestFilesRestoreTheSameState(t *testing.T) {
	rebased, extended, replaced := 0, 0, 0
	for seed := range uint64(testutil.Size(18, 120)) {
		l := &randomLog{Rand: rand.New(rand.NewPCG(seed, 1)), keys: 1 << (seed % 6), now: 100}
		options := Options{Shard: 1, SlotOf: slotOf, DecisionRunMax: 2 + int(seed%7)}
		reference, s, storage := newShard(t), newShardWith(t, options), &fileStorage{}
		var snap *Snapshot
		var want []Record
		for range 400 {
			o := l.next(reference)
			require.Equal(t, reference.apply(o), s.apply(o), "seed %d", seed)
			if l.IntN(2+int(seed%9)) > 0 {
				continue
			}
			if snap == nil {
				snap, want = s.Snapshot(), records(t, reference.Snapshot())
				continue
			}
			if l.IntN(20) == 0 {
				storage.files = nil
			}
			head := storage.write(t, s.State, snap)
			if layouts := snap.written; len(layouts) == 2 && layouts[0].base != layouts[1].base {
				rebased++
			} else if len(layouts) == 2 {
				extended++
			}
			if snap = nil; l.IntN(5) == 0 {
				continue // discarded
			}
			storage.commit(head)
			for _, r := range head {
				if run, ok := r.(DecisionRun); ok && len(run.Replaced) > 0 {
					replaced++
				}
			}
			restored, err := storage.restore(s.options)
			require.NoError(t, err, "seed %d", seed)
			requireRecords(t, want, records(t, restored.Snapshot()), seed)
			if l.IntN(5) == 0 { // restart, and replay the log
				check(t, restored)
				for _, o := range reference.log[restored.Applied():] {
					restored.Apply(restored.Applied()+1, o)
				}
				s.State = restored
			}
		}
		require.Equal(t, reference.Hash(), s.Hash(), "seed %d", seed)
		check(t, s.State)
	}
	require.Greater(t, rebased, 50)
	require.Greater(t, extended, 50)
	require.Greater(t, replaced, 10, "runs with replaced rows")
}

// TestFilesAreWrittenWhileTheStateChanges is mainly for the race detector: a snapshot shares the journal and the
// versions with its state.
func TestFilesAreWrittenWhileTheStateChanges(t *testing.T) {
	l := &randomLog{Rand: rand.New(rand.NewPCG(1, 2)), keys: 8, now: 100}
	s, storage := newShardWith(t, Options{Shard: 1, SlotOf: slotOf, DecisionRunMax: 8}), &fileStorage{}
	for range 20 {
		snap, hash, done := s.Snapshot(), s.Hash(), make(chan error)
		var head []Record
		storage.pending = map[[32]byte][]byte{}
		go func() {
			done <- snap.WriteFiles(storage, func(r Record) error {
				head = append(head, r)
				return nil
			})
		}()
		for range 50 {
			s.apply(l.next(s))
		}
		require.NoError(t, <-done)
		s.Checkpointed(snap)
		storage.commit(head)
		restored, err := storage.restore(s.options)
		require.NoError(t, err)
		require.Equal(t, hash, restored.Hash())
	}
}

// requireRecords compares records by their hashes, for which nil and empty values are equal.
func requireRecords(t *testing.T, want, got []Record, seed uint64) {
	t.Helper()
	sum := func(all []Record) []byte {
		d := digest{hash: sha256.New()}
		for _, r := range all {
			d.record(r)
		}
		return d.hash.Sum(nil)
	}
	if !bytes.Equal(sum(want), sum(got)) {
		require.Equal(t, want, got, "seed %d", seed)
	}
}

func fileRules() []ruleTest {
	large := strings.Repeat("x", 200)
	return []ruleTest{{
		rule: "history.RuleStoredFiles", name: "a checkpoint after a discarded one",
		run: func(s *shard) string {
			storage := &fileStorage{}
			s.logged(s.txn(1, 10).put("x", "1"))
			storage.write(s.t, s.State, s.Snapshot())
			storage.checkpoint(s.t, s.State)
			return storage.compare(s)
		},
		with: "equal", without: "no such file",
	}, {
		rule: "history.RuleRecentDeltas", name: "a new base between two writes of one delta file",
		run: func(s *shard) string {
			storage := &fileStorage{}
			s.logged(s.txn(1, 5).put("x", large))
			storage.checkpoint(s.t, s.State)
			s.logged(s.txn(2, 12).put("x", large))
			s.logged(s.txn(3, 10).put("x", "10"))
			storage.checkpoint(s.t, s.State)
			s.advance(11, 11, 0)
			storage.checkpoint(s.t, s.State)
			return storage.compare(s)
		},
		with: "equal", without: "different",
	}, {
		rule: "history.RuleSkipWritesInBase", name: "an addition that is in the base and in a delta file",
		run: func(s *shard) string {
			storage := &fileStorage{}
			s.logged(s.txn(1, 5).put("x", "100").put("y", large))
			storage.checkpoint(s.t, s.State)
			s.logged(s.txn(2, 10).atomicOp(txn.Add, "x", "1").del("y"))
			s.logged(s.txn(3, 12).put("z", "1"))
			storage.checkpoint(s.t, s.State)
			s.advance(11, 11, 0)
			storage.checkpoint(s.t, s.State)
			return storage.compare(s)
		},
		with: "equal", without: "different",
	}, {
		// The first compaction drops the expired put and its op-number, which is higher than that of the other put.
		rule: "history.RuleReplayCompactions", name: "two compactions in one checkpoint interval",
		run: func(s *shard) string {
			storage := &fileStorage{}
			storage.checkpoint(s.t, s.State)
			s.logged(s.txn(1, txn.TimestampAt(9)).atomicOp(txn.Append, "x", large))
			s.logged(s.txn(2, txn.TimestampAt(5)).putWithTTL("x", "1", 2))
			s.advance(txn.TimestampAt(8), txn.TimestampAt(8), 0)
			s.advance(txn.TimestampAt(10), txn.TimestampAt(10), 0)
			storage.checkpoint(s.t, s.State)
			return storage.compare(s)
		},
		with: "equal", without: "different",
	}}
}

// TestCheckpointCost runs loads of 100-byte values with a checkpoint after every 50 writes.
func TestCheckpointCost(t *testing.T) {
	const writes, interval, history, writeBytes = 4000, 50, 200, 110
	value := strings.Repeat("v", 100)
	for name, load := range map[string]struct {
		keys          int
		amplification float64
	}{"new keys": {writes, 1.1}, "one key": {1, 1.1}, "few keys": {100, 2.1}, "many keys": {1000, 2.1}} {
		t.Run(name, func(t *testing.T) {
			s, storage := newShard(t), &fileStorage{}
			for i := range writes {
				ts := txn.Timestamp(1000 + i)
				if s.logged(s.txn(i+1, ts).put(fmt.Sprintf("%05d", i%load.keys), value)); i%interval == interval-1 {
					s.advance(ts-history, ts-history, ts-history)
					storage.checkpoint(t, s.State)
					require.Less(t, storage.versionBytes(), (2*min(i, load.keys)+history+interval)*writeBytes*12/10)
				}
			}
			require.Less(t, float64(storage.written), load.amplification*writes*writeBytes)
			require.Equal(t, "equal", storage.compare(s))

			s.advance(10_000, 10_000, 10_000)
			storage.checkpoint(t, s.State)
			s.advance(20_000, 20_000, 20_000)
			require.Zero(t, storage.checkpoint(t, s.State), "an idle shard writes no file")

			for i := range load.keys {
				s.logged(s.txn(writes+i+1, txn.Timestamp(30_000+i)).del(fmt.Sprintf("%05d", i)))
			}
			s.advance(40_000, 40_000, 40_000)
			storage.checkpoint(t, s.State)
			require.Less(t, storage.versionBytes(), 20, "deletes free the space")
		})
	}
}

func TestDeltaFilesAreLimited(t *testing.T) {
	s, storage := newShard(t), &fileStorage{}
	most := 0
	for i := range deltaFilesMax + 10 {
		ts := txn.Timestamp(10 + i)
		s.logged(s.txn(i+1, ts).put(fmt.Sprint(i), "v"))
		s.advance(ts-1, ts-1, ts-1)
		storage.checkpoint(t, s.State)
		most = max(most, len(storage.versionFiles()))
	}
	require.Equal(t, 1+deltaFilesMax, most)
	require.Len(t, storage.versionFiles(), 11)
	require.Equal(t, "equal", storage.compare(s))
}

func TestADiscardedCheckpointOrARestartCausesNoRewrite(t *testing.T) {
	s, storage := newShard(t), &fileStorage{}
	s.logged(s.txn(1, 5).put("large", strings.Repeat("x", 10_000)))
	s.advance(5, 5, 5)
	require.Greater(t, storage.checkpoint(t, s.State), 10_000)
	for i := range 3 {
		s.logged(s.txn(2+i, txn.Timestamp(10+i)).put("x", "1"))
		storage.write(t, s.State, s.Snapshot())
	}
	require.Less(t, storage.checkpoint(t, s.State), 100)

	old := s.Snapshot()
	restored, err := storage.restore(s.options)
	require.NoError(t, err)
	s.State = restored
	storage.write(t, restored, old) // its journal is that of the replaced state
	s.logged(s.txn(9, 20).put("x", "2"))
	require.Less(t, storage.checkpoint(t, s.State), 100)
	require.Equal(t, "equal", storage.compare(s))
}

func TestJournalIsBoundedWithoutCheckpoints(t *testing.T) {
	s, storage := newShard(t), &fileStorage{}
	storage.checkpoint(t, s.State)
	value := make([]byte, txn.ValueBytesMax)
	for i := range journalSlackBytes/len(value) + 2 {
		require.Len(t, s.versions.journal.layouts, 1, "after %d MiB", i)
		ts := txn.Timestamp(10 + i)
		s.logged(s.txn(i+1, ts).write(txn.WriteEntry{OID: "x", Kind: txn.Put, Value: value}))
		if s.advance(ts, ts, ts); len(s.versions.journal.layouts) == 0 && i >= journalSlackBytes/len(value) {
			break
		}
	}
	require.Empty(t, s.versions.journal.layouts)
	storage.checkpoint(t, s.State)
	require.Equal(t, "equal", storage.compare(s))
}

// storageWithEveryEntry returns a checkpoint with a base file and a delta file.
func storageWithEveryEntry(t testing.TB) (*shard, *fileStorage) {
	s, storage, ms := newShard(t).inNextTerm(2), &fileStorage{}, txn.TimestampAt
	s.logged(s.txn(1, ms(1)).put("a", "1").putWithTTL("b", "2", 9))
	s.logged(s.txn(2, ms(2)).atomicOp(txn.Add, "a", "5"))
	s.advance(ms(2), ms(2), ms(2))
	storage.checkpoint(t, s.State)
	s.logged(s.txn(3, ms(5)).atomicOp(txn.Append, "a", "7").del("b"))
	s.logged(s.txn(4, ms(3)).put("c", ""))
	s.advance(ms(4), ms(4), ms(4))
	storage.checkpoint(t, s.State)
	return s, storage
}

func TestVersionFileBytes(t *testing.T) {
	s, storage := storageWithEveryEntry(t)
	var files []string
	for _, file := range storage.versionFiles() {
		files = append(files, hex.EncodeToString(file))
	}
	require.Equal(t, []string{
		"018180802006418080400a01610136009980ca9bcd99f3f48e0141ffff1f01016201328080a0010000",
		"01068080a0010e0161013702000001620001ffff3f020163008080804000",
	}, files)
	require.Equal(t, "equal", storage.compare(s))
}

// restoreVersionFiles restores a state from a header and the given files.
func restoreVersionFiles(options Options, header Record, files ...[]byte) (*State, error) {
	storage := &fileStorage{head: []Record{header}, files: map[[32]byte][]byte{}}
	for _, file := range files {
		id := sha256.Sum256(file)
		storage.head, storage.files[id] = append(storage.head, VersionFile{ID: id}), append([]byte{}, file...)
	}
	return storage.restore(options)
}

func TestRestoreFilesRejectsMalformedCheckpoints(t *testing.T) {
	s, storage := storageWithEveryEntry(t)
	header, base, delta := storage.head[0].(Header), storage.versionFiles()[0], storage.versionFiles()[1]
	encode := func(at *basePoint, changes ...change) []byte {
		var file bytes.Buffer
		e := newFileEncoder(&file)
		if at != nil {
			e.base(*at)
		}
		for i := range changes {
			require.NoError(t, e.change(&changes[i]))
		}
		require.NoError(t, e.end())
		return file.Bytes()
	}
	put := func(oid string, ts txn.Timestamp) change { return change{oid, Version{TS: ts, Kind: txn.Put}} }
	at, recent := &basePoint{horizon: 10, applied: 1}, header.VersionHorizon+1
	cases := map[string][][]byte{
		"no base":                        nil,
		"a delta first":                  {delta},
		"two bases":                      {base, base},
		"a delta twice":                  {base, delta, delta},
		"another version":                {append([]byte{2}, base[1:]...)},
		"data after the end":             {append(slices.Clone(base), 0)},
		"a base above the head":          {encode(&basePoint{horizon: recent})},
		"a base after the head":          {encode(&basePoint{applied: header.Applied + 1})},
		"a key twice in the base":        {encode(at, put("a", 5), put("a", 6))},
		"a recent version in the base":   {encode(at, put("a", 11))},
		"timestamp 0":                    {encode(at, put("a", 0))},
		"a delete in the base":           {encode(at, change{"a", Version{TS: 5, Kind: txn.Delete}})},
		"an expired put in the base":     {encode(at, change{"a", Version{TS: 5, Kind: txn.Put, Expires: 9}})},
		"a compaction in the base":       {encode(at, change{Version: Version{TS: 5}})},
		"a compaction above the head":    {base, encode(nil, change{Version: Version{TS: recent}})},
		"a late write below the horizon": {encode(at), encode(nil, change{"a", Version{TS: 5, Kind: txn.Put, Installed: 2}})},
		"a write from the future":        {base, encode(nil, change{"a", Version{TS: recent, Kind: txn.Put, Installed: header.Applied + 1}})},
		"an unknown kind":                {base, encode(nil, change{"a", Version{TS: recent, Kind: txn.SetIfAbsent + 1}})},
		"a long key":                     {base, encode(nil, put(strings.Repeat("k", txn.OIDBytesMax+1), recent))},
		"a long value":                   {base, encode(nil, change{"a", Version{TS: recent, Kind: txn.Put, Value: make([]byte, txn.ValueBytesMax+1)}})},
	}
	for n := range len(delta) {
		cases[fmt.Sprint("truncated to ", n)] = [][]byte{base, delta[:n]}
	}
	header.Format = FormatMoves - 1 // later formats take a late write for an imported key
	for name, files := range cases {
		_, err := restoreVersionFiles(s.options, header, files...)
		require.ErrorIs(t, err, ErrCheckpoint, name)
	}

	older := header
	older.Format = FormatFiles - 1
	_, err := restoreVersionFiles(s.options, older, base)
	require.ErrorIs(t, err, ErrCheckpoint, "an older format")
	_, err = Restore(s.options, recordReader(storage.head))
	require.ErrorIs(t, err, ErrCheckpoint, "a head without its files")
	_, err = RestoreFiles(s.options, recordReader(records(t, s.Snapshot())), storage.open)
	require.ErrorIs(t, err, ErrCheckpoint, "a whole checkpoint as a head")
}

// TestRestoreFilesReportsDamage: a storage detects damage at the end of a file, after the decoder may have failed.
func TestRestoreFilesReportsDamage(t *testing.T) {
	s, storage := storageWithEveryEntry(t)
	damaged := errors.New("wrong checksum")
	for _, content := range [][]byte{storage.versionFiles()[0], make([]byte, 2*fileBufferBytes)} {
		_, err := RestoreFiles(s.options, recordReader(storage.head), func([32]byte) (io.ReadCloser, error) {
			return io.NopCloser(io.MultiReader(bytes.NewReader(content), iotest.ErrReader(damaged))), nil
		})
		require.ErrorIs(t, err, damaged)
	}
}

// FuzzVersionFiles: any files are rejected, or give a valid state that can be written again.
func FuzzVersionFiles(f *testing.F) {
	shard, storage := storageWithEveryEntry(f)
	f.Add(storage.versionFiles()[0], storage.versionFiles()[1])
	f.Fuzz(func(t *testing.T, base, delta []byte) {
		s, err := restoreVersionFiles(shard.options, storage.head[0], base, delta)
		if err != nil {
			require.ErrorIs(t, err, ErrCheckpoint)
			return
		}
		check(t, s)
		again := &fileStorage{}
		again.checkpoint(t, s)
		restored, err := again.restore(s.options)
		require.NoError(t, err)
		require.Equal(t, s.Hash(), restored.Hash())
	})
}
