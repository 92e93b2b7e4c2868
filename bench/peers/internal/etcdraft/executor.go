package etcdraft

import (
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/viewline/viewline/bench/peers/internal/backends"
	"github.com/viewline/viewline/replication"
)

// applyBatch has committed entries, and either a caller for each or none.
type applyBatch struct {
	entries []*pb.Entry
	callers []proposal
}

// executor runs the state machine and writes its checkpoints. As in VR, the log is kept back to the previous one.
type executor struct {
	backends.Replica
	log     *raftLog
	compact func(index uint64)
	batches chan applyBatch
	applied atomic.Uint64

	checkpointing sync.Mutex // held while a checkpoint is written
	checkpointed  uint64     // the index of the newest snapshot
	bytes         int        // applied since then
}

func newExecutor(o backends.Replica, log *raftLog, compact func(index uint64)) *executor {
	return &executor{Replica: o, log: log, compact: compact, batches: make(chan applyBatch, 1024)}
}

// run returns when batches is closed and the last checkpoint is written.
func (e *executor) run() {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	var operations [][]byte
	for batch := range e.batches {
		operations = operations[:0]
		for _, entry := range batch.entries {
			if len(entry.Data) > 0 { // a term begins with an empty entry
				operations, e.bytes = append(operations, entry.Data), e.bytes+len(entry.Data)
			}
		}
		first, last := replication.OpNumber(batch.entries[0].GetIndex()), batch.entries[len(batch.entries)-1]
		results := e.Machine.Apply(first, operations)
		e.applied.Store(last.GetIndex())
		for i, p := range batch.callers {
			p.done(replication.Result{Op: first + replication.OpNumber(i), Value: results[i]})
		}
		due := last.GetIndex()-e.checkpointed >= e.Terms.CheckpointEvery || e.bytes >= e.Terms.CheckpointBytes
		if due && e.checkpointing.TryLock() {
			jobs.Go(e.beginCheckpoint(last))
		}
	}
}

// beginCheckpoint takes a snapshot, and returns the job that writes it.
func (e *executor) beginCheckpoint(last *pb.Entry) func() {
	snapshot, err := e.Machine.Snapshot()
	must(err)
	previous := e.checkpointed
	e.checkpointed, e.bytes = last.GetIndex(), 0
	return func() {
		defer e.checkpointing.Unlock()
		defer snapshot.Release()
		must(e.log.writeCheckpoint(last, snapshot))
		e.compact(previous)
	}
}
