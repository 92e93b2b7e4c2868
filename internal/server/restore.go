package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/viewline/viewline/internal/fsutil"
	"github.com/viewline/viewline/shardserver"
)

// restoreFile is in the data directory of a replica that was set up for a restore which has not ended.
const restoreFile = "RESTORING"

// restoredFile takes its place when the restore has ended.
const restoredFile = "RESTORED"

// isForRestore reports whether a replica waits for a restore. Copying init's output again brings restoreFile back, so
// restoredFile takes precedence.
func isForRestore(data string) bool {
	_, err := os.Stat(filepath.Join(data, restoredFile))
	return err != nil && has(data, restoreFile)
}

// has reports whether a file exists. If in doubt it does, so that nobody takes a part of a cluster for the whole.
func has(data, name string) bool {
	_, err := os.Stat(filepath.Join(data, name))
	return !errors.Is(err, fs.ErrNotExist)
}

// forRestore reports whether a cluster that is being set up is for a restore. After an interrupted run it is if the existing directories
// are.
func (l *Layout) forRestore(id string) bool {
	return l.ForRestore || slices.ContainsFunc(l.nodes(id), func(config *NodeConfig) bool {
		return isForRestore(filepath.Join(l.Directory, NodeName(config.Group, config.Replica), dataDirectory))
	})
}

func markForRestore(data string) error {
	return writeDurably(filepath.Join(data, restoreFile), []byte("viewline restore renames this file when everything is here\n"))
}

// markRestored durably records that the restore has finished. It may be repeated.
func markRestored(data string) error {
	err := os.Rename(filepath.Join(data, restoreFile), filepath.Join(data, restoredFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsutil.SyncDir(data) // also if an earlier call failed after the rename
}

// isRestored reports whether a restore into the directory has finished.
func isRestored(data string) bool { return has(data, restoredFile) }

// restored reports whether the restore has ended for which the node was set up.
func (n *RunningNode) restored() bool {
	return slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return isRestored(r.config.Data) })
}

// memoryMax returns the shard's memory limit, with a margin during a restore. The limit is checked against an estimate before each
// commit, so the shard that was backed up may have been slightly above it.
func (r *localReplica) memoryMax() int64 {
	limit := r.configuredMemory()
	if limit > 0 && isForRestore(r.config.Data) {
		return max(limit, limit+limit/16+8<<20) // without overflow
	}
	return limit
}

// restoring returns the function that ends the restore for which the node was set up, or nil.
func (n *RunningNode) restoring() (end func() error) {
	if !slices.ContainsFunc(n.replicas, func(r *localReplica) bool { return isForRestore(r.config.Data) }) {
		return nil
	}
	return func() error {
		return n.forAll(func(r *localReplica) error {
			if err := markRestored(r.config.Data); err != nil {
				return fmt.Errorf("cluster: %w", err)
			}
			if hosted := r.hosted.Load(); hosted != nil {
				if shard, ok := hosted.History.(*shardserver.Server); ok {
					shard.SetMemoryMax(r.configuredMemory())
				}
			}
			return nil
		})
	}
}
