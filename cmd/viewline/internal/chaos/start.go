package chaos

import (
	"context"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/txn"
)

func (r *run) start(ctx context.Context, directory string) error {
	r.directory = directory
	layout, err := cluster.LocalLayout(directory, r.options.Replicas, r.options.Shards, r.options.Replicas)
	if err != nil {
		return err
	}
	layout.Backend, layout.Durability, layout.Log = r.options.Backend, r.options.Durability, r.options.Log
	if r.options.Witness {
		layout.MarkWitnesses()
	}
	r.options.configurePlacement(layout)
	if r.options.Shards >= outageShardsMin && r.options.requests(outageKind) {
		layout.History = r.options.Away + 2*time.Minute // so that watchers can resume after the outage
	}
	timeout := startTimeout
	if r.options.Spill {
		layout.Memory, timeout = spillMemory, startTimeout+ballastTimeout
	}
	if err := r.openNetwork(layout); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r.cluster, err = process.Start(limited, process.Options{
		Binary: r.options.Binary, Layout: layout, Launch: r.network.launch, Dial: r.network.dialOptions(),
	})
	if err != nil {
		return err
	}
	r.target = r.cluster
	if r.options.Moves {
		if err := r.enableMoves(limited); err != nil {
			return err
		}
	}
	if err := r.dialClerks(limited); err != nil {
		return err
	}
	r.say("Started %d coordinator replicas and %d shards of %d replicas, one process each "+
		"(backend %s, durability %s, log %s). "+
		"%d clerks transfer money between %d accounts (placement %s).",
		r.options.Replicas, r.options.Shards, r.options.Replicas,
		r.options.Backend, r.options.Durability, r.options.Log,
		r.options.Clerks, r.options.Accounts, r.options.Placement)
	return r.setUpLoad(limited)
}

// dialClerks connects the staleness checker and the clerks of the bank and register workloads.
func (r *run) dialClerks(ctx context.Context) (err error) {
	if r.checker, err = newStalenessChecker(ctx, r.target, r.clerkOptions(), func(n int) string {
		return r.options.spreadKey(n, fmt.Sprintf("staleness/%d", n))
	}); err != nil {
		return err
	}
	r.checker.moving = r.options.Moves
	for n := range r.options.Clerks {
		c, err := r.dial(ctx, n%2 == 1)
		if err != nil {
			return err
		}
		r.clerks = append(r.clerks, c)
	}
	options := r.clerkOptions()
	options.Hooks, options.Concurrency = r.hooks(), clerk.Optimistic
	r.optimistic, err = clerk.Dial(ctx, options)
	return err
}

// openNetwork creates the links, and reports their kind.
func (r *run) openNetwork(layout *cluster.Layout) error {
	var reason string
	var err error
	if r.network, reason, err = openNetwork(r.options.Partitions, layout, r.options.Seed); err != nil {
		return err
	}
	if reason != "" {
		r.result.Partitions = PartitionsProxy
		r.say("Network namespaces are not available (%s); using proxies instead.", reason)
	}
	switch r.result.Partitions {
	case PartitionsNamespaces:
		r.say("Partitions: each node has its own network namespace, and half of the clerks share another; faults drop packets between them.")
	case PartitionsProxy:
		r.say("Partitions: proxies discard data on the links within each group, and on the links of half of the clerks. " +
			"Links between groups have no faults.")
	default:
		r.say("Partitions: off; links have no faults.")
	}
	return nil
}

// clerkOptions returns the options of a clerk outside all partitions.
func (r *run) clerkOptions() clerk.Options {
	options := r.network.clerkOptions(r.target.Coordinators(), r.network.dialOptions())
	options.Identity, options.Token = r.identity, r.token
	return options
}

// dial returns a clerk for the bank and register workloads. The links of a remote clerk are subject to faults.
func (r *run) dial(ctx context.Context, isRemote bool) (*clerk.Clerk, error) {
	options := r.clerkOptions()
	options.Hooks = r.hooks()
	if isRemote {
		options.DialOptions = r.network.remoteDialOptions()
		committed := options.Hooks.Committed
		options.Hooks.Committed = func(c clerk.Committed) {
			r.remoteCommits.Add(1)
			committed(c)
		}
	}
	return clerk.Dial(ctx, options)
}

// hooks returns the hooks that count commits and conflicts, and that pass timestamps to the staleness checker.
func (r *run) hooks() clerk.Hooks {
	return clerk.Hooks{
		Committed: func(c clerk.Committed) {
			r.commits.Add(1)
			r.checker.observe(c.Attempt.TS)
		},
		Aborted: func(txn.Verdict) { r.conflicts.Add(1) },
	}
}

// configurePlacement sets the placement of a layout. With range placement, each shard has a share of the accounts and
// of the keys next to them, and each key range of the mixed workload spans two shards.
func (o *Options) configurePlacement(layout *cluster.Layout) {
	layout.Placement = o.Placement
	if o.Placement == cluster.PlacementRange {
		for _, prefix := range o.boundaryPrefixes() {
			layout.Splits = append(layout.Splits, model.Middle(prefix))
		}
	}
}

// boundaryPrefixes returns a key prefix at each boundary between two shards. The prefix sorts after the last account of
// the lower shard and after all other keys next to that account.
func (o *Options) boundaryPrefixes() (prefixes []string) {
	for i := 1; i < o.Shards; i++ {
		prefixes = append(prefixes, bank.KeyNextTo((o.Accounts*i-1)/o.Shards, "~"))
	}
	return prefixes
}

// spreadKey returns a key for name. Keys for successive values of n cover all shards.
func (o *Options) spreadKey(n int, name string) string { return bank.KeyNextTo(n%o.Accounts, name) }
