package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/manage"
)

const (
	// stepTimeout limits a step, including the repairs after it.
	stepTimeout = 3 * time.Minute
	// A fault during a command begins within faultDelayMax, and lasts up to faultDurationMax.
	faultDelayMax    = 500 * time.Millisecond
	faultDurationMax = 3 * time.Second
)

// step is a fault or a task of an operator. Its random choices depend only on the seed and on earlier steps.
type step struct {
	kind string
	take func(*joinedRun, context.Context) error
}

func joinedSteps() []step {
	steps := []step{
		{"kill-all", (*joinedRun).restartMajority},
		{"join", (*joinedRun).joinStep},
		{"drain", (*joinedRun).drain},
		{"remove", (*joinedRun).removeLost},
		{"wipe", (*joinedRun).wipe},
		{"clone", (*joinedRun).clone},
		{"address", (*joinedRun).changeAddress},
		{"upgrade", (*joinedRun).upgrade},
		{"shard-add", (*joinedRun).addShard},
		{"shard-move", (*joinedRun).moveSome},
		{"shard-remove", (*joinedRun).removeShard},
	}
	for _, kind := range machineFaults() {
		steps = append(steps, step{kind, func(j *joinedRun, ctx context.Context) error { return j.outlast(ctx, kind) }})
	}
	return append(steps, sickSteps()...)
}

// JoinedKinds returns the kinds of steps with Options.Joined.
func JoinedKinds() (kinds []string) {
	for _, s := range joinedSteps() {
		kinds = append(kinds, s.kind)
	}
	return kinds
}

// machineFaults returns the kinds that inject accepts, besides sickDiskKinds.
func machineFaults() []string {
	return []string{"kill", "stop", "partition", "full-disk", "failed-disk"}
}

// inject makes a machine faulty until heal is called.
func (j *joinedRun) inject(ctx context.Context, kind string, m *machine) (heal func() error, err error) {
	j.note("%s: %s", m.name, kind)
	if err := m.checkRunning(); err != nil {
		return nil, err
	}
	restart := func() error { return errors.Join(m.Kill(), j.Start(m)) }
	switch kind {
	case "kill":
		return restart, m.Kill()
	case "stop":
		return m.Process.Resume, m.Process.Suspend(ctx)
	case "partition":
		var links []link
		for _, other := range j.run.network.peersOf(m.id) {
			links = append(links, link{m.id, other}, link{other, m.id})
		}
		return j.run.network.heal, j.run.network.drop(links...)
	case "full-disk":
		return m.disk.free, m.disk.fill()
	case "failed-disk":
		return restart, breakWrites(m.Process.Pid())
	default:
		t, err := m.sicken(ctx, kind)
		return t.detach, err
	}
}

func (j *joinedRun) anyMachine() *machine { return j.List()[j.random.IntN(len(j.List()))] }

// outlast keeps a machine faulty until the others serve and, if there is a spare one, have replaced a node that is
// lost.
func (j *joinedRun) outlast(ctx context.Context, kind string) error {
	m := j.anyMachine()
	heal, err := j.inject(ctx, kind, m)
	if err != nil {
		return err
	}
	if err := j.awaitReported(ctx, m); err != nil {
		return err
	}
	if err := j.awaitServing(ctx); err != nil {
		return err
	}
	if len(j.List()) > joinedReplicas && (kind == "kill" || kind == "failed-disk") {
		if err := j.awaitReplaced(ctx, m); err != nil {
			return err
		}
	}
	j.note("%s: healed", m.name)
	return heal()
}

// duringFault runs a task while a random machine other than spared is briefly faulty.
func (j *joinedRun) duringFault(ctx context.Context, spared *machine, task func() error) error {
	kinds := machineFaults()
	if sick := slices.DeleteFunc(sickDiskKinds(), j.omits); len(sick) > 0 {
		kinds = append(kinds, sick[j.random.IntN(len(sick))])
	}
	others := slices.DeleteFunc(slices.Clone(j.List()), func(m *machine) bool { return m == spared })
	kind, m := kinds[j.random.IntN(len(kinds))], others[j.random.IntN(len(others))]
	delay := time.Duration(j.random.Int64N(int64(faultDelayMax)))
	duration := time.Duration(j.random.Int64N(int64(faultDurationMax)))
	if !j.supports(kind) {
		kind = "kill"
	}
	faulted := make(chan error, 1)
	go func() {
		_ = env.Sleep(ctx, env.Machine(), delay) // the task reports the end of ctx
		heal, err := j.inject(ctx, kind, m)
		if err == nil {
			_ = env.Sleep(ctx, env.Machine(), duration)
			j.note("%s: healed", m.name)
			err = heal()
		}
		faulted <- err
	}()
	return errors.Join(task(), <-faulted)
}

