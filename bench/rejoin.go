package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/internal/verify/process"
)

const (
	// rejoinShard is the shard whose backup is measured.
	rejoinShard = 1
	// The backup misses one put for each missedValueBytes of Options.MissedBytes.
	missedValueBytes = 16 << 10
	missedWriters    = 64
	// rejoinPollPeriod is the resolution of the times. Each poll takes CPU time from the replica.
	rejoinPollPeriod = 10 * time.Millisecond
	rejoinTimeout    = 5 * time.Minute
)

// allowsRejoin reports whether a backup can fail alone, can be set up again without a certificate or a proxy, and gets
// a part of the keys of any prefix.
func (o OwnOptions) allowsRejoin() bool {
	hasSpareReplica := o.Replicas == 0 || o.Replicas >= 3
	return hasSpareReplica && !o.Together && !o.TLS && o.Regions == nil && !o.Cuttable && o.Ranged == 0
}

// measureRejoin sets a result's CatchUp and Recovery. The cluster must be healthy, and have no other writers.
func (c *Cluster) measureRejoin(ctx context.Context, result *Result) error {
	ctx, cancel := context.WithTimeoutCause(ctx, rejoinTimeout, fmt.Errorf("not within %v", rejoinTimeout))
	defer cancel()
	primary, err := c.cluster.Primary(ctx, rejoinShard)
	if err != nil {
		return err
	}
	nodes := c.cluster.Nodes(rejoinShard)
	backup := nodes[(slices.Index(nodes, primary)+1)%len(nodes)]
	if err := c.cluster.Kill(backup); err != nil {
		return err
	}
	if err := c.writeMissed(ctx, result.Options); err != nil {
		return fmt.Errorf("write while %v is down: %w", backup, err)
	}
	status := c.statusOf(ctx, primary)
	if status.Error != "" {
		return fmt.Errorf("%w: %v: %s", ErrUnmeasured, primary, status.Error)
	}
	shard := counters.OfShard(status.Counters)
	if shard.Spilled { // its size is then only an estimate
		return fmt.Errorf("%w: MissedBytes must fit in the memory of the shard", ErrOptions)
	}
	size := shard.LogicalBytes
	if result.CatchUp, err = c.timeCatchUp(ctx, backup, size); err != nil {
		return fmt.Errorf("catch-up of %v: %w", backup, err)
	}
	if result.Recovery, err = c.timeRecovery(ctx, backup, size); err != nil {
		return fmt.Errorf("recovery of %v: %w", backup, err)
	}
	err = operator.Poll(ctx, func() error {
		return operator.CompareStates(operator.SurveyStates(ctx, []cluster.Group{c.rejoinGroup()}))
	})
	if errors.Is(err, operator.ErrDiverged) {
		return fmt.Errorf("%w: %w", ErrNotSerializable, err)
	}
	return err
}

// writeMissed adds Options.MissedBytes of values to the shard. They are outside the run's keys and its history.
func (c *Cluster) writeMissed(ctx context.Context, o Options) error {
	writer, err := c.Dial(ctx, clerk.Hooks{})
	if err != nil {
		return err
	}
	defer func() { _ = writer.Close() }()
	value := make([]byte, missedValueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	puts, ctx := errgroup.WithContext(ctx)
	puts.SetLimit(missedWriters)
	prefix := NewPrefix()
	for i, left := 0, o.MissedBytes; left > 0 && ctx.Err() == nil; i++ {
		key := oidOf(prefix, i)
		if writer.ShardOf(key) != rejoinShard {
			continue
		}
		part := value[:min(left, missedValueBytes)]
		left -= uint64(len(part))
		puts.Go(func() error { return retryOverloaded(ctx, func() error { return writer.Put(ctx, key, part) }) })
	}
	return puts.Wait()
}

// refill restarts a backup, and waits until it has data of this size. began is when the first data arrived. The time
// before that is mostly the others' random backoff between connection attempts, which would hide any difference.
func (c *Cluster) refill(ctx context.Context, backup process.Node, size uint64) (began time.Time, err error) {
	if err := c.cluster.Restart(backup); err != nil {
		return began, err
	}
	err = c.await(ctx, backup, func(r cluster.Replica) bool {
		// Replica.Applied would favor Raft, for which it includes the operations that are only queued.
		hasData := counters.OfShard(r.Counters).LogicalBytes >= size
		if began.IsZero() && (hasData || counters.OfReplication(r.Counters).BytesReceived >= missedValueBytes) {
			began = time.Now()
		}
		return hasData
	})
	return began, err
}

// timeCatchUp times a backup that is down until it is normal, with data of this size.
func (c *Cluster) timeCatchUp(ctx context.Context, backup process.Node, size uint64) (time.Duration, error) {
	began, err := c.refill(ctx, backup, size)
	if err != nil {
		return 0, err
	}
	err = c.await(ctx, backup, isNormal)
	return time.Since(began), err
}

// timeRecovery deletes a backup's data, and times it until it is a member again, with data of this size.
func (c *Cluster) timeRecovery(ctx context.Context, backup process.Node, size uint64) (time.Duration, error) {
	address := c.cluster.Address(backup)
	if err := c.cluster.Kill(backup); err != nil {
		return 0, err
	}
	if err := os.RemoveAll(filepath.Join(c.directory, backup.String(), "data")); err != nil {
		return 0, err
	}
	_, err := cluster.Join(ctx, cluster.JoinOptions{
		Groups: c.cluster.Groups(), Group: backup.Group, Replica: backup.Replica, Address: address, Parent: c.directory,
	})
	if err != nil {
		return 0, err
	}
	// ChangeMembers would also wait for the learner, but its polls back off, which would add to the time.
	began, err := c.refill(ctx, backup, size)
	if err != nil {
		return 0, err
	}
	change := operator.Change{Add: []string{address}, Remove: []uint32{backup.Replica}, AllowSameID: true}
	changed, err := operator.ChangeMembers(ctx, c.rejoinGroup(), change, operator.ChangeOptions{})
	if err != nil {
		return 0, err
	}
	err = c.await(ctx, backup, func(r cluster.Replica) bool { return r.Epoch >= changed.Epoch && isNormal(r) })
	return time.Since(began), err
}

func isNormal(r cluster.Replica) bool { return r.Status == "normal" }

// await polls a replica at a fixed rate until its status meets a condition.
func (c *Cluster) await(ctx context.Context, node process.Node, isMet func(cluster.Replica) bool) error {
	for {
		r := c.statusOf(ctx, node)
		if isMet(r) {
			return nil
		}
		if r.Failure != "" {
			return errors.New(r.Failure)
		}
		if !env.Pause(ctx, rejoinPollPeriod) {
			return fmt.Errorf("%w; its last status was %q", ctxerr.Cause(ctx), r.Status+r.Error)
		}
	}
}

func (c *Cluster) statusOf(ctx context.Context, node process.Node) cluster.Replica {
	group := c.rejoinGroup()
	group.Members = []cluster.GroupMember{{Replica: node.Replica, Address: c.cluster.Address(node)}}
	return operator.Survey(ctx, []cluster.Group{group})[0]
}

func (c *Cluster) rejoinGroup() cluster.Group { return c.cluster.Groups()[rejoinShard] }
