package raft

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/wal"
)

// This file has both sides of the repair of a damaged snapshot; see package repair.

// needsReplacement reports whether another snapshot may cure the error of reading one.
func needsReplacement(err error) bool { return errors.Is(err, ErrDamaged) || fsutil.IsFileFault(err) }

// offerRepair adds a repair.Error to the damage of the newest snapshot, or to a failed read of it. The log has been
// verified.
func (s *Storage) offerRepair(damage error) error {
	offer, backend := &repair.Error{Err: damage}, s.disk
	complete, _, listErr := backend.names()
	first, last, logErr := bounds(s.logs)
	if listErr != nil || logErr != nil || len(complete) == 0 {
		return damage
	}
	if _, err := fmt.Sscanf(complete[len(complete)-1], "%d-%d", &offer.Checkpoint, &offer.Term); err != nil {
		return damage
	}
	if err := backend.files.Preserve(); err != nil {
		return errors.Join(damage, err)
	}
	offer.LogBase, offer.LogEnd = max(first, 1)-1, last
	offer.TermEnds = s.termEnds(offer.LogBase, last)
	offer.Store = func(header []byte, chunks replication.ChunkReader) error {
		return backend.storeReplacement(offer, header, chunks)
	}
	return offer
}

// termEnds returns the last entry of each term in (base, end], or none if it cannot read an entry.
func (s *Storage) termEnds(base, end uint64) (ends []repair.Position) {
	if s.wal != nil {
		return slices.DeleteFunc(s.wal.loadedTermEnds, func(p repair.Position) bool { return p.Op <= base })
	}
	intact := true
	termOf := func(index uint64) uint64 {
		var entry hraft.Log
		err := catchPanic(func() error { return s.logs.GetLog(index, &entry) })
		intact = intact && err == nil && stripChecksum(index, &entry)
		return entry.Term
	}
	for base < end {
		term := termOf(base + 1)
		base = max(repair.Position{Op: end, Term: term}.LastUpTo(base, end, termOf), base+1)
		if !intact {
			return nil
		}
		ends = append(ends, repair.Position{Op: base, Term: term})
	}
	return ends
}

// recordTermEnds adds loaded entries to loadedTermEnds.
func (w *walStore) recordTermEnds(entries []wal.Entry) {
	for _, entry := range entries {
		if n := len(w.loadedTermEnds) - 1; n >= 0 && w.loadedTermEnds[n].Term == entry.View {
			w.loadedTermEnds = w.loadedTermEnds[:n]
		}
		w.loadedTermEnds = append(w.loadedTermEnds, repair.Position{Op: entry.Op, Term: entry.View})
	}
}

// lacksSnapshot reports whether a used storage has neither a snapshot nor the start of its log, which Open refuses.
func (s *Storage) lacksSnapshot() bool {
	if s.marker.state != stateRunning {
		return false
	}
	complete, _, listErr := s.disk.names()
	first, logErr := s.logs.FirstIndex()
	return listErr == nil && logErr == nil && len(complete) == 0 && first != 1
}

// storeReplacement implements repair.Error.Store.
func (b *fileBackend) storeReplacement(damage *repair.Error, header []byte, chunks replication.ChunkReader) error {
	w := &snapshotWriter{backend: b}
	if err := json.Unmarshal(header, &w.meta); err != nil {
		return err
	}
	if !damage.Accepts(w.meta.Index) {
		return replication.ErrCheckpointGone
	}
	w.meta.ID = snapshotID(w.meta.Index, w.meta.Term)
	for size, index := int64(0), uint64(0); size < w.meta.Size; index++ {
		chunk, err := chunks.Next()
		if err == nil && chunk.Checksum != chunkChecksum(index, chunk.Data) {
			err = fmt.Errorf("raft: checksum mismatch in chunk %d of the fetched snapshot", index)
		}
		if err == nil {
			_, err = w.Write(chunk.Data)
		}
		if err != nil {
			w.abort()
			return err
		}
		size += int64(len(chunk.Data))
	}
	if err := w.commit(); err != nil {
		return err
	}
	return errors.Join(b.removeOthers(w.meta.ID), b.syncNames()) // the damaged one may be newer
}

// enterSnapshotTerm raises the term to that of the newest snapshot, which a repair has stored without the library.
// trimAppend relies on that.
func (s *Storage) enterSnapshotTerm() error {
	_, term := s.snapshots.lastEntry()
	if current, _ := s.stable.GetUint64([]byte(keyCurrentTerm)); current >= term { // there may be none yet
		return nil
	}
	return s.stable.SetUint64([]byte(keyCurrentTerm), term) // rule: SnapshotTerm
}

// serveRepair opens the newest snapshot for a replica whose own is damaged. It has named a committed entry.
func (r *Replica) serveRepair(atLeast, index, term uint64) ([]byte, replication.ChunkReader, error) {
	store := r.options.Storage.snapshots
	newest, newestTerm := store.lastEntry()
	if newest < atLeast {
		r.learnCommit(index, term)
		r.requestSnapshot()
		return nil, nil, replication.ErrCheckpointGone
	}
	meta, state, err := store.Open(snapshotID(newest, newestTerm))
	if err != nil {
		return nil, nil, err
	}
	header, err := json.Marshal(meta)
	if err != nil {
		return nil, nil, errors.Join(err, state.Close())
	}
	chunks := &offerReader{rpc: r.rpc, offer: &offer{data: state}, buffer: make([]byte, chunkBytes)}
	return header, repairReader{chunks, state}, nil
}

// learnCommit tells the library that an entry is committed, and so are the earlier ones of its term. After a restart it
// applies nothing until a leader says so, but there may be no leader before the repair. The library checks the request
// against its log.
func (r *Replica) learnCommit(index, term uint64) {
	if _, leader := r.raft.LeaderWithID(); leader != "" {
		return
	}
	first, last := r.guard.bounds()
	index = repair.Position{Op: index, Term: term}.LastUpTo(max(first, 1)-1, last, func(index uint64) uint64 {
		var entry hraft.Log
		_ = r.guard.GetLog(index, &entry) // a wrong result fails the library's check
		return entry.Term
	})
	request := &hraft.AppendEntriesRequest{
		RPCHeader: hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax},
		Term:      r.raft.CurrentTerm(), LeaderCommitIndex: index,
	}
	request.PrevLogEntry, request.PrevLogTerm = index, term // rule: LearnMatching
	select {
	case r.rpc.consumer <- hraft.RPC{Command: request, RespChan: make(chan hraft.RPCResponse, 1)}:
	case <-r.stopping:
	}
}

// repairReader is an offerReader that owns its snapshot.
type repairReader struct {
	*offerReader
	state io.Closer
}

// Close closes the snapshot.
func (r repairReader) Close() error {
	r.offer.close()
	return r.state.Close()
}
