package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/testkit/workload"
	"github.com/viewline/viewline/txn"
)

// runWorkloads moves directories and transfers money while it kills and restarts primaries.
func (d *demo) runWorkloads(ctx context.Context) error {
	began, commits, conflicts := time.Now(), d.commits.Load(), d.conflicts.Load()
	driver := workload.NewDriver(ctx)
	driver.Start(d.ledger.Step, workload.Options{Clerks: d.clerks, Clients: 2 * clerkCount, Seed: d.options.Seed, Timeout: transferTimeout})
	driver.Start(d.mover.Step, workload.Options{Clerks: d.clerks, Timeout: healthyTimeout})
	err := errors.Join(d.killPrimaries(ctx), driver.Finish())
	d.result.WorkloadTime = time.Since(began)
	d.result.Commits, d.result.Conflicts = d.commits.Load()-commits, d.conflicts.Load()-conflicts
	d.result.Moves = d.mover.Moves()
	if err != nil {
		return err
	}
	d.say("Meanwhile, clerks moved %d directories and transferred money across both shards: %d commits in %s (%.0f/s), %d retries after conflicts.",
		d.result.Moves, d.result.Commits, seconds(d.result.WorkloadTime), float64(d.result.Commits)/d.result.WorkloadTime.Seconds(), d.result.Conflicts)
	if err := d.ledger.Check(ctx, d.clerks[0]); err != nil {
		return err
	}
	audit := d.ledger.Audit()
	d.result.Audit = audit
	d.say("Audited the money: the total is still %d in %d accounts; all %d committed transfers are stored on both shards, and none of the %d aborted ones is.",
		audit.Total, audit.Accounts, audit.Committed+audit.UnknownCommitted, audit.Aborted+audit.UnknownAborted)
	return nil
}

// killPrimaries kills the primary of a shard, and then that of the coordinator.
func (d *demo) killPrimaries(ctx context.Context) error {
	for _, group := range []uint32{1, cluster.CoordinatorGroup} {
		if err := env.Sleep(ctx, env.Machine(), faultInterval); err != nil {
			return err
		}
		primary, err := d.cluster.Primary(ctx, group)
		if err != nil {
			return err
		}
		if err := d.cluster.Kill(primary); err != nil {
			return err
		}
		limited, cancel := context.WithTimeout(ctx, commitTimeout)
		after, err := d.ledger.NextCommit(txn.ShardID(group))(limited)
		cancel()
		if err != nil {
			return fmt.Errorf("demo: after the kill of %v: %w", primary, err)
		}
		d.result.Kills = append(d.result.Kills, Kill{Node: primary.String(), NextCommit: after})
		d.say("Killed the primary %v (SIGKILL): its group committed again after %d ms. Restarted the replica.",
			primary, after.Milliseconds())
		if err := d.cluster.Restart(primary); err != nil {
			return err
		}
		limited, cancel = context.WithTimeout(ctx, healthyTimeout)
		err = d.cluster.AwaitWhole(limited)
		cancel()
		if err != nil {
			return err
		}
	}
	return env.Sleep(ctx, env.Machine(), faultInterval)
}
