package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

// The size of the demo.
const (
	coordinators = 3
	shards       = 2
	replicas     = 3
	clerkCount   = 4
	accounts     = 200
	movesMax     = 40
	treeName     = "demo"
	listingName  = "files"
)

// Timeouts. They are generous, so that a slow machine does not fail the demo.
const (
	startTimeout   = 30 * time.Second
	commitTimeout  = 30 * time.Second
	healthyTimeout = 60 * time.Second
	// transferTimeout limits one transfer. A transfer that times out is audited like any other.
	transferTimeout = 10 * time.Second
	// faultInterval is how long the workloads run without a fault before and after each kill.
	faultInterval = time.Second
)

// demo is the state of one run.
type demo struct {
	options   Options
	began     time.Time
	result    Result
	cluster   *process.Cluster
	clerks    []*clerk.Clerk
	tree      *listing.Mirror
	source    *listing.Source
	mover     *mover
	ledger    *bank.Ledger
	commits   atomic.Uint64
	conflicts atomic.Uint64
}

// Run runs the demo in a temporary directory. At the end it removes the directory and all processes. If something
// failed, and not because ctx ended, the directory is kept and the error names it. If a check failed, the error is
// listing.ErrDiffers or bank.ErrAudit.
func Run(ctx context.Context, options Options) (Result, error) {
	if err := options.Validate(); err != nil {
		return Result{}, err
	}
	d := &demo{options: options, began: time.Now()}
	directory, err := os.MkdirTemp("", "viewline-demo-")
	if err != nil {
		return Result{}, fmt.Errorf("demo: %w", err)
	}
	err = errors.Join(d.run(ctx, directory), d.close())
	if err != nil && ctx.Err() == nil {
		return d.result, fmt.Errorf("%w\nthe nodes' data and logs stay in %s", err, directory)
	}
	return d.result, errors.Join(err, os.RemoveAll(directory))
}

func (d *demo) run(ctx context.Context, directory string) error {
	if err := d.start(ctx, directory); err != nil {
		return err
	}
	if d.options.Interact != nil {
		return d.interact(ctx)
	}
	for _, act := range []func(context.Context) error{d.load, d.runWorkloads, d.check} {
		if err := act(ctx); err != nil {
			return err
		}
	}
	d.result.Took = time.Since(d.began)
	if d.options.Ready != nil {
		d.options.Ready(d.cluster.Coordinators(), directory)
		<-ctx.Done()
	}
	return nil
}

func (d *demo) say(format string, arguments ...any) {
	if d.options.Say != nil {
		d.options.Say(fmt.Sprintf(format, arguments...))
	}
}

func (d *demo) start(ctx context.Context, directory string) error {
	began := time.Now()
	layout, err := cluster.LocalLayout(directory, coordinators, shards, replicas)
	if err != nil {
		return err
	}
	layout.Backend = cmp.Or(d.options.Backend, cluster.BackendVR)
	layout.TLS = d.options.TLS
	limited, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	processes := process.Options{Binary: d.options.Binary, Layout: layout}
	if d.options.Ready != nil {
		processes.Arguments = []string{"--admin", "127.0.0.1:0"} // so that the user can look at the metrics
	}
	if d.cluster, err = process.Start(limited, processes); err != nil {
		return err
	}
	for range clerkCount {
		c, err := clerk.Dial(limited, clerk.Options{Coordinators: d.cluster.Coordinators(), Identity: d.cluster.Identity(), Hooks: clerk.Hooks{
			Committed: func(clerk.Committed) { d.commits.Add(1) },
			Aborted:   func(txn.Verdict) { d.conflicts.Add(1) },
		}})
		if err != nil {
			return err
		}
		d.clerks = append(d.clerks, c)
	}
	d.result.Start = time.Since(began)
	d.say("Started %d coordinator replicas and %d shards of %d replicas, one process each, with backend %s, in %s.",
		coordinators, shards, replicas, layout.Backend, seconds(d.result.Start))
	if d.options.Ready != nil || d.options.Interact != nil {
		d.say("You can use it already, in another terminal:\n  export VIEWLINE_COORDINATORS=%s", strings.Join(d.cluster.Coordinators(), ","))
		if identity := d.cluster.Identity(); identity != "" {
			d.say("  export VIEWLINE_IDENTITY=%s", identity)
		}
	}
	return nil
}

func (d *demo) load(ctx context.Context) (err error) {
	if d.source, err = listing.Open(d.options.Tree); err != nil {
		return err
	}
	if d.tree, err = listing.NewMirror(d.clerks[0], treeName, listingName); err != nil {
		return err
	}
	moves, err := d.source.PlanMoves(movesMax, d.options.Seed)
	if err != nil {
		return err
	}
	total, err := d.source.Count()
	if err != nil {
		return err
	}
	progress := func(done listing.Report) {
		if d.options.Progress != nil {
			d.options.Progress(done, total)
		}
	}
	began := time.Now()
	if d.result.Load, err = d.tree.Load(ctx, d.source, listing.LoadOptions{Progress: progress}); err != nil {
		return err
	}
	d.result.Loaded = time.Since(began)
	load := d.result.Load
	d.say("Stored %s in a metadata tree: %d directories and %d files with their SHA-256, %d transactions in %s (%.0f/s).",
		d.options.Tree, load.Directories, load.Files, load.Transactions, seconds(d.result.Loaded),
		float64(load.Transactions)/d.result.Loaded.Seconds())
	d.mover, d.ledger = newMover(d.tree, d.source, moves), bank.NewLedger(accounts)
	if err := d.mover.Setup(ctx, d.clerks[0]); err != nil {
		return fmt.Errorf("demo: after the load: %w", err)
	}
	return d.ledger.Setup(ctx, d.clerks[0])
}

func (d *demo) check(ctx context.Context) error {
	if err := d.mover.Check(ctx, d.clerks[0]); err != nil {
		return fmt.Errorf("demo: verify the tree %w", err)
	}
	report := d.mover.Report()
	d.say("Verified the tree with all moves applied: %d directories, %d files and %d links match.",
		report.Directories, report.Files, report.Links)
	again, err := d.tree.Load(ctx, d.source, listing.LoadOptions{})
	if err != nil {
		return err
	}
	if again.Transactions != 0 {
		return fmt.Errorf("%w: storing the unchanged tree again took %d write transactions", listing.ErrDiffers, again.Transactions)
	}
	d.say("Reverted the moves: the stored tree matches the directory, and loading it again wrote nothing.")
	return nil
}

// close closes the clerks and the processes.
func (d *demo) close() error {
	var err error
	for _, c := range d.clerks {
		err = errors.Join(err, c.Close())
	}
	if d.cluster != nil {
		err = errors.Join(err, d.cluster.Close())
	}
	return err
}

func seconds(took time.Duration) string { return fmt.Sprintf("%.1f s", took.Seconds()) }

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
		err = d.cluster.AwaitHealthy(limited)
		cancel()
		if err != nil {
			return err
		}
	}
	return env.Sleep(ctx, env.Machine(), faultInterval)
}
