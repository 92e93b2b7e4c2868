package history

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// records returns a snapshot's records.
func records(t testing.TB, snap *Snapshot) []Record {
	t.Helper()
	var all []Record
	require.NoError(t, snap.Each(func(r Record) error {
		all = append(all, cloneRecord(r))
		return nil
	}))
	return all
}

// cloneRecord returns a copy of a record that later calls do not modify.
func cloneRecord(r Record) Record {
	if object, ok := r.(Object); ok {
		object.Versions = slices.Clone(object.Versions)
		return object
	}
	return r
}

// recordReader returns a function that passes records to Restore.
func recordReader(all []Record) func() (Record, error) {
	next := 0
	return func() (Record, error) {
		if next == len(all) {
			return nil, io.EOF
		}
		next++
		return all[next-1], nil
	}
}

// restore writes and restores a checkpoint of a state.
func restore(t testing.TB, s *State) *State {
	t.Helper()
	restored, err := Restore(s.options, recordReader(records(t, s.Snapshot())))
	require.NoError(t, err)
	return restored
}

// shardWithEveryRecord returns a shard with every kind of record that a log format has.
func shardWithEveryRecord(t testing.TB, format uint32) *shard {
	s := newShardIn(t, format)
	s.commit(s.txn(1, 5).put("a", "1").put("b", "1").put("c", "1"))
	s.commit(s.txn(2, 7).read("a").del("c"))
	s.commit(s.txn(3, 9).read("b").put("a", "2"))
	s.advance(8, 6, 6)
	s.prepared(s.txn(4, 20, 1, 2).read("a").put("d", "1"))
	s.prepared(s.txn(5, 21, 1, 3).read("b").put("e", "1"))
	s.apply(Fence{Attempt: s.txn(5, 21, 1, 3).Attempt, EveryLater: true})
	s.fence(s.txn(5, 21, 1, 3).nextAttempt(40).nextAttempt(50))
	ended, open := s.prepared(s.txn(6, 22, 1, 2).put("f", "1")), s.prepared(s.txn(7, 23, 1, 2).put("g", "1"))
	s.commitTxn(ended)
	s.commitTxn(open)
	s.apply(EndTxn{IDs: []txn.TxnID{ended.ID}})
	s.fence(s.txn(8, 24, 1, 2))
	s.prepared(s.txn(9, 25, 1, 2))
	s.fence(s.txn(9, 25, 1, 2).nextAttempt(26).nextAttempt(27))
	s.commitTxn(s.txn(8, 24, 1, 2)) // a contradiction, counted
	return s
}

func TestRestoreIsTheSameState(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := shardWithEveryRecord(t, format)
		check(t, s.State)
		restored := restore(t, s.State)
		check(t, restored)
		require.Equal(t, s.Hash(), restored.Hash())
		require.Equal(t, s.Counters(), restored.Counters())
		require.Equal(t, s.Unended(txn.Attempt{}, 10), restored.Unended(txn.Attempt{}, 10))
		for _, o := range []Operation{
			CommitTxn{s.txn(4, 20, 1, 2).Attempt},
			CommitTxn{s.txn(5, 21, 1, 3).Attempt},
			AbortTxn{s.txn(9, 25, 1, 2).Attempt},
			s.entry(s.txn(10, 30, 1, 2).read("a").put("b", "x").Transaction),
			CommitOnePhase(s.entry(s.txn(11, 19).put("a", "below a prepared reader").Transaction)),
			Advance{Lead: 1, Threshold: 30, VersionHorizon: 30, RecordHorizon: 30},
		} {
			op := s.Applied() + 1
			require.Equal(t, s.Apply(op, o), restored.Apply(op, o), "%T", o)
			require.Equal(t, s.Hash(), restored.Hash(), "%T", o)
		}
	})
}

