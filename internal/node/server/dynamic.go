package server

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/node/config"
)

// tasks are background goroutines that end together. The zero value is ready to use.
type tasks struct {
	mu      sync.Mutex
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// init must be called with mu held.
func (t *tasks) init() {
	if t.ctx == nil {
		t.ctx, t.cancel = context.WithCancel(context.Background())
	}
}

// start runs a task, unless stop has been called.
func (t *tasks) start(task func(context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.init()
	if t.ctx.Err() == nil {
		t.running.Go(func() { task(t.ctx) })
	}
}

// stop cancels the tasks, and waits for them.
func (t *tasks) stop() {
	t.mu.Lock()
	t.init()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}

// local returns the node's replicas, including one that is being opened. The slice must not be modified.
func (n *RunningNode) local() []*localReplica {
	n.replicasMu.Lock()
	defer n.replicasMu.Unlock()
	return n.replicas
}

// localOf returns the open replica of a group, or nil.
func (n *RunningNode) localOf(group uint32) *localReplica {
	for _, r := range n.local() {
		if r.config.Group == group && r.hosted.Load() != nil {
			return r
		}
	}
	return nil
}

// insertReplica adds a replica that is not open yet.
func (n *RunningNode) insertReplica(cfg *config.NodeConfig) *localReplica {
	r := newLocalReplica(n, cfg)
	r.memory = n.memory.Open(cfg)
	n.replicasMu.Lock()
	defer n.replicasMu.Unlock()
	n.replicas = append(slices.Clone(n.replicas), r)
	return r
}

// addReplica opens a replica in a running node. Calls of addReplica and removeReplica for one group must not overlap with each
// other, or with Close.
func (n *RunningNode) addReplica(cfg *config.NodeConfig) error {
	r := n.insertReplica(cfg)
	n.warnOfFileLimit()
	if err := r.openAgain(); r.repairOf(err) != nil || contradictionOf(err) != nil {
		r.replaceWithStandIn(err)
	} else if err != nil {
		return errors.Join(err, n.removeReplica(r))
	}
	r.startTasks()
	return nil
}

// removeReplica closes a replica of a running node, and leaves its directory.
func (n *RunningNode) removeReplica(r *localReplica) error {
	r.tasks.stop()
	n.rpc.RemoveReplica(r.config.Group)
	n.replicasMu.Lock()
	n.replicas = slices.DeleteFunc(slices.Clone(n.replicas), func(other *localReplica) bool { return other == r })
	n.replicasMu.Unlock()
	r.memory.Close()
	n.tap.Remove(r.probe)
	return r.close()
}

// startTasks starts the tasks of a replica that has been opened.
func (r *localReplica) startTasks() {
	r.tasks.start(r.keepSettingsRecorded)
	if r.config.Group == config.CoordinatorGroup {
		r.trackBackups()
	}
	r.tasks.start(func(ctx context.Context) {
		if err := r.keepOpen(ctx); err != nil {
			r.node.end(err)
		}
	})
}

// end makes run return: gracefully if cause is nil, and otherwise at once with that error. Only the first call counts.
func (n *RunningNode) end(cause error) {
	select {
	case n.ended <- cause:
	default:
	}
}

// stopTasks stops the node's tasks, after which the set of replicas is fixed, and then those of each replica.
func (n *RunningNode) stopTasks() {
	n.stopOpening()
	n.tasks.stop()
	for _, r := range n.local() {
		r.tasks.stop()
	}
}

// clusterID returns the id of the node's cluster.
func (n *RunningNode) clusterID() ([16]byte, error) {
	if n.home != nil { // it may have no replica
		return (&config.NodeConfig{Cluster: n.home.cluster}).ClusterID()
	}
	return n.replicas[0].config.ClusterID()
}
