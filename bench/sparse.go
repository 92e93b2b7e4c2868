package bench

import (
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/txn"
)

// sparseReplay is a check.Replay that needs no memory for a key until the run writes it. Before that, the workload can
// regenerate the key's value, and its version is the timestamp of the batch that loaded it.
//
// The history must begin with the load, in key order, and contain no scans.
type sparseReplay struct {
	workload builtInWorkload
	loaded   int // the number of keys in batches
	batches  []loadedBatch
	seeded   map[string]bool // the keys that replay is responsible for
	replay   check.Replay
}

type loadedBatch struct {
	lastKey string
	version txn.Timestamp
}

func newSparseReplay(w builtInWorkload) *sparseReplay {
	return &sparseReplay{workload: w, seeded: map[string]bool{}}
}

// suitsSparseReplay reports whether a built-in workload has no scans, and enough keys to justify regenerating values.
func (o Options) suitsSparseReplay() bool {
	scans := o.Kind == Queue || o.YCSB != nil && o.YCSB.Scan > 0
	return !scans && o.Keys > cachedKeysMax && o.Names() <= keysMax // longer names would sort out of order
}

// apply checks the next transaction in the claimed order.
func (s *sparseReplay) apply(t check.Transaction) error {
	if s.loaded < s.workload.keys.count && len(t.Writes) > 0 {
		s.loaded += len(t.Writes)
		last := slices.MaxFunc(t.Writes, func(a, b check.Write) int { return strings.Compare(a.OID, b.OID) })
		s.batches, t.Writes = append(s.batches, loadedBatch{strings.Clone(last.OID), t.TS}), nil
	}
	for _, write := range t.Writes {
		s.seed(write.OID)
	}
	t.Reads = slices.DeleteFunc(slices.Clone(t.Reads), s.matchesLoad)
	for _, read := range t.Reads {
		s.seed(read.OID)
	}
	return s.replay.Apply(t)
}

// matchesLoad reports whether a read returned the loaded version of a key that has not been written since.
func (s *sparseReplay) matchesLoad(read check.Read) bool {
	put, version, ok := s.unseeded(read.OID)
	return ok && read == check.Read{OID: read.OID, Version: version, Present: true, Value: put.Value}
}

// seed passes a loaded key to the replay, once.
func (s *sparseReplay) seed(key string) {
	if put, version, ok := s.unseeded(key); ok {
		s.seeded[strings.Clone(key)] = true
		s.replay.Seed(put, version, 0)
	}
}

// unseeded returns the write that loaded a key, unless there was none or the replay already has it.
func (s *sparseReplay) unseeded(key string) (put check.Write, version txn.Timestamp, ok bool) {
	if s.seeded[key] {
		return put, 0, false
	}
	rank, loaded := s.workload.keys.rankOf(key)
	batch, _ := slices.BinarySearchFunc(s.batches, key, func(b loadedBatch, key string) int {
		return strings.Compare(b.lastKey, key)
	})
	if !loaded || batch == len(s.batches) {
		return put, 0, false
	}
	entry := txn.WriteEntry{OID: key, Kind: txn.Put, Value: s.workload.initial(rank)}
	return recorder.HashedWrite(entry), s.batches[batch].version, true
}