// TestHashCoversEverything: no record can change without the hash.
func TestHashCoversEverything(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		s := shardWithEveryRecord(t, format)
		base := s.Hash()
		all := records(t, s.Snapshot())
		kinds := map[string]bool{}
		for i := range all {
			changed := slices.Clone(all)
			switch r := all[i].(type) {
			case Header:
				kinds["header"] = true
				changes := []func(h *Header){
					func(h *Header) { h.Applied++ }, func(h *Header) { h.LeadNumber++ }, func(h *Header) { h.LeadView++ },
					func(h *Header) { h.Floor++ }, func(h *Header) { h.Threshold++ }, func(h *Header) { h.VersionHorizon-- },
					func(h *Header) { h.MapVersion++ }, func(h *Header) { h.Slots = h.Slots[1:] },
					func(h *Header) { h.InvariantBreaks++ },
				}
				if format == formatFirst {
					changes = append(changes, func(h *Header) { h.ReadStampLow++ })
				}
				for _, change := range changes {
					h := r
					change(&h)
					changed[0] = h
					requireOtherHash(t, s, base, changed)
				}
				continue
			case Object:
				kinds["object"] = true
				r.Versions = slices.Clone(r.Versions)
				if r.Versions[0].Kind == txn.Delete {
					r.Versions[0].Installed--
				} else {
					r.Versions[0].Value = append(slices.Clone(r.Versions[0].Value), 'x')
				}
				changed[i] = r
			case Prepared:
				kinds["prepared"] = true
				r.Op--
				changed[i] = r
			case Decision:
				kinds["decision"] = true
				if r.Status == txn.StatusPrepared {
					continue
				}
				r.Closed = !r.Closed
				changed[i] = r
			case ReadStamp:
				kinds["read timestamp"] = true
				r.TS++
				changed[i] = r
			}
			requireOtherHash(t, s, base, changed)
		}
		require.Equal(t, format == formatFirst, kinds["read timestamp"])
		delete(kinds, "read timestamp")
		require.Len(t, kinds, 4)
	})
}

func requireOtherHash(t *testing.T, f *shard, base [32]byte, changed []Record) {
	t.Helper()
	s, err := Restore(f.options, recordReader(changed))
	require.NoError(t, err)
	require.NotEqual(t, base, s.Hash())
}

// TestSnapshotIsImmutable: a snapshot can be read while the state changes, and does not change itself.
func TestSnapshotIsImmutable(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		f := shardWithEveryRecord(t, format)
		snap, hash := f.Snapshot(), f.Hash()
		require.Equal(t, f.Applied(), snap.Applied())
		type outcome struct {
			hash [32]byte
			all  []Record
		}
		read := make(chan outcome)
		go func() {
			var all []Record
			_ = snap.Each(func(r Record) error {
				all = append(all, cloneRecord(r))
				return nil
			})
			read <- outcome{snap.Hash(), all}
		}()
		for i := range 500 {
			f.onePhase(f.txn(100+i, txn.Timestamp(1000+i)).read("a").put("a", "x").put("new", "y"))
			if i%50 == 0 {
				f.advance(txn.Timestamp(990+i), txn.Timestamp(990+i), txn.Timestamp(990+i))
			}
		}
		f.commitTxn(f.txn(4, 20, 1, 2))
		got := <-read
		require.Equal(t, hash, got.hash)
		require.NotEqual(t, hash, f.Hash())
		s, err := Restore(f.options, recordReader(got.all))
		require.NoError(t, err)
		require.Equal(t, hash, s.Hash())
		check(t, f.State)
	})
}

func TestEachStopsAtAnError(t *testing.T) {
	forEachReleasedFormat(t, func(t *testing.T, format uint32) {
		snap := shardWithEveryRecord(t, format).Snapshot()
		stop := errors.New("the disk is full")
		total := len(records(t, snap))
		for after := range total {
			seen := 0
			err := snap.Each(func(Record) error {
				seen++
				if seen > after {
					return stop
				}
				return nil
			})
			require.ErrorIs(t, err, stop)
			require.Equal(t, after+1, seen)
		}
	})
}

// TestManyVersionsAreSplitIntoRecords: a key with many versions is split into records of limited size.
func TestManyVersionsAreSplitIntoRecords(t *testing.T) {
	s := newShard(t)
	for i := range 600 {
		s.commit(s.txn(i+1, txn.Timestamp(10+i)).put("hot", "x"))
	}
	large := strings.Repeat("x", 400<<10)
	for i := range 4 {
		s.commit(s.txn(700+i, txn.Timestamp(700+i)).put("large", large))
	}
	var sizes []int
	for _, r := range records(t, s.Snapshot()) {
		if o, ok := r.(Object); ok {
			sizes = append(sizes, len(o.Versions))
		}
	}
	require.Equal(t, []int{256, 256, 88, 2, 2}, sizes)
	require.Equal(t, s.Hash(), restore(t, s.State).Hash())
}

func TestRestoreRejectsMalformedCheckpoints(t *testing.T) {
	forEachReleasedFormat(t, testRestoreRejectsMalformedCheckpoints)
}

