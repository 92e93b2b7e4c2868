package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/txn"
)

// healFunc heals a fault and records its effects in done.
type healFunc func(ctx context.Context, nodes []process.Node, done *Fault) error

// fault describes how to inject and heal one fault in a group.
type fault struct {
	kind  string
	name  string
	group uint32
	// inject returns the affected nodes.
	inject func(ctx context.Context, group uint32) ([]process.Node, error)
	heal   healFunc
	// blocking means that no transaction can commit on the group until the fault is healed.
	blocking bool
}

// faults returns the requested faults of one round.
func (r *run) faults(round int) []fault {
	all := r.allFaults(round)
	if r.options.Shards >= outageShardsMin {
		all = append(all, r.outageFault())
	}
	return r.requested(all)
}

func (r *run) requested(faults []fault) []fault {
	return slices.DeleteFunc(faults, func(f fault) bool { return !r.options.requests(f.kind) })
}

// allFaults returns the faults of a round: in a fixed order for the first round, which every run has, and shuffled
// after that. Later rounds combine process faults with slow links, and link faults with a failed backup if the group
// can survive both.
func (r *run) allFaults(round int) []fault {
	all, members := r.processFaults(), r.memberFaults(round)
	switch r.result.Partitions {
	case PartitionsOff:
		return append(all, members...)
	case PartitionsProxy:
		members = nil // new replicas have no proxies, so membership changes come at the end of the run
	}
	links := r.linkFaults(round)
	if round == 0 {
		return slices.Concat(all, links, members)
	}
	for i := range all {
		all[i] = r.withSlowLinks(all[i])
	}
	if r.options.Replicas >= twoFaultsMin {
		for i := range links {
			links[i] = r.withBackupDown(links[i])
		}
	}
	all = slices.Concat(all, links, members)
	r.random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// processFaults returns the faults that kill, terminate or stop processes.
func (r *run) processFaults() []fault {
	var all []fault
	for _, shard := range r.cluster.Shards() {
		all = append(all, fault{kind: "kill", name: fmt.Sprintf("kill -9 of shard %d's primary", shard), group: shard, inject: r.killPrimary, heal: r.restart})
	}
	all = append(all, fault{kind: "kill", name: "kill -9 of the coordinator's primary", group: cluster.CoordinatorGroup, inject: r.killPrimary, heal: r.restart})
	shards := r.cluster.Shards()
	last := shards[len(shards)-1]
	ofAll := fault{kind: "kill-all", name: fmt.Sprintf("kill -9 of all of shard %d", last), group: last, inject: r.killAll, heal: r.restart, blocking: true}
	if r.options.Durability != "sync" {
		ofAll.kind, ofAll.name, ofAll.inject = "end-all", fmt.Sprintf("SIGTERM of all of shard %d", last), r.terminateAll
	}
	return append(all, ofAll,
		fault{kind: "end", name: fmt.Sprintf("SIGTERM of shard %d's primary", last), group: last, inject: r.terminatePrimary, heal: r.restart},
		fault{kind: "stop", name: fmt.Sprintf("SIGSTOP of shard %d's primary", shards[0]), group: shards[0], inject: r.stopPrimary, heal: r.continueAndProbe},
		fault{kind: "stop", name: "SIGSTOP of the coordinator's primary", group: cluster.CoordinatorGroup, inject: r.stopPrimary, heal: r.continueAndProbe})
}

// injectAndHeal injects one fault, measures the time to the next commit, heals the fault, and waits until the cluster
// is healthy and has committed enough transactions.
func (r *run) injectAndHeal(ctx context.Context, f fault) error {
	nodes, err := f.inject(ctx, f.group)
	if err != nil {
		return err
	}
	before := r.ledger.Counts().Committed
	next := r.ledger.NextCommit(txn.ShardID(f.group))
	done := Fault{Kind: f.kind, Name: f.name}
	for _, node := range nodes {
		done.Nodes = append(done.Nodes, node.String())
	}
	if f.blocking {
		if err := f.heal(ctx, nodes, &done); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	done.NextCommit, err = next(limited)
	cancel()
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrStuck, f.name, err)
	}
	if !f.blocking {
		if err := f.heal(ctx, nodes, &done); err != nil {
			return err
		}
	}
	limited, cancel = context.WithTimeout(ctx, healthyTimeout)
	defer cancel()
	if err := r.cluster.AwaitHealthy(limited); err != nil {
		return fmt.Errorf("chaos: after %s: %w", f.name, err)
	}
	err = operator.Poll(limited, func() error {
		if done.Commits = r.ledger.Counts().Committed - before; done.Commits < 2*commitsAfterFaultMin {
			return fmt.Errorf("%w: %d commits after %s", ErrVoid, done.Commits, f.name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := errors.Join(r.ledger.Resolve(limited, r.clerks[0]), r.mixed.Resolve(limited, r.mixedClerks[0])); err != nil {
		return err
	}
	r.result.Faults = append(r.result.Faults, done)
	r.result.Kinds[done.Kind]++
	r.say("%s.", done.describe())
	return nil
}

// describe returns the progress message for a fault.
func (f *Fault) describe() string {
	text := fmt.Sprintf("%s (%s): next commit after %d ms", f.Name, strings.Join(f.Nodes, ", "), f.NextCommit.Milliseconds())
	if f.Probes() > 0 {
		text += fmt.Sprintf("; the deposed primary got %d direct requests, rejected %d and served %d, "+
			"and clerks did %d reads meanwhile; none was stale", f.Probes(), f.Refused, f.Answered, f.Gets)
	}
	if f.Changed > 0 {
		text += fmt.Sprintf("; the membership change took %d ms", f.Changed.Milliseconds())
	}
	if f.Repeated > 0 {
		text += fmt.Sprintf(" and %d retries", f.Repeated)
	}
	if f.Kept > 0 {
		text += fmt.Sprintf("; the other shards kept %.0f %% of their throughput (minimum %.0f %%)", 100*f.Kept, 100*keptMin)
	}
	if f.Effects > 0 {
		text += fmt.Sprintf("; %d %s", f.Effects, f.EffectsUnit)
	}
	return text
}

func (r *run) killPrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	return r.onPrimary(ctx, group, r.cluster.Kill)
}

func (r *run) killAll(_ context.Context, group uint32) ([]process.Node, error) {
	nodes := r.cluster.Nodes(group)
	return nodes, onEach(nodes, r.cluster.Kill)
}

// terminatePrimary shuts a primary down gracefully, so that it first transfers its role.
func (r *run) terminatePrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	return r.onPrimary(ctx, group, func(primary process.Node) error { return r.terminate(ctx, primary) })
}

// terminateAll shuts all nodes of a group down gracefully, at the same time.
func (r *run) terminateAll(ctx context.Context, group uint32) ([]process.Node, error) {
	nodes := r.cluster.Nodes(group)
	var all errgroup.Group
	for _, node := range nodes {
		all.Go(func() error { return r.terminate(ctx, node) })
	}
	return nodes, all.Wait()
}

func (r *run) terminate(ctx context.Context, node process.Node) error {
	limited, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	return r.cluster.Terminate(limited, node)
}

func (r *run) restart(_ context.Context, nodes []process.Node, _ *Fault) error {
	return onEach(nodes, r.cluster.Restart)
}

// onEach applies an action to nodes, until it fails.
func onEach(nodes []process.Node, action func(process.Node) error) error {
	for _, node := range nodes {
		if err := action(node); err != nil {
			return err
		}
	}
	return nil
}

// onPrimary applies an action to a group's primary, and returns that node.
func (r *run) onPrimary(ctx context.Context, group uint32, action func(process.Node) error) ([]process.Node, error) {
	primary, err := r.cluster.Primary(ctx, group)
	if err != nil {
		return nil, err
	}
	return []process.Node{primary}, action(primary)
}

// primaryWithProbe finds a primary and opens a probe to it. probeDeposed closes the probe.
func (r *run) primaryWithProbe(ctx context.Context, group uint32) (process.Node, error) {
	primary, err := r.cluster.Primary(ctx, group)
	if err != nil {
		return primary, err
	}
	r.probe, err = r.checker.openProbe(ctx, r.cluster.Address(primary), group, r.network.dialOptions())
	return primary, err
}

// stopPrimary opens a probe to a primary and stops the process. continueAndProbe heals this fault.
func (r *run) stopPrimary(ctx context.Context, group uint32) ([]process.Node, error) {
	primary, err := r.primaryWithProbe(ctx, group)
	if err != nil {
		return nil, err
	}
	return []process.Node{primary}, r.cluster.Stop(ctx, primary)
}

// continueAndProbe continues a stopped primary after another replica has taken over, and probes it. The first requests
// are already in its socket buffers while it still believes that it is the primary.
func (r *run) continueAndProbe(ctx context.Context, nodes []process.Node, done *Fault) error {
	return r.probeDeposed(ctx, nodes[0], done, func() error { return r.cluster.Continue(nodes[0]) })
}

// probeDeposed sends requests directly to a deposed primary, and calls resume when the first requests have been sent.
// The responses must reflect every write that was acknowledged before the requests.
func (r *run) probeDeposed(ctx context.Context, primary process.Node, done *Fault, resume func() error) (err error) {
	defer func() {
		err = errors.Join(err, r.probe.close())
		r.probe = nil
	}()
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err := r.awaitDeposed(limited, primary); err != nil {
		return err
	}
	if err := r.checker.awaitWrites(limited, time.Now()); err != nil {
		return err
	}
	for range probesInFlight {
		if err := r.probe.send(limited); err != nil {
			return err
		}
	}
	before := r.checker.gets.Load()
	if err := resume(); err != nil {
		return err
	}
	if err := r.probe.finish(limited); err != nil {
		return err
	}
	done.Probed, done.Answered, done.Refused = true, r.probe.answered, r.probe.refused
	// Clerks may still use the old primary, so their reads are checked too.
	return operator.Poll(limited, func() error {
		if done.Gets = int(r.checker.gets.Load() - before); done.Gets < probesMin {
			return fmt.Errorf("%w: %d reads since the deposed primary resumed, need %d", ErrVoid, done.Gets, probesMin)
		}
		if err := errors.Join(r.loadErr, r.driver.Err()); err != nil {
			return operator.Final{Err: err}
		}
		return nil
	})
}

// awaitDeposed waits until another replica has replaced a primary.
func (r *run) awaitDeposed(ctx context.Context, old process.Node) error {
	return operator.Poll(ctx, func() error {
		primary, err := r.cluster.Primary(ctx, old.Group)
		if err == nil && primary == old {
			err = fmt.Errorf("chaos: %v is still primary", old)
		}
		return err
	})
}

const (
	// twoFaultsMin is the number of replicas with which a group survives two faults.
	twoFaultsMin = 5
	// slowChance: during a process fault, one link in slowChance is slow.
	slowChance = 4
)

// withSlowLinks extends a process fault so that random links of all groups are slow while it lasts.
func (r *run) withSlowLinks(f fault) fault {
	inject, heal := f.inject, f.heal
	f.name += ", some links slow"
	f.inject = func(ctx context.Context, group uint32) ([]process.Node, error) {
		for _, l := range r.network.all() {
			if r.random.IntN(slowChance) == 0 {
				r.network.set(l, faultproxy.Slow(r.random))
			}
		}
		return inject(ctx, group)
	}
	f.heal = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		return errors.Join(heal(ctx, nodes, done), r.network.heal())
	}
	return f
}

// withBackupDown extends a link fault so that a backup of the group is down while it lasts. A split is left unchanged,
// because the group could not survive both.
func (r *run) withBackupDown(f fault) fault {
	if f.kind == "split" {
		return f
	}
	inject, heal := f.inject, f.heal
	f.name += ", a backup down"
	f.inject = func(ctx context.Context, group uint32) ([]process.Node, error) {
		primary, err := r.cluster.Primary(ctx, group)
		if err != nil {
			return nil, err
		}
		others := r.others(primary)
		r.victim = others[r.random.IntN(len(others))]
		if err := r.cluster.Kill(r.victim); err != nil {
			return nil, err
		}
		return inject(ctx, group)
	}
	f.heal = func(ctx context.Context, nodes []process.Node, done *Fault) error {
		done.Nodes = append(done.Nodes, r.victim.String()+" down")
		err := errors.Join(heal(ctx, nodes, done), r.cluster.Restart(r.victim))
		r.victim = process.Node{}
		return err
	}
	return f
}

// others returns the other replicas of a node's group, without the one that was killed as an additional fault.
func (r *run) others(node process.Node) []process.Node {
	return slices.DeleteFunc(r.cluster.Nodes(node.Group), func(other process.Node) bool { return other == node || other == r.victim })
}

// Kinds returns the names of all kinds of faults. The part before a hyphen is the name of a family.
func Kinds() []string {
	kinds := []string{"kill", "kill-all", "end", "end-all", "stop", "alone", "one-way", "split", "pair", "slow", "corrupting", "stall", "broken"}
	for _, family := range []string{"clerks", "coordinator", "shards"} {
		for _, m := range linkModes() {
			kinds = append(kinds, family+"-"+string(m))
		}
	}
	return append(kinds, "replace", "replace-primary", "replace-coordinator", "grow", "wipe", outageKind)
}

// isProcessFault reports whether a kind of fault affects only processes.
func isProcessFault(kind string) bool {
	return slices.ContainsFunc([]string{"kill", "end", "stop"}, func(family string) bool { return matches(kind, family) })
}

// matches reports whether a kind has the given name or belongs to the given family.
func matches(kind, asked string) bool {
	return kind == asked || strings.HasPrefix(kind, asked+"-")
}

// requests reports whether the options select a kind of fault. An empty Kinds selects all.
func (o *Options) requests(kind string) bool {
	return len(o.Kinds) == 0 || slices.ContainsFunc(o.Kinds, func(asked string) bool { return matches(kind, asked) })
}

func (o *Options) validateKinds() error {
	kinds := Kinds()
	if o.Joined {
		kinds = JoinedKinds()
	}
	for _, asked := range o.Kinds {
		if !slices.ContainsFunc(kinds, func(kind string) bool { return matches(kind, asked) }) {
			return fmt.Errorf("%w: unknown kind of fault %q; the kinds are %s", ErrOptions, asked, strings.Join(kinds, ", "))
		}
	}
	return nil
}

// missingKind returns a requested kind of fault that was never injected, or "".
func (r *Result) missingKind(wanted []string) string {
	for _, asked := range wanted {
		had := false
		for kind, times := range r.Kinds {
			had = had || times > 0 && matches(kind, asked)
		}
		if !had {
			return asked
		}
	}
	return ""
}
