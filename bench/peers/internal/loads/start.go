package loads

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/peers/internal/side"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/hostload"
	"github.com/viewline/viewline/txn"
)

const (
	// startTimeout bounds starting and loading a cluster.
	startTimeout = 5 * time.Minute
	// Before a run, fillers goroutines write all keys, in transactions of at most etcd's default maximum size.
	fillers              = 8
	fillBatch, fillBytes = 128, 1 << 20
)

// Open starts a new cluster, writes all keys and connects the clients. It takes all child processes for the cluster's
// servers.
func Open(ctx context.Context, spec side.Spec, r Row) (side.Subject, error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	cluster, err := startCluster(ctx, spec, r)
	if err != nil {
		return nil, err
	}
	l := &load{spec: spec, row: r, cluster: cluster, clients: []store{cluster}}
	if err := l.prepare(ctx); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	l.servers = hostload.ReadProcesses().Children(os.Getpid())
	return l, nil
}

func startCluster(ctx context.Context, spec side.Spec, r Row) (store, error) {
	switch spec.Name {
	case side.Etcd:
		return startEtcd(ctx, spec.Etcd, r)
	case side.Postgres:
		return startPostgres(ctx, spec.Postgres, r)
	default:
		return startViewline(ctx, spec.Program(side.Viewline), r)
	}
}

// prepare makes a load ready that has only its first client.
func (l *load) prepare(ctx context.Context) error {
	if err := l.placeKeys(); err != nil {
		return err
	}
	if err := l.writeKeys(ctx); err != nil {
		return fmt.Errorf("writing the keys before the run: %w", err)
	}
	if l.row.HTTP {
		var err error
		if l.clients[0], err = startGateway(ctx, l.spec.Program(side.Viewline), l.cluster); err != nil {
			return err
		}
	}
	for len(l.clients) < min(l.row.Clients, l.row.Callers) {
		client, err := l.clients[0].connect(ctx)
		if err != nil {
			return err
		}
		l.clients = append(l.clients, client)
	}
	if err := l.addCallers(); err != nil {
		return err
	}
	return l.startWatches(ctx)
}

// placeKeys finds the shard of each key, by which the callers choose the keys of a transaction.
func (l *load) placeKeys() (err error) {
	planned := func(oid string) txn.ShardID { return l.row.Placement[KeyNumber(oid)] }
	shardOf := planned
	if v, ok := l.cluster.(*viewline); ok {
		shardOf = func(oid string) txn.ShardID { return txn.ShardID(v.clerk.ShardOf(oid)) }
	}
	l.data = bench.NewKeyspace(l.row.prefix(l.spec), l.row.Keys, shardOf)
	shards := map[txn.ShardID]bool{}
	for _, oid := range l.data.OIDs() {
		shard := shardOf(oid)
		if l.row.Placement != nil && shard != planned(oid) {
			return fmt.Errorf("%s is on shard %d, and not %d: the peer would get other keys", oid, shard, planned(oid))
		}
		shards[shard] = true
	}
	if len(shards) < l.row.spread() {
		return fmt.Errorf("a transaction must touch %d shards, but the keys are on %d", l.row.spread(), len(shards))
	}
	return nil
}

func (l *load) writeKeys(ctx context.Context) error {
	switch l.row.Kind {
	case Queue:
		return nil
	case Bounded:
		return l.cluster.(bank).openAccounts(ctx, l.data.OIDs())
	case Metadata:
		return l.tree().Fill(ctx, l.cluster.runMetadata, fillBatch)
	default:
		return fill(ctx, l.cluster, l.data.OIDs(), l.row.ValueBytes)
	}
}

// fill writes every key once.
func fill(ctx context.Context, s store, oids []string, valueBytes int) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fillers)
	random := rand.NewPCG(0, 0)
	for batch := range slices.Chunk(oids, max(1, min(fillBatch, fillBytes/valueBytes))) {
		value := benchload.Value(random, valueBytes)
		group.Go(func() error { return s.update(ctx, nil, batch, value) })
	}
	return group.Wait()
}

// Close implements side.Subject. It closes the clients, and last the one that stops the cluster.
func (l *load) Close() (err error) {
	for _, w := range l.watchers {
		w.close()
	}
	for _, client := range slices.Backward(l.clients) {
		err = errors.Join(err, client.close())
	}
	return err
}