func testRestoreRejectsMalformedCheckpoints(t *testing.T, format uint32) {
	s := shardWithEveryRecord(t, format)
	all := records(t, s.Snapshot())
	at := func(match func(Record) bool) int { return slices.IndexFunc(all, match) }
	object := at(func(r Record) bool { _, ok := r.(Object); return ok })
	prepared := at(func(r Record) bool { _, ok := r.(Prepared); return ok })
	decision := at(func(r Record) bool { d, ok := r.(Decision); return ok && d.Status == txn.StatusCommitted })
	change := func(i int, r Record) []Record {
		changed := slices.Clone(all)
		changed[i] = r
		return changed
	}
	header := func(change func(*Header)) Header {
		h := all[0].(Header)
		change(&h)
		return h
	}
	decided := func(change func(*Decision)) Decision {
		d := all[decision].(Decision)
		change(&d)
		return d
	}
	malformed := map[string][]Record{
		"nothing":                            nil,
		"no header":                          all[1:],
		"two headers":                        slices.Insert(slices.Clone(all), 1, all[0]),
		"another shard's":                    change(0, header(func(h *Header) { h.Shard = 2 })),
		"slots out of order":                 change(0, header(func(h *Header) { h.Slots = []uint16{3, 2} })),
		"slots without an owner":             change(0, header(func(h *Header) { h.Owned = false })),
		"a horizon too high":                 change(0, header(func(h *Header) { h.RecordHorizon = h.Threshold + 1 })),
		"a tombstone below the horizon":      change(0, header(func(h *Header) { h.VersionHorizon = 7 })),
		"two versions below the horizon":     change(object, Object{OID: "A", Versions: []Version{{TS: 6, Kind: txn.Put}, {TS: 5, Kind: txn.Put}}}),
		"a version at timestamp 0":           change(object, Object{OID: "A", Versions: []Version{{TS: 0, Kind: txn.Put}}}),
		"prepared below horizon":             change(prepared, Prepared{Txn: s.txn(50, 6, 1, 2).Transaction, Op: 3}),
		"nil":                                change(object, nil),
		"no versions":                        change(object, Object{OID: "a"}),
		"no oid":                             change(object, Object{Versions: all[object].(Object).Versions}),
		"a key twice":                        slices.Insert(slices.Clone(all), object, all[object]),
		"a version without a kind":           change(object, Object{OID: "A", Versions: []Version{{TS: 5, Installed: 1}}}),
		"a version from the future":          change(object, Object{OID: "A", Versions: []Version{{TS: 5, Kind: txn.Put, Installed: 1 << 40}}}),
		"a key too late":                     append(slices.Clone(all), Object{OID: "z", Versions: []Version{{TS: 5, Kind: txn.Put}}}),
		"prepared twice":                     slices.Insert(slices.Clone(all), prepared, all[prepared]),
		"prepared nothing":                   change(prepared, Prepared{}),
		"prepared out of order":              slices.Insert(slices.Clone(all), prepared+1, Record(Prepared{Txn: s.txn(50, 10, 1, 2).Transaction, Op: 3})),
		"decided and prepared":               change(decision, decided(func(d *Decision) { d.Status = txn.StatusPrepared })),
		"decided nothing":                    change(decision, decided(func(d *Decision) { d.Status = txn.StatusUnknown })),
		"decision without an attempt number": change(decision, decided(func(d *Decision) { d.Attempt.Number = 0 })),
		"decided twice":                      slices.Insert(slices.Clone(all), decision, all[decision]),
		"decision below the horizon":         change(decision, decided(func(d *Decision) { d.Attempt.TS = 1 })),
		"decision with a future op-number":   change(decision, decided(func(d *Decision) { d.Op = 1 << 40 })),
	}
	if format == formatFirst {
		readStamp := at(func(r Record) bool { _, ok := r.(ReadStamp); return ok })
		malformed["a read timestamp twice"] = slices.Insert(slices.Clone(all), readStamp, all[readStamp])
		malformed["a read timestamp too low"] = change(readStamp, ReadStamp{OID: "a", TS: 0})
	}
	for name, damaged := range malformed {
		_, err := Restore(s.options, recordReader(damaged))
		require.ErrorIs(t, err, ErrCheckpoint, name)
	}
	broken := errors.New("the disk is broken")
	_, err := Restore(s.options, func() (Record, error) { return nil, broken })
	require.ErrorIs(t, err, broken)
	_, err = Restore(Options{}, recordReader(all))
	require.ErrorIs(t, err, errOptions)
}
