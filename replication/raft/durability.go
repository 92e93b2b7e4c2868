package raft

import (
	"errors"
	"fmt"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/enum"
)

// Durability determines which crashes a group's log survives. All replicas of a group have the same durability.
//
//	sync      An operation is acknowledged when a majority has synced it to disk. A power loss on all replicas loses
//	          nothing.
//	memory    An operation is acknowledged when a majority has it in memory. Only term and vote are on disk, until Close
//	          writes everything. Up to f replicas may crash at a time.
//
// Unlike Viewstamped Replication, Raft has no async: hashicorp/raft acknowledges an entry once its log store has
// accepted it, and has no protocol for a replica that has lost the tail of its log.
type Durability uint8

// The durabilities. The zero value is DurabilitySync.
const (
	DurabilitySync Durability = iota
	DurabilityMemory
	durabilities
)

// String returns the name for the command line and Status.
func (d Durability) String() string {
	return enum.Name(d, []string{DurabilitySync: "sync", DurabilityMemory: "memory"}, "durability %d")
}

// ParseDurability parses a name as String returns it. Its error is an ErrOptions.
func ParseDurability(name string) (Durability, error) {
	for durability := range durabilities {
		if durability.String() == name {
			return durability, nil
		}
	}
	if name == "async" {
		return 0, fmt.Errorf("%w: durability async is for Viewstamped Replication only; Raft has sync and memory", ErrOptions)
	}
	return 0, fmt.Errorf("%w: durability %q, Raft has sync and memory", ErrOptions, name)
}

// lostLog is the recovery state of a replica that crashed with DurabilityMemory, and so lacks entries that it
// acknowledged. Such a replica can violate safety in only two ways: by voting for a candidate that also lacks those
// entries, and by being elected without them. So it does neither until it is certain to have them again.
//
// That is the case once its log or snapshot has an entry of a later term than the replica was ever in before the crash.
// It acknowledged entries only in its own terms. The leader of the later term was elected without its vote, by a
// majority that has everything committed, including entries committed with its old acknowledgements. In the leader's
// log, the later term's entries come after those, and a follower accepts an entry only if its preceding log matches the
// leader's. To force a later term, the replica increments its own term at startup: it then rejects the old leader,
// which triggers an election.
//
// If a majority is in this state, no leader can be elected and the group stays unavailable, because the set of
// acknowledged entries can no longer be determined.
type lostLog struct {
	term atomic.Uint64 // the replica may lack entries up to this term; 0: it lacks nothing
}

// recovering reports whether the replica may lack entries.
func (l *lostLog) recovering() bool { return l.term.Load() > 0 }

// observeTerm ends recovery if term is late enough. One goroutine calls it with the last term of each log write or
// snapshot.
func (l *lostLog) observeTerm(term uint64) {
	if lost := l.term.Load(); lost > 0 && term > lost {
		l.term.Store(0)
	}
}

// cleanBatch is the number of entries per batch when a replica with DurabilityMemory saves or loads its log.
const cleanBatch = 512

// saveClean writes the log and snapshot of a replica with DurabilityMemory to disk at a clean shutdown, unless they are
// incomplete.
func (s *Storage) saveClean() error {
	if s.marker.durability != DurabilityMemory || s.crashed || s.marker.state == stateJoining {
		return nil
	}
	if err := errors.Join(s.clearDisk(), s.saveSnapshot(), s.saveLog()); err != nil {
		return fmt.Errorf("raft: save the log at shutdown: %w", err)
	}
	return s.setState(stateClean)
}

// clearDisk removes the log and the snapshot of an earlier clean shutdown.
func (s *Storage) clearDisk() error {
	last, err := s.bolt.LastIndex()
	if err == nil && last > 0 {
		err = s.bolt.DeleteRange(0, last)
	}
	complete, partial, err2 := s.disk.names()
	return errors.Join(err, err2, s.disk.remove(append(complete, partial...), ""))
}

// saveSnapshot reuses the shared files of an earlier clean shutdown, and removes the others.
func (s *Storage) saveSnapshot() error {
	if err := s.snapshots.copyTo(&snapshotStore{backend: s.disk}); err != nil {
		return err
	}
	return s.disk.files.Sweep()
}

func (s *Storage) saveLog() error {
	first, last, err := bounds(s.logs)
	if err != nil || last == 0 {
		return err
	}
	for from := first; from <= last; from += cleanBatch {
		batch, err := readBatch(s.logs, from, last)
		if err != nil {
			return err
		}
		for i, log := range batch {
			batch[i] = addChecksum(log)
		}
		if err := s.bolt.StoreLogs(batch); err != nil {
			return err
		}
		s.countWrite(true)
	}
	return nil
}

// loadClean reads and verifies what saveClean wrote.
func (s *Storage) loadClean() error {
	// A separate backend holds the files, so that saveSnapshot finds none of them held.
	saved := &snapshotStore{backend: newDiskBackend(s.directory)}
	if err := saved.load(); err != nil {
		return err
	}
	if err := saved.copyTo(s.snapshots); err != nil {
		return err
	}
	first, last, err := bounds(s.bolt)
	if err != nil || last == 0 {
		return err
	}
	for from := first; from <= last; from += cleanBatch {
		batch, err := readBatch(s.bolt, from, last)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		for i, log := range batch {
			if !stripChecksum(from+uint64(i), log) {
				return fmt.Errorf("%w: checksum mismatch in log entry %d", ErrDamaged, from+uint64(i))
			}
		}
		if err := s.logs.StoreLogs(batch); err != nil {
			return err
		}
	}
	return nil
}

func bounds(logs hraft.LogStore) (first, last uint64, err error) {
	if first, err = logs.FirstIndex(); err != nil {
		return 0, 0, err
	}
	last, err = logs.LastIndex()
	return first, last, err
}

func readBatch(logs hraft.LogStore, from, last uint64) ([]*hraft.Log, error) {
	var batch []*hraft.Log
	for index := from; index <= last && index < from+cleanBatch; index++ {
		log := new(hraft.Log)
		if err := logs.GetLog(index, log); err != nil {
			return nil, fmt.Errorf("entry %d: %w", index, err)
		}
		batch = append(batch, log)
	}
	return batch, nil
}
