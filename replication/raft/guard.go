package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/replication/internal/boltfile"
)

// guard implements hraft.LogStore and hraft.StableStore on top of the Storage. The library panics if it cannot store
// the term, or cannot read an entry that should exist. After such an error, nothing that depends on that data may
// happen. So the guard first stops the replica, which disconnects it from its peers and its state machine, and only
// then returns a result that the library accepts. The guard also verifies each entry that it reads, and caches the
// newest entries.
type guard struct {
	stores   *Storage
	fail     func(error) // stops the replica; does not block
	lostLog  *lostLog
	counters *counters
	disk     *diskwatch.Monitor // may be nil

	writer  *logWriter
	durable bool // the storage has DurabilitySync
	// hasOtherVoters reports whether the latest configuration has several voters; set before the library runs.
	hasOtherVoters func() bool

	// onWrite gets the duration of each write; set before the library runs.
	onWrite func(time.Duration)

	halted atomic.Bool // nothing more is accepted for writing

	voteTerm atomic.Uint64 // the term of the vote that is stored next
	// emptyTerms counts the terms that have begun since the last entry was written. Every leader writes one.
	emptyTerms atomic.Int64

	removals atomic.Uint64 // incremented after the bounds shrink, and before the store removes the entries

	retention retention
	epochs    loggedEpochs

	writing diskLock // serializes log changes: one goroutine truncates the prefix, another changes the tail

	mu          sync.RWMutex // guards the fields below
	first, last uint64       // of the log; 0: it is empty
	cache       entryCache
}

// diskLock is a lock that is held while a disk may hang. Waiting for a sync.Mutex would stop a test's virtual clock.
type diskLock chan struct{}

func (l diskLock) Lock()   { l <- struct{}{} }
func (l diskLock) Unlock() { <-l }

// newGuard returns a guard that has exclusive use of stores.
func newGuard(stores *Storage, cacheBytesMax int, lostLog *lostLog, counters *counters, fail func(error)) (*guard, error) {
	g := &guard{stores: stores, fail: fail, lostLog: lostLog, counters: counters, cache: entryCache{bytesMax: cacheBytesMax}}
	g.writing, g.onWrite = make(diskLock, 1), func(time.Duration) {}
	g.durable = stores.marker.durability == DurabilitySync
	g.writer, g.hasOtherVoters = newLogWriter(g.write), func() bool { return false }
	err := catchPanic(func() (err error) {
		if g.first, err = stores.logs.FirstIndex(); err == nil {
			g.last, err = stores.logs.LastIndex()
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("raft: bounds of the log: %w", err)
	}
	if term, err := g.GetUint64([]byte(keyCurrentTerm)); err == nil { // there may be none yet
		counters.lastTerm.Store(term)
	}
	return g, nil
}

// catchPanic converts a bbolt panic, caused by a corrupt page or a failed read, into an error.
func catchPanic(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		cause := recover()
		if failed := boltfile.FailedRead(cause); failed != nil {
			err = failed
		} else if cause != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, cause)
		}
	}()
	return do()
}

// timed performs a write that the log's next entries wait for.
func (g *guard) timed(bytes int, write func() error) error {
	defer func(began time.Time) { g.onWrite(time.Since(began)) }(time.Now())
	return g.disk.Do(diskwatch.Write, bytes, func() error { return catchPanic(write) })
}

// stopReplica stops the replica after an error of its storage, and returns the error.
func (g *guard) stopReplica(what string, err error) error {
	if !errors.Is(err, ErrDamaged) {
		err = fsutil.AsIOError(err)
	}
	err = fmt.Errorf("raft: %s: %w", what, err)
	g.fail(err)
	return err
}

// FirstIndex returns the index of the oldest entry; 0: there is none.
func (g *guard) FirstIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.first, nil
}

// LastIndex returns the index of the newest entry; 0: there is none.
func (g *guard) LastIndex() (uint64, error) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.last, nil
}

// lastEntry returns index and term of the newest entry, in the log or in the newest snapshot.
func (g *guard) lastEntry() (index, term uint64) {
	index, term = g.stores.snapshots.lastEntry()
	var entry hraft.Log
	if _, last := g.bounds(); last >= index && last > 0 && g.GetLog(last, &entry) == nil {
		return last, entry.Term
	}
	return index, term
}

func (g *guard) bounds() (first, last uint64) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.first, g.last
}

// lookup returns an entry from the cache, and reports whether the log has an entry with that index.
func (g *guard) lookup(index uint64) (cached *hraft.Log, found bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if index == 0 || index < g.first || index > g.last {
		return nil, false
	}
	return g.cache.get(index), true
}

