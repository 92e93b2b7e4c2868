package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/internal/sentinel"
	"github.com/viewline/viewline/internal/server/config"
)

const (
	// reopenInterval is how often a replica is checked for a failure, and how long each attempt to reopen it waits.
	reopenInterval = time.Second
	// probeBytes is the free space that reopening requires.
	probeBytes = 4 << 20
	probeFile  = "ROOM.tmp"
)

// errStopped means that the node's listener failed.
var errStopped = sentinel.New("the node stopped serving")

// Run runs a node until ctx ends, and then drains it for at most the duration drain. A replica stops when its disk
// fails or is full. The node then rejects its requests with that error, and reopens it once the disk works.
func Run(ctx context.Context, cfg *config.NodeConfig, options NodeOptions, drain time.Duration) error {
	return RunReplicas(ctx, []*config.NodeConfig{cfg}, options, drain)
}

// RunReplicas is Run for several replicas in one process; see StartReplicas. Reopening one replica does not affect the others.
func RunReplicas(ctx context.Context, configs []*config.NodeConfig, options NodeOptions, drain time.Duration) error {
	node, err := StartReplicas(configs, options)
	if err != nil {
		return err
	}
	return node.run(ctx, drain)
}

// run keeps the replicas open until ctx ends, and then drains and closes the node.
func (n *RunningNode) run(ctx context.Context, drain time.Duration) (err error) {
	for _, r := range n.local() {
		r.options.Logger.Info("serving", "address", n.Addr())
	}
	select {
	case <-n.Done():
		err = errStopped
	case err = <-n.ended:
	case <-ctx.Done():
	}
	n.stopTasks()
	if err != nil {
		return errors.Join(err, n.Close())
	}
	n.options.Logger.Info("draining")
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), drain)
	defer cancel()
	return n.Drain(limited)
}

// keepOpen reopens the replica after each failure of its disk, until ctx ends or opening it finds damage. It returns an
// error if that must end the node.
func (r *localReplica) keepOpen(ctx context.Context) error {
	for {
		switch damage := r.repairOf(r.closedBy); {
		case damage != nil:
			r.repairCheckpoint(ctx, damage)
			r.closeFailed()
		case r.closedBy == nil:
			failure := r.awaitFailure(ctx)
			if failure == nil {
				return nil
			}
			r.replaceWithStandIn(failure)
		case isDamaged(r.closedBy) && r.options.RefuseDamage:
			return r.closedBy
		case isDamaged(r.closedBy):
			return nil
		}
		if !env.Pause(ctx, reopenInterval) {
			return nil
		}
		r.reopen()
	}
}

// awaitFailure waits for a failure that reopening may cure. It returns nil if ctx ends first.
func (r *localReplica) awaitFailure(ctx context.Context) error {
	ticker := time.NewTicker(reopenInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case failure := <-r.tableFailure:
			r.requestVerification(failure)
			return failure
		case <-ticker.C:
			if failure := r.failure(); fsutil.IsIOError(failure) {
				return failure
			}
		}
	}
}

// reopen makes one attempt to open a closed replica. The probe spares a failing disk the much larger work of that.
func (r *localReplica) reopen() {
	err := probeDisk(r.config.Data)
	if err == nil {
		err = r.openAgain()
	}
	if err != nil {
		r.replaceWithStandIn(err)
		return
	}
	r.closedBy, r.skipsRepair = nil, false
	r.options.Logger.Warn("the replica has restarted") // it ends an error, so the default level shows it
}

// openAgain opens the replica in a running node.
func (r *localReplica) openAgain() error {
	if err := r.openStorage(); err != nil {
		return err
	}
	replica, err := r.openVerifying()
	if err != nil {
		return err
	}
	return r.node.rpc.ReplaceReplica(*replica)
}

// probeDisk writes and syncs a small file.
func probeDisk(data string) error {
	path := filepath.Join(data, probeFile)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	_, err = file.Write(make([]byte, probeBytes))
	return errors.Join(err, file.Sync(), file.Close(), os.Remove(path))
}
