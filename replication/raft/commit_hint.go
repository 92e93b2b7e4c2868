package raft

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"time"

	hraft "github.com/hashicorp/raft"
)

// The library forgets its commit index in a restart. But that index is a replica's only evidence that its last entries
// must stay (history.go), so it is stored as a hint. An old or missing hint is harmless, and the file is never synced.

const (
	commitHintName  = "COMMIT"
	commitHintBytes = 16 + checksumBytes
	// commitHintInterval is the least time between two writes.
	commitHintInterval = 100 * time.Millisecond
)

// writeCommitHint overwrites the hint in place.
func (s *Storage) writeCommitHint(committed position) error {
	data := binary.LittleEndian.AppendUint64(nil, committed.index)
	data = binary.LittleEndian.AppendUint64(data, committed.term)
	data = binary.LittleEndian.AppendUint32(data, crc32.Checksum(data, castagnoli))
	file, err := os.OpenFile(filepath.Join(s.directory, commitHintName), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// readCommitHint returns the hint, or the zero position.
func (s *Storage) readCommitHint() position {
	if s.directory == "" {
		return position{}
	}
	data, err := os.ReadFile(filepath.Join(s.directory, commitHintName))
	if err != nil || len(data) != commitHintBytes ||
		crc32.Checksum(data[:16], castagnoli) != binary.LittleEndian.Uint32(data[16:]) {
		return position{}
	}
	return position{index: binary.LittleEndian.Uint64(data), term: binary.LittleEndian.Uint64(data[8:])}
}

// inheritCommit adopts the stored hint, as far as the log confirms it. A crash may have cut the log short.
func (r *Replica) inheritCommit() {
	hint := r.options.Storage.readCommitHint()
	_, last := r.guard.bounds()
	hint.index = min(hint.index, last)
	var entry hraft.Log
	if r.guard.GetLog(hint.index, &entry) == nil && entry.Term == hint.term { // rule: CommitSurvivesRestart
		r.inheritedCommit = hint
	}
}

// storeCommitHints keeps the hint current until the replica stops.
func (r *Replica) storeCommitHints() {
	stored := r.inheritedCommit
	store := func() {
		last := r.machine.lastApplied.Load()
		if last != nil && last.index > stored.index && r.guard.hasOtherVoters() &&
			r.options.Storage.writeCommitHint(*last) == nil { // the log reports a failing disk
			stored = *last
		}
	}
	defer store()
	for {
		select {
		case <-r.stopping:
			return
		case <-r.machine.progressed:
		}
		store()
		select {
		case <-r.stopping:
			return
		case <-time.After(commitHintInterval):
		}
	}
}

// leaderlessTimeouts is the number of ViewChangeTimeouts after which a restarted replica stops waiting for a leader.
const leaderlessTimeouts = 4

// applyInheritedCommit applies the entries that the hint covers, if no leader has committed anything since the start.
// Until then the replica may not even know its members, which its node needs to find out that they contradict it.
func (r *Replica) applyInheritedCommit() {
	ticker := time.NewTicker(leaderlessTimeouts * r.options.ViewChangeTimeout)
	defer ticker.Stop()
	for r.raft.AppliedIndex() < r.inheritedCommit.index {
		select {
		case <-r.stopping:
			return
		case <-ticker.C:
			r.learnCommit(r.inheritedCommit.index, r.inheritedCommit.term)
		}
	}
}