// GetLog reads an entry. If the log has it but it cannot be read, the replica stops, and the library gets a no-op
// instead, which has no effect any more.
func (g *guard) GetLog(index uint64, log *hraft.Log) error {
	removals := g.removals.Load()
	cached, found := g.lookup(index)
	if !found {
		return hraft.ErrLogNotFound
	}
	if cached != nil {
		*log = *cached
		return nil
	}
	err := g.writer.await(index)
	if err == nil {
		err = catchPanic(func() error { return g.stores.logs.GetLog(index, log) })
	}
	if err == nil && g.stores.checksummed && !stripChecksum(index, log) {
		err = fmt.Errorf("%w: checksum mismatch in log entry %d", ErrDamaged, index)
	}
	if err == nil {
		g.epochs.observe(log)
		return nil
	}
	if errors.Is(err, hraft.ErrLogNotFound) {
		if g.removals.Load() != removals {
			return g.GetLog(index, log) // it may have been removed or replaced meanwhile
		}
		err = fmt.Errorf("%w: log entry %d is missing", ErrDamaged, index)
	}
	_ = g.stopReplica("read the log", err)
	*log = hraft.Log{Index: index, Type: hraft.LogNoop}
	return nil
}

// StoreLog stores one entry.
func (g *guard) StoreLog(log *hraft.Log) error { return g.StoreLogs([]*hraft.Log{log}) }

// StoreLogs appends entries. A gap before them means that a snapshot has replaced what was there: everything below
// the gap is removed.
func (g *guard) StoreLogs(logs []*hraft.Log) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	if g.halted.Load() {
		return errHalted
	}
	first, last := g.bounds()
	if next := logs[0].Index; last > 0 && next != last+1 {
		if next <= last || next > g.stores.snapshots.newestIndex()+1 {
			return g.stopReplica("write the log", fmt.Errorf("%w: entry %d after %d", ErrDamaged, next, last))
		}
		if err := g.remove(first, last); err != nil {
			return err
		}
	}
	for _, log := range logs {
		g.epochs.observe(log)
		if err := g.recordGrowth(log); err != nil {
			return err
		}
	}
	if g.mayQueue(logs) {
		g.writer.add(logs)
	} else if err := g.writer.await(allEntries); err != nil {
		return err
	} else if err := g.write(logs); err != nil {
		return err
	}
	if err := g.stores.markJoined(); err != nil {
		return g.stopReplica("write the marker file", err)
	}
	g.retention.recordWrite(logs)
	newest := logs[len(logs)-1]
	g.mu.Lock()
	if g.first == 0 {
		g.first = logs[0].Index
	}
	g.last = newest.Index
	g.cache.add(logs)
	g.mu.Unlock()
	g.lostLog.observeTerm(newest.Term)
	return nil
}

// mayQueue reports whether StoreLogs may return before the entries are durable; see log_writer.go.
func (g *guard) mayQueue(logs []*hraft.Log) bool {
	if !g.hasOtherVoters() { // rule: SoleVoterSyncs
		return false
	}
	if slices.ContainsFunc(logs, isConfiguration) { // rule: ConfigurationSyncs
		return false
	}
	_, last := g.bounds()
	return g.durable && last > 0 // a replica cannot restart with an empty log once it is marked as joined
}

func isConfiguration(log *hraft.Log) bool { return log.Type == hraft.LogConfiguration }

// write makes entries durable, or stops the replica.
func (g *guard) write(logs []*hraft.Log) error {
	stored := logs
	if g.stores.checksummed {
		stored = make([]*hraft.Log, len(logs))
		for i, log := range logs {
			stored[i] = addChecksum(log)
		}
	}
	bytes := 0
	for _, log := range logs {
		bytes += len(log.Data)
	}
	g.stores.countWrite(false)
	g.emptyTerms.Store(0)
	begun := time.Now()
	if err := g.timed(bytes, func() error { return g.stores.logs.StoreLogs(stored) }); err != nil {
		return g.stopReplica("write the log", err)
	}
	g.counters.entriesPersisted.Add(uint64(len(logs)))
	if !g.stores.inMemory {
		g.counters.durableWrites.Add(time.Since(begun))
	}
	return nil
}

// recordGrowth clears keySoleVoter before a configuration with a second voter is stored.
func (g *guard) recordGrowth(log *hraft.Log) error {
	if log.Type != hraft.LogConfiguration || !g.stores.isSoleVoter() {
		return nil
	}
	if configuration, err := decodeConfiguration(log.Data); err == nil && len(voters(configuration)) == 1 {
		return nil
	}
	return g.writeStable(func() error { return g.stores.stable.SetUint64([]byte(keySoleVoter), 0) })
}

// truncateEntriesMax is the most entries of a prefix that one transaction removes, because appends wait meanwhile.
// A wal needs no steps, since it removes whole files.
const truncateEntriesMax = 8192

// DeleteRange removes a prefix or a suffix of the log. Of a prefix it keeps the entries above the previous snapshot, so
// that a slightly lagging follower can catch up from the log, and the entries needed by followers that are restoring a
// snapshot.
func (g *guard) DeleteRange(from, to uint64) error {
	for {
		if more, err := g.deleteStep(from, to); err != nil || !more {
			return err
		}
	}
}