// restartMajority kills all nodes, and restarts all but one, which must be enough.
func (j *joinedRun) restartMajority(ctx context.Context) (err error) {
	last := j.anyMachine()
	j.note("kill all nodes, and start them without %s", last.name)
	for _, m := range j.List() {
		err = errors.Join(err, m.checkRunning(), m.Kill())
	}
	for _, m := range j.List() {
		if m != last && err == nil {
			err = j.Start(m)
		}
	}
	if err != nil {
		return err
	}
	if err := j.awaitServing(ctx); err != nil {
		return err
	}
	j.note("%s: start", last.name)
	return j.Start(last)
}

// addMachine starts an empty node. It does not wait for it.
func (j *joinedRun) addMachine() (*machine, error) {
	m, err := j.newMachine()
	if err != nil {
		return nil, err
	}
	j.note("%s: join at %s", m.name, m.Address)
	j.Replace(nil, m)
	return m, j.Start(m)
}

// makeRoom drains a machine if no further one may be added.
func (j *joinedRun) makeRoom(ctx context.Context) error {
	if len(j.List()) < machinesMax {
		return nil
	}
	if err := j.drain(ctx); err != nil {
		return err
	}
	return j.AwaitHealthy(ctx)
}

// joinDuring adds a machine, and runs a task while the planner gives it replicas.
func (j *joinedRun) joinDuring(ctx context.Context, task func() error) error {
	if err := j.makeRoom(ctx); err != nil {
		return err
	}
	m, err := j.addMachine()
	if err != nil {
		return err
	}
	return j.duringFault(ctx, m, func() error {
		if err := j.awaitRegistered(ctx, m); err != nil {
			return err
		}
		return task()
	})
}

func (j *joinedRun) joinStep(ctx context.Context) error {
	return j.joinDuring(ctx, func() error { return j.operate(ctx, "plan", "--wait", "--strict=false") })
}

func (j *joinedRun) upgrade(ctx context.Context) error {
	return j.joinDuring(ctx, func() error { return j.operate(ctx, "upgrade", "--moves") })
}

