package etcdraft

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

// raftLog keeps a Raft log in VR's storage and, as VR does, in memory. The term is stored as the view, and the vote as
// the last-normal view: both are synced when they change.
type raftLog struct {
	*raft.MemoryStorage
	voters  []uint64
	disk    vr.Storage
	entries []core.Entry // reused memory

	mu sync.Mutex // guards what follows
	// hashes is the chain that the storage requires, by index. Raft itself does not need it.
	hashes        []core.Hash
	truncateBelow core.OpNumber // for the next write
}

func createLog(o backends.Replica) (*raftLog, error) {
	if err := storage.CreateLog(o.Directory, storage.LogWAL); err != nil {
		return nil, err
	}
	disk, err := storage.Open(o.Directory, storage.Options{Durability: storage.DurabilitySync})
	if err != nil {
		return nil, err
	}
	l := &raftLog{MemoryStorage: raft.NewMemoryStorage(), disk: disk, hashes: []core.Hash{0}}
	for _, id := range o.Members {
		l.voters = append(l.voters, uint64(id))
	}
	if err = disk.Claim(vr.Owner{Group: 1, Replica: o.Self}); err == nil {
		_, err = disk.Load()
	}
	if err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	return l, nil
}

// InitialState adds the fixed membership.
func (l *raftLog) InitialState() (*pb.HardState, *pb.ConfState, error) {
	state, _, err := l.MemoryStorage.InitialState()
	return state, &pb.ConfState{Voters: l.voters}, err
}

// Snapshot is called for a follower that needs compacted entries.
func (l *raftLog) Snapshot() (*pb.Snapshot, error) {
	return nil, errors.New("etcdraft: a follower needs a checkpoint, which the control cannot send")
}

// write stores any number of MsgStorageAppend as one batch. When it returns, their entries, term and vote are durable.
// The storage defers a batch that changes only the commit index, as it does for VR.
func (l *raftLog) write(appends []*pb.Message) error {
	if err := l.disk.Write(l.merge(appends)); err != nil {
		return fmt.Errorf("etcdraft: write: %w", err)
	}
	for _, m := range appends {
		if err := l.Append(m.Entries); err != nil {
			return err
		}
	}
	return nil
}

// merge returns the batch for some appends, each of which may replace earlier entries, and extends the hash chain.
func (l *raftLog) merge(appends []*pb.Message) vr.Batch {
	l.mu.Lock()
	defer l.mu.Unlock()
	batch := vr.Batch{Entries: l.entries[:0], TruncateBelow: l.truncateBelow}
	stored := uint64(len(l.hashes) - 1) // the last entry on disk that is kept
	for _, m := range appends {
		if m.GetTerm() != 0 {
			batch.HardState = &core.HardState{
				View: core.ViewNumber(m.GetTerm()), LastNormalView: core.ViewNumber(m.GetVote()),
				Commit: core.OpNumber(m.GetCommit()),
			}
		}
		if len(m.Entries) == 0 {
			continue
		}
		previous := m.Entries[0].GetIndex() - 1
		if previous < stored {
			stored, batch.Truncate, batch.TruncateAbove = previous, true, core.OpNumber(previous)
		}
		l.hashes, batch.Entries = l.hashes[:previous+1], batch.Entries[:previous-stored]
		for _, e := range m.Entries {
			op := core.OpNumber(e.GetIndex())
			entry := core.Chained(l.hashes[op-1], op, core.ViewNumber(e.GetTerm()), e.Data)
			l.hashes, batch.Entries = append(l.hashes, entry.Hash), append(batch.Entries, entry)
		}
	}
	batch.Sync, l.entries, l.truncateBelow = len(batch.Entries) > 0, batch.Entries, 0
	return batch
}

// writeCheckpoint stores the state after an entry. It may run during a write.
func (l *raftLog) writeCheckpoint(last *pb.Entry, state io.WriterTo) error {
	meta := core.CheckpointMeta{Op: core.OpNumber(last.GetIndex()), View: core.ViewNumber(last.GetTerm())}
	l.mu.Lock()
	meta.Hash = l.hashes[meta.Op]
	l.mu.Unlock()
	file, err := l.disk.CreateCheckpoint(meta)
	if err != nil {
		return err
	}
	if _, err := state.WriteTo(file); err != nil {
		return errors.Join(err, file.Abort())
	}
	return file.Commit()
}

// dropBelow removes the entries before an index: from memory at once, and from the disk with the next write.
func (l *raftLog) dropBelow(index uint64) {
	if l.Compact(index) == nil { // it fails only if they are gone already
		l.mu.Lock()
		defer l.mu.Unlock()
		l.truncateBelow = core.OpNumber(index)
	}
}