// deleteStep removes a suffix, or a part of a prefix. It reports whether more of the prefix is to be removed.
func (g *guard) deleteStep(from, to uint64) (more bool, err error) {
	g.writing.Lock()
	defer g.writing.Unlock()
	if g.halted.Load() {
		return false, errHalted
	}
	first, last := g.bounds()
	if newest, previous := g.stores.snapshots.indexes(); from <= newest {
		if to > newest {
			return false, g.stopReplica("truncate the log", fmt.Errorf(
				"%w: the leader's log conflicts from entry %d, but entries up to %d are committed", ErrReplaced, from, newest))
		}
		from, to = first, min(to, g.retainForRestores(previous))
		if more = to >= first+truncateEntriesMax && g.stores.wal == nil; more {
			to = first + truncateEntriesMax - 1
		}
	}
	if last == 0 || to < first {
		return false, nil
	}
	return more, g.remove(from, to)
}

// remove removes entries, and checks that the store has done it. The caller holds writing.
func (g *guard) remove(from, to uint64) error {
	if err := g.writer.await(allEntries); err != nil { // rule: WriteBeforeRemoval
		return err
	}
	g.mu.Lock()
	beginning := from <= g.first
	if beginning {
		g.first = to + 1
	} else {
		g.last = from - 1
	}
	if beginning && to >= g.last {
		g.first, g.last = 0, 0
	}
	first, last := g.first, g.last
	g.cache.remove(from, to)
	g.removals.Add(1)
	g.mu.Unlock()
	g.stores.countWrite(false)
	err := g.timed(0, func() error {
		if err := g.stores.logs.DeleteRange(from, to); err != nil {
			return err
		}
		oldest, err1 := g.stores.logs.FirstIndex()
		newest, err2 := g.stores.logs.LastIndex()
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		if oldest != first || newest != last {
			return fmt.Errorf("%w: the log has entries %d to %d, expected %d to %d", ErrDamaged, oldest, newest, first, last)
		}
		return nil
	})
	if err != nil {
		return g.stopReplica("truncate the log", err)
	}
	return nil
}

// The keys under which hashicorp/raft stores its term, and the term and candidate of its last vote. A vote must be
// stored atomically, so both of its parts are written under keyLastCandidate: the term as 8 bytes in little-endian
// order, then the candidate. The library sets the term first; a term without a candidate is not a vote.
const (
	keyCurrentTerm   = "CurrentTerm"
	keyLastVoteTerm  = "LastVoteTerm"
	keyLastCandidate = "LastVoteCand"
)

// keySoleVoter is 1 while no other replica can restore a log that DurabilityMemory loses in a crash.
const keySoleVoter = "SoleVoter"

// Set stores a vote: the candidate, together with the term from the preceding SetUint64.
func (g *guard) Set(key, value []byte) error {
	if string(key) == keyLastCandidate {
		value = append(binary.LittleEndian.AppendUint64(nil, g.voteTerm.Load()), value...)
	}
	return g.writeStable(func() error { return g.stores.stable.Set(key, value) })
}

// SetUint64 stores the current term, or buffers the term of a vote until Set provides the candidate. It hides a failure
// to store the current term, on which the library would panic.
func (g *guard) SetUint64(key []byte, value uint64) error {
	if string(key) == keyLastVoteTerm {
		g.voteTerm.Store(value)
		return nil
	}
	err := g.writeStable(func() error { return g.stores.stable.SetUint64(key, value) })
	if string(key) == keyCurrentTerm {
		g.emptyTerms.Add(1)
		g.counters.recordTerm(value)
		return nil
	}
	return err
}

func (g *guard) writeStable(write func() error) error {
	if g.halted.Load() {
		return errHalted
	}
	g.stores.countWrite(true)
	if err := g.timed(0, write); err != nil {
		return g.stopReplica("write term or vote", err)
	}
	return nil
}

// Get reads the candidate of the last vote.
func (g *guard) Get(key []byte) (value []byte, err error) {
	err = catchPanic(func() (err error) { value, err = g.stores.stable.Get(key); return err })
	if err != nil || string(key) != keyLastCandidate {
		return value, err
	}
	_, candidate, err := decodeVote(value)
	return candidate, err
}

// GetUint64 reads the term, or the term of the last vote.
func (g *guard) GetUint64(key []byte) (value uint64, err error) {
	if string(key) != keyLastVoteTerm {
		err = catchPanic(func() (err error) { value, err = g.stores.stable.GetUint64(key); return err })
		return value, err
	}
	var vote []byte
	if err = catchPanic(func() (err error) { vote, err = g.stores.stable.Get([]byte(keyLastCandidate)); return err }); err != nil {
		return 0, err
	}
	value, _, err = decodeVote(vote)
	return value, err
}

func decodeVote(vote []byte) (term uint64, candidate []byte, err error) {
	if len(vote) < 8 {
		return 0, nil, fmt.Errorf("%w: a vote of %d bytes", ErrDamaged, len(vote))
	}
	return binary.LittleEndian.Uint64(vote), vote[8:], nil
}
