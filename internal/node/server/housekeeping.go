package server

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/plan"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Heartbeats report a disk that hangs, so they must not wait for it. One other goroutine does the disk's share of the
// work for the latest heartbeat, and skips those that it has missed.

// chores is the outcome of a heartbeat.
type chores struct {
	replicas []plan.Replica
	// response is nil unless the node is registered.
	response *pb.HeartbeatResponse
}

// diskSize has the fields of a plan.Report. They are 0 if they are unknown.
type diskSize struct{ total, free uint64 }

func (a *agent) measureDisk() {
	size := &diskSize{}
	if free, total, known := diskspace.Of(a.store.options.Directory, a.node.options.test.diskSpace); known {
		size.total, size.free = total, a.node.disks.Unclaimed(free, total)
	}
	a.disk.Store(size)
}

// delegate replaces the chores that are waiting. It never blocks, because only run calls it.
func (a *agent) delegate(next chores) {
	select {
	case <-a.chores:
	default:
	}
	a.chores <- next
}

// doChores runs until ctx ends.
func (a *agent) doChores(ctx context.Context) {
	for registered := false; ; {
		next, received := env.Receive(ctx, env.Machine(), a.chores)
		if !received {
			return
		}
		if next.response != nil {
			a.reconciler.Fail(a.recordAddress(next.response.GetRosterVersion()))
			if wire.ParsePolicy(next.response.GetPolicy()).Expect == 0 && !a.currentRecord().Formed {
				a.reconciler.Fail(a.endFormation())
			}
			if !registered {
				registered = true
				close(a.registered)
			}
		}
		a.measureDisk()
		a.findKeptDirectories()
		a.deleteSuperseded(next.replicas)
	}
}

func (a *agent) endFormation() error {
	err := a.changeRecord(func(record *provision.Record) *provision.Record {
		next := *record
		next.Formed = true
		return &next
	})
	if err == nil {
		a.node.rpc.EndFormation()
	}
	return err
}

// deleteSuperseded deletes the directory of a damaged replica once the node's later replica of that group is healthy,
// or has been replaced in turn.
func (a *agent) deleteSuperseded(replicas []plan.Replica) {
	replaced := map[string]uint32{} // the later replica, by the name of its directory without the id
	for _, r := range replicas {
		if r.Present && !r.Failed && r.Problem == "" {
			replaced[directoryPrefix(config.NodeName(r.Group, r.Replica))] = r.Replica
		}
	}
	for _, r := range a.currentRecord().Replicas {
		if r.Deleted {
			replaced[directoryPrefix(config.NodeName(r.Group, r.Replica))] = r.Replica
		}
	}
	entries, _ := os.ReadDir(a.store.options.Directory) // the next heartbeat tries again
	for _, entry := range entries {
		prefix, path := directoryPrefix(entry.Name()), filepath.Join(a.store.options.Directory, entry.Name())
		id, err := strconv.ParseUint(entry.Name()[len(prefix):], 10, 32)
		if err != nil || uint32(id) >= replaced[prefix] || a.store.mustKeep(path) || !a.deleting.CompareAndSwap(false, true) {
			continue
		}
		a.Go(func(context.Context) {
			defer a.deleting.Store(false)
			err := os.RemoveAll(path)
			a.reconciler.Fail(a.node.storePin().Explain(err))
			if err == nil {
				a.node.options.Logger.Info("deleted a replica that has been rebuilt", "directory", path)
			}
		})
	}
}

func directoryPrefix(name string) string { return name[:strings.LastIndexByte(name, '-')+1] }
