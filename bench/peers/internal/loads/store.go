package loads

import (
	"context"
	"errors"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
	"github.com/viewline/viewline/recipes/queue"
)

// store is a running cluster of one system, with a client.
type store interface {
	put(ctx context.Context, oid string, value []byte) error
	// get is linearizable.
	get(ctx context.Context, oid string) error
	// enqueueDequeue adds an item to the cluster's queue and takes one.
	enqueueDequeue(ctx context.Context, item []byte) error
	// update reads and writes in one transaction.
	update(ctx context.Context, reads, writes []string, value []byte) error
	// scan reads up to limit keys in order, starting at from, in a snapshot that includes all acknowledged writes.
	scan(ctx context.Context, from string, limit int) error
	// runMetadata is a metadata.Transact.
	runMetadata(ctx context.Context, o metadata.Operation) (int64, error)
	// connect returns another client of the same cluster, whose close leaves the cluster running.
	connect(ctx context.Context) (store, error)
	// close stops the cluster and removes its data.
	close() error
}

// queueName is the key prefix of the queue's items.
const queueName = "queue/"

// viewline is a store.
type viewline struct {
	cluster *bench.Cluster // nil in a further client
	target  bench.Target
	clerk   *clerk.Clerk
	queue   *queue.Queue
}

func startViewline(ctx context.Context, program string, r Row) (_ store, err error) {
	v := &viewline{}
	defer func() {
		if err != nil {
			err = errors.Join(err, v.close())
		}
	}()
	if v.cluster, err = bench.StartCluster(ctx, program, r.clusterOptions()); err != nil {
		return nil, err
	}
	v.target = v.cluster.Target
	options := benchload.ClerkOptions{ConsistentReads: r.ConsistentReads}
	if r.Speculative {
		options.Concurrency = string(bench.Dependencies)
	}
	v.target.Dial = benchload.WithOptions(v.target.Dial, options)
	return v, v.dial(ctx)
}

func (v *viewline) dial(ctx context.Context) (err error) {
	if v.clerk, err = v.target.Dial(ctx, clerk.Hooks{}); err == nil {
		v.queue, err = queue.New(v.clerk, queueName)
	}
	return err
}

func (v *viewline) connect(ctx context.Context) (store, error) {
	other := &viewline{target: v.target}
	if err := other.dial(ctx); err != nil {
		return nil, errors.Join(err, other.close())
	}
	return other, nil
}

func (v *viewline) put(ctx context.Context, oid string, value []byte) error {
	return v.clerk.Put(ctx, oid, value)
}

func (v *viewline) get(ctx context.Context, oid string) error {
	_, err := v.clerk.Get(ctx, oid)
	return err
}

func (v *viewline) enqueueDequeue(ctx context.Context, item []byte) error {
	if err := v.queue.Add(ctx, item); err != nil {
		return err
	}
	return v.queue.Take(ctx, func(*clerk.Txn, []byte) error { return nil })
}

func (v *viewline) update(ctx context.Context, reads, writes []string, value []byte) error {
	return benchload.Update(ctx, v.clerk, reads, writes, func() []byte { return value })
}

func (v *viewline) close() (err error) {
	if v.clerk != nil {
		err = v.clerk.Close()
	}
	if v.cluster != nil {
		err = errors.Join(err, v.cluster.Close())
	}
	return err
}
