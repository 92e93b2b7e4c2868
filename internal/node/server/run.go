package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
)

const (
	// reopenInterval is how often a replica is checked for a failure, and how long each attempt to reopen it waits.
	reopenInterval = time.Second
	// probeBytes is the free space that reopening requires.
	probeBytes = 4 << 20
	probeFile  = "ROOM.tmp"
)

// errStopped means that the node's listener failed.
var errStopped = errors.New("the node stopped serving")

// Run runs a node until ctx ends, and then drains it for at most the duration drain. A replica stops when its disk
// fails or is full. The node then rejects its requests with that error, and reopens it once the disk works.
func Run(ctx context.Context, cfg *config.NodeConfig, options NodeOptions, drain time.Duration) error {
	return RunReplicas(ctx, []*config.NodeConfig{cfg}, options, drain)
}

// RunReplicas is Run for several replicas in one process; see StartReplicas. Reopening one replica does not affect the others.
func RunReplicas(ctx context.Context, configs []*config.NodeConfig, options NodeOptions, drain time.Duration) error {
	node, err := startReplicas(ctx, configs, options)
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil
	}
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
	n.owner.beforeDrain(limited)
	return n.Drain(limited)
}

// keepOpen handles each failure of the replica by its class, until ctx ends or opening it finds damage. It returns an
// error if that must end the node.
func (r *localReplica) keepOpen(ctx context.Context) error {
	for {
		pause := reopenInterval
		switch r.closedAs {
		case noFailure:
			failure := r.awaitFailure(ctx)
			if failure == nil {
				return nil
			}
			r.replaceWithStandIn(failure)
			if r.closedAs == contradictionFailure {
				continue
			}
		case checkpointFailure:
			r.repairCheckpoint(ctx, repair.Of(r.closedBy))
			r.closeFailed()
		case damageFailure:
			if r.options.RefuseDamage {
				return r.closedBy
			}
			return nil
		case contradictionFailure:
			if !r.awaitResume(ctx) {
				return nil
			}
		case diskFailure, persistentFailure, otherFailure:
		}
		if r.closedAs == persistentFailure { // if it fails only after it has opened, the planner must see it closed
			pause *= strikesMax
		}
		if !env.Pause(ctx, pause) {
			return nil
		}
		r.reopen()
	}
}

// stopNotifier is a replica that reports at once when it stops.
type stopNotifier interface{ Done() <-chan struct{} }

// awaitFailure waits for a contradiction, or a failure that reopening may cure. It returns nil if ctx ends first. After
// any other failure the stopped replica stays in its place, and reports that itself.
func (r *localReplica) awaitFailure(ctx context.Context) error {
	ticker := time.NewTicker(reopenInterval)
	defer ticker.Stop()
	var stopped <-chan struct{} // until its class is known, status takes a failure for permanent
	if replica, notifies := r.hosted.Load().Replicator.(stopNotifier); notifies {
		stopped = replica.Done()
	}
	for checks := 1; ; checks++ {
		select {
		case <-ctx.Done():
			return nil
		case failure := <-r.tableFailure:
			r.requestVerification(failure)
			return failure
		case <-stopped:
			stopped = nil
		case <-ticker.C:
		}
		switch failure := r.failure(); classify(failure, failureFacts{running: true}) {
		case diskFailure:
			return withoutDamage(failure, r.config.Data)
		case contradictionFailure:
			return failure
		default:
		}
		if why := r.currentVerdict().Stop; why != "" {
			return &contradiction{cause: health.Outvoted, description: why}
		}
		if r.directory.IsDeleted() {
			return missingError(r.config.Data)
		}
		if checks == strikeExpiryChecks {
			r.strikes = 0
		}
	}
}

// reopen makes one attempt to open a closed replica. The probe spares a failing disk the much larger work of that, and
// tells its errors from those of a file.
func (r *localReplica) reopen() {
	err := r.node.followRemount()
	if err == nil {
		err = r.data.Use(r.probeDisk)
	}
	if err != nil {
		r.strikes = 0
	} else {
		r.countStrike()
		err = r.openAgain()
	}
	if err != nil {
		r.replaceWithStandIn(err)
		return
	}
	r.closedBy, r.closedAs, r.skipsRepair, r.repairsSinceOpen = nil, noFailure, false, 0
	r.options.Logger.Warn("the replica has restarted") // it ends an error, so the default level shows it
}

// countStrike is called when the disk works. A replica that is known to have no copy is not verified, because the keys
// in its readable blocks would become unavailable too.
func (r *localReplica) countStrike() {
	if !fsutil.IsFileFault(r.closedBy) {
		return
	}
	r.strikes++
	if r.strikes >= strikesToVerify && (r.hasCopy() || len(r.addresses.membership().Members) == 0) {
		r.verifyAtNextStart()
	}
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

// probeDisk writes, syncs and reads a small file. It never creates the directory.
func (r *localReplica) probeDisk(directory string) error {
	path := filepath.Join(directory, probeFile)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	data := make([]byte, probeBytes)
	err = r.disk.Do(diskwatch.Write, len(data), func() error {
		_, err := file.Write(data)
		return errors.Join(err, file.Sync())
	})
	if err == nil {
		fsutil.Evict(file)
		err = r.disk.Do(diskwatch.Read, len(data), func() error {
			_, err := file.ReadAt(data, 0)
			return err
		})
	}
	return errors.Join(err, file.Close(), os.Remove(path))
}
