package cluster

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/storage"
)

var _ vr.Storage = (*disk)(nil)

var errDisk = errors.New("cluster: the disk fails")

// disk is one process's handle to a replica's disk. The data survives the process.
type disk struct {
	*storage.Memory
	node    *node
	process *virtual.Process
}

// wait simulates the latency of a write. The machine may crash here, or just after the data was written.
func (d *disk) wait() {
	c := d.node.cluster
	duration := c.random.Span(d.node.diskMin, d.node.diskMax)
	if c.faulty(c.params.SlowDisk) {
		duration += c.random.Span(0, 100*time.Millisecond)
	}
	_ = env.Sleep(context.Background(), d.process, duration)
	if c.faulty(c.params.CrashInWrite) {
		c.covered[EventCrashInWrite]++
		d.node.restartIn(c.random.Span(0, c.params.AwayMax))
		d.node.crash()
	}
}

// Load implements vr.Storage. Only one replica of a group is ever damaged, so that the others can repair it.
func (d *disk) Load() (vr.Loaded, error) {
	c := d.node.cluster
	if rate := c.params.DamagedFile; rate > 0 && d.node.id == 1 && len(d.node.group.nodes) > 1 && c.faulty(rate) &&
		d.Corrupt(storage.RecordCheckpointFile, core.OpNumber(c.random.Below(1<<10)), storage.Flipped(c.random.Below(1<<20))) {
		c.damagedFiles++
	}
	return d.Memory.Load()
}

// Write implements vr.Storage.
func (d *disk) Write(batch vr.Batch) error {
	if batch.Sync {
		d.wait()
	}
	c := d.node.cluster
	if c.faulty(c.params.FailingWrite) {
		c.covered[EventFailingWrite]++
		d.node.restartIn(c.random.Span(0, c.params.AwayMax)) // as an operator does
		return errDisk
	}
	if err := d.Memory.Write(batch); err != nil {
		return err
	}
	d.node.group.recordEntries(batch.Entries)
	if batch.Sync && c.faulty(c.params.CrashInWrite) {
		c.covered[EventCrashInWrite]++
		d.node.restartIn(c.random.Span(0, c.params.AwayMax))
		d.node.crash()
	}
	return nil
}

// CreateCheckpoint implements vr.Storage.
func (d *disk) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	d.wait()
	d.node.cluster.covered[EventCheckpoint]++
	return d.Memory.CreateCheckpoint(meta)
}

// WriteFileCheckpoint implements vr.FileStorage. The machine may also crash between the files and their manifest.
func (d *disk) WriteFileCheckpoint(meta core.CheckpointMeta, write func(io.Writer, replication.FileWriter) error) error {
	d.wait()
	d.node.cluster.covered[EventCheckpoint]++
	return d.Memory.WriteFileCheckpoint(meta, func(head io.Writer, files replication.FileWriter) error {
		err := write(head, files)
		d.wait()
		return err
	})
}

// recordEntries records the entries that a replica of the group has written.
func (g *group) recordEntries(entries []core.Entry) {
	for i := range entries {
		e := &entries[i]
		for len(g.written) <= int(e.Op) {
			g.written = append(g.written, nil)
		}
		same := func(other core.Entry) bool { return other.Hash == e.Hash }
		if !slices.ContainsFunc(g.written[e.Op], same) {
			g.written[e.Op] = append(g.written[e.Op], *e)
		}
	}
}

// log returns the group's log up to an entry, from the entries that were written.
func (g *group) log(last core.OpNumber, hash core.Hash) []core.Entry {
	entries := make([]core.Entry, last)
	for op := last; op > 0; op-- {
		at := slices.IndexFunc(g.written[op], func(e core.Entry) bool {
			if op == last {
				return e.Hash == hash
			}
			return entries[op].Follows(e.Hash)
		})
		if at < 0 {
			return nil
		}
		entries[op-1] = g.written[op][at]
	}
	return entries
}
