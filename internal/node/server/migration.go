package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrOlderPeer means that a directory needs a migration, which would separate the node from a peer that is running.
var ErrOlderPeer = errors.New("cluster: cannot migrate while an older release runs")

// peerCheckTimeout limits each round of checkPeers. A peer that stays silent for so long counts as stopped.
const peerCheckTimeout = 5 * time.Second

// checkMigration returns an ErrOlderPeer if one of these replicas needs a migration, and a node of an older release
// responds. A migrated node refuses those, so a rolling restart would otherwise stop the cluster halfway.
//
// The check protects only availability. A peer that it misses is kept out by the fence; see datadir.Directory.Migrate.
func (n *RunningNode) checkMigration(replicas ...*localReplica) error {
	at := slices.IndexFunc(replicas, func(r *localReplica) bool { return datadir.NeedsMigration(r.data.Probable()) })
	if at < 0 || n.peersChecked.Load() {
		return nil
	}
	cluster, err := n.clusterID()
	if err != nil {
		return err
	}
	peers := n.findPeers(n.opening, cluster)
	for _, peer := range peers {
		if !peer.status.GetMigrates() {
			return fmt.Errorf("%w: %s has an old format, and the node at %s runs %s; nothing was changed. "+
				"To upgrade, stop all nodes before you start the first with this release",
				ErrOlderPeer, replicas[at].config.Data, peer.address, peer.status.GetVersion())
		}
	}
	if n.opening.Err() != nil {
		return fmt.Errorf("cluster: checking the other nodes: %w", ctxerr.Cause(n.opening))
	}
	n.peersChecked.Store(true)
	return nil
}

// runningPeer is a node of this cluster that has responded. Its status has no replica but the coordinator's.
type runningPeer struct {
	address string
	status  *pb.NodeStatusResponse
}

// findPeers returns the running nodes among those that this node's files name, and those of the shard map. It does
// not wait for a coordinator to start.
func (n *RunningNode) findPeers(ctx context.Context, cluster [16]byte) []runningPeer {
	known := n.knownPeers()
	peers := n.askPeers(ctx, cluster, known)
	var coordinators []string
	for _, peer := range peers {
		if !peer.status.GetMigrates() {
			return peers
		}
		if len(peer.status.GetReplicas()) > 0 {
			coordinators = append(coordinators, peer.address)
		}
	}
	others := slices.DeleteFunc(n.mappedPeers(ctx, cluster, coordinators), func(address string) bool {
		return slices.Contains(known, address)
	})
	return append(peers, n.askPeers(ctx, cluster, others)...)
}

// knownPeers returns the addresses of other nodes that are known before any storage is opened.
func (n *RunningNode) knownPeers() (addresses []string) {
	var caches []*coordinatorCache
	for _, r := range n.local() {
		addresses = append(addresses, r.addresses.otherAddresses(r.config.Replica, addressesOf(r.config.Peers))...)
		caches = append(caches, loadCoordinatorCache(r.data, r.config.Coordinators, r.options.Logger))
	}
	if pin := n.storePin(); pin != nil {
		addresses = append(addresses, n.home.seeds...)
		caches = append(caches, loadCoordinatorCache(datadir.NewPlace(pin.Name(), pin.Path()), nil, n.options.Logger))
	}
	hasCoordinator := slices.ContainsFunc(n.local(), func(r *localReplica) bool {
		return r.config.Group == config.CoordinatorGroup
	})
	for _, cache := range caches {
		// If the only coordinator is here, the address may be a former one, at which another program is listening.
		if !hasCoordinator || len(cache.saved) > 1 || len(cache.configured) > 1 {
			addresses = append(addresses, cache.addresses()...)
		}
	}
	return addresses
}

// mappedPeers returns the addresses in the shard map, or none if these coordinators do not send it.
func (n *RunningNode) mappedPeers(ctx context.Context, cluster [16]byte, coordinators []string) (addresses []string) {
	if len(coordinators) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peerCheckTimeout)
	defer cancel()
	router, err := route.Open(ctx, route.Options{Coordinators: coordinators, Cluster: cluster, Dial: n.dial})
	if err != nil {
		return nil
	}
	defer router.Close() //nolint:errcheck // Close always returns nil
	current := router.Map()
	for _, group := range append(slices.Clone(current.Shards()), route.CoordinatorGroup) {
		for _, member := range current.Members(uint32(group)) {
			addresses = append(addresses, member.Address)
		}
	}
	return addresses
}

// askPeers requests the status of other nodes, in parallel.
func (n *RunningNode) askPeers(ctx context.Context, cluster [16]byte, addresses []string) []runningPeer {
	ctx, cancel := context.WithTimeout(ctx, peerCheckTimeout)
	defer cancel()
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	addresses = slices.DeleteFunc(addresses, func(address string) bool { return address == n.process.Address })
	peers := make([]runningPeer, len(addresses))
	var wg sync.WaitGroup
	for i, address := range addresses {
		peers[i].address = address
		ask := func(dial []grpc.DialOption) (err error) {
			peers[i].status, err = operator.CoordinatorStatus(ctx, address, dial...)
			return err
		}
		wg.Go(func() { _ = operator.RetryTimeouts(ctx, n.dial, ask) }) // after an error, there is no status
	}
	wg.Wait()
	return slices.DeleteFunc(peers, func(p runningPeer) bool { return !bytes.Equal(p.status.GetCluster(), cluster[:]) })
}

// hasOldReplica reports whether the directory of a Store has a replica that needs a migration.
func hasOldReplica(directory string) bool {
	entries, _ := os.ReadDir(directory) // opening the store reports an error
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return datadir.NeedsMigration(filepath.Join(directory, entry.Name(), config.DataDirectory))
	})
}

// readConfig returns the configuration of a replica, with the store's settings. Before a migration it does not store
// them: if that is refused, the older release must still be able to read the file.
func (s *Store) readConfig(file string) (*config.NodeConfig, error) {
	if !s.migrates {
		return config.UpdateNodeConfig(file, s.options.Settings)
	}
	cfg, err := config.PreviewNodeConfig(file, s.options.Settings)
	if err == nil {
		s.deferredFiles = append(s.deferredFiles, file)
	}
	return cfg, err
}

func (s *Store) storeDeferredSettings() error {
	for _, file := range s.deferredFiles {
		if _, err := config.UpdateNodeConfig(file, s.options.Settings); err != nil {
			return err
		}
	}
	return nil
}

// migrate brings the replica's open directory to the current format.
func (r *localReplica) migrate() error {
	before := r.directory.Identity().Format
	if err := r.directory.Migrate(); err != nil {
		return fmt.Errorf("cluster: %w", err)
	}
	if after := r.directory.Identity().Format; after != before {
		r.options.Logger.Info("migrated the data directory; older releases can no longer use it", "from", before, "to", after)
	}
	return nil
}