// drain drains and removes a machine, after adding one if there is none to spare.
func (j *joinedRun) drain(ctx context.Context) error {
	m := j.anyMachine()
	if len(j.List()) == joinedReplicas {
		if _, err := j.addMachine(); err != nil {
			return err
		}
	}
	err := j.duringFault(ctx, m, func() error {
		if err := j.operate(ctx, "nodes", "drain", m.Address); err != nil {
			return err
		}
		if replicas, _ := filepath.Glob(filepath.Join(m.Directory, "*", cluster.NodeFile)); len(replicas) > 0 {
			return fmt.Errorf("%w: the drain exited with 0, but these replicas remain: %v", ErrRule, replicas)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := j.operate(ctx, "nodes", "remove", m.Address); err != nil {
		return err
	}
	return errors.Join(m.awaitExit(ctx, "after its removal"), j.discard(m))
}

// removeLost destroys a machine and removes its node. If too few remain, it adds another.
func (j *joinedRun) removeLost(ctx context.Context) error {
	m := j.anyMachine()
	j.note("%s: lost for good", m.name)
	j.lostCopies.Store(1)
	if err := j.discard(m); err != nil {
		return err
	}
	if err := j.operate(ctx, "nodes", "remove", m.Address); err != nil || len(j.List()) >= joinedReplicas {
		return err
	}
	_, err := j.addMachine()
	return err
}

// wipe restarts a node with an empty directory. Without a spare machine, it must not be ready before it has replicas.
func (j *joinedRun) wipe(ctx context.Context) error {
	m := j.anyMachine()
	j.note("%s: wipe", m.name)
	j.lostCopies.Store(1)
	if err := errors.Join(m.Wipe(), j.Start(m)); err != nil {
		return err
	}
	if err := operator.Poll(ctx, func() error { return j.checkReady(ctx, m) }); err != nil {
		return fmt.Errorf("%w: %w", ErrRule, err)
	}
	for _, group := range append([]uint32{cluster.CoordinatorGroup}, j.shards...) {
		if len(j.List()) == joinedReplicas && !m.hasReplica(group) {
			return fmt.Errorf("%w: %s is ready, but has no replica of group %d", ErrRule, m.name, group)
		}
	}
	return nil
}

// copyOf returns a new machine with a copy of the directory of another, whose node must not be writing.
func (j *joinedRun) copyOf(original *machine, why string) (*machine, error) {
	m, err := j.newMachine()
	if err != nil {
		return nil, err
	}
	j.note("%s: %s %s at %s", original.name, why, m.name, m.Address)
	return m, os.CopyFS(m.Directory, os.DirFS(original.Directory))
}

// clone starts a snapshot of a running node. The clone must exit, and do so again while the original is down.
func (j *joinedRun) clone(ctx context.Context) error {
	original := j.anyMachine()
	if err := original.Process.Suspend(ctx); err != nil {
		return err
	}
	clone, err := j.copyOf(original, "cloned as")
	if err = errors.Join(err, original.Process.Resume()); err != nil {
		return err
	}
	if err := j.AwaitHealthy(ctx); err != nil { // a clone may take the place of a node that seems to have stopped
		return err
	}
	runClone := func(when string) error {
		j.note("%s: start %s", clone.name, when)
		if err := j.Start(clone); err != nil {
			return err
		}
		return clone.awaitExit(ctx, when)
	}
	if err := runClone("beside its original"); err != nil {
		return err
	}
	if err := errors.Join(original.checkRunning(), original.Kill()); err != nil {
		return err
	}
	if err := runClone("while its original is down"); err != nil {
		return err
	}
	return errors.Join(j.discard(clone), j.Start(original))
}

// changeAddress moves the directory of a stopped node to another machine.
func (j *joinedRun) changeAddress(ctx context.Context) error {
	old := j.anyMachine()
	if err := old.terminate(ctx); err != nil {
		return err
	}
	next, err := j.copyOf(old, "stopped, and moved to")
	if err != nil {
		return err
	}
	j.Replace(old, next)
	return errors.Join(j.discard(old), j.Start(next))
}

// changeShards runs a `viewline shard` command during a fault. After exit code 0, no move may be left, and the layout
// must be at the goal.
func (j *joinedRun) changeShards(ctx context.Context, command func() []string, goal func(*manage.Layout) bool) error {
	return j.duringFault(ctx, nil, func() error {
		if err := j.operateWith(ctx, command); err != nil {
			return err
		}
		layout, err := j.layout(ctx)
		if err == nil && (layout.Moving() || !goal(layout)) {
			err = fmt.Errorf("%w: the command exited with 0 before its goal: %+v", ErrRule, layout.Shards)
		}
		return err
	})
}

func slotsOf(layout *manage.Layout, shard uint32) int {
	if at := slices.IndexFunc(layout.Shards, func(s manage.Shard) bool { return s.ID == shard }); at >= 0 {
		return layout.Shards[at].Slots
	}
	return 0
}

func (j *joinedRun) addShard(ctx context.Context) error {
	if len(j.shards) >= shardsMax {
		if err := j.removeShard(ctx); err != nil {
			return err
		}
		if err := j.AwaitHealthy(ctx); err != nil {
			return err
		}
	}
	// The id is not known in advance: the planner replaces a new shard whose founder is lost.
	added := func(layout *manage.Layout) (ids []uint32) {
		for _, shard := range layout.Shards {
			if !shard.Removing && !slices.Contains(j.shards, shard.ID) {
				ids = append(ids, shard.ID)
			}
		}
		return ids
	}
	return j.changeShards(ctx, func() []string {
		// The command is not idempotent, and an attempt that failed may have added the shard.
		if layout, err := j.layout(ctx); err == nil && len(added(layout)) > 0 {
			return []string{"shard", "rebalance"}
		}
		return []string{"shard", "add"}
	}, func(layout *manage.Layout) bool {
		ids := added(layout)
		j.shards = append(j.shards, ids...)
		return len(ids) == 1 && slotsOf(layout, ids[0]) >= placement.SlotCount/len(j.shards)
	})
}

func (j *joinedRun) moveSome(ctx context.Context) error {
	const count = placement.SlotCount / movedRatio
	first, to := j.random.IntN(placement.SlotCount-count), j.shards[j.random.IntN(len(j.shards))]
	return j.changeShards(ctx, func() []string {
		return []string{"shard", "move", "--slots", fmt.Sprintf("%d-%d", first, first+count-1), "--to", fmt.Sprint(to)}
	}, func(layout *manage.Layout) bool { return slotsOf(layout, to) >= count })
}

func (j *joinedRun) removeShard(ctx context.Context) error {
	if len(j.shards) == 1 {
		if err := j.addShard(ctx); err != nil {
			return err
		}
		if err := j.AwaitHealthy(ctx); err != nil {
			return err
		}
	}
	at := j.random.IntN(len(j.shards))
	removed := j.shards[at]
	j.shards = slices.Delete(j.shards, at, at+1)
	return j.changeShards(ctx, func() []string { return []string{"shard", "remove", strconv.Itoa(int(removed))} },
		func(layout *manage.Layout) bool { return slotsOf(layout, removed) == 0 })
}
