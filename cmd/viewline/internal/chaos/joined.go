package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/manage"
)

const (
	// joinedReplicas is the size of every group, and so the smallest number of machines.
	joinedReplicas = 3
	machinesMax    = 5
	shardsMax      = 4
	joinedUser     = "chaos"
	// deadAfter is short, so that some faults make the planner replace a node that then returns.
	deadAfter = 2 * time.Second
	// joinedPause slows the load down, so that the data of a long run stays small enough to be copied often.
	joinedPause = 20 * time.Millisecond
)

// joinedRun is the part of a run with Options.Joined. It takes one step at a time, and then waits until the cluster has
// settled. So at most one machine is faulty, except in a step that restarts all.
type joinedRun struct {
	*run
	*fleet
	nodeDial []grpc.DialOption // with TLS
	// shards are those that have not been removed.
	shards []uint32
	// lacking are the kinds of sick parts that this system cannot provide.
	lacking map[string]bool
	// lostCopies is the number of copies of each group that the current step may have destroyed.
	lostCopies atomic.Int32
	// actions are the commands and faults so far, for the report of a failure.
	actions   []string
	actionsMu sync.Mutex
}

// note records and reports an action.
func (j *joinedRun) note(format string, arguments ...any) {
	action := fmt.Sprintf(format, arguments...)
	j.actionsMu.Lock()
	defer j.actionsMu.Unlock()
	j.actions = append(j.actions, time.Now().UTC().Format("15:04:05.000 ")+action)
	j.say("  %s", action)
}

// startJoined founds a cluster of three machines with a join token, and sets up the load.
func (r *run) startJoined(ctx context.Context, directory string) error {
	j := &joinedRun{run: r}
	if err := j.prepare(directory); err != nil {
		return err
	}
	timeout := healthyTimeout
	if r.options.Spill {
		timeout += ballastTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := j.found(ctx); err != nil {
		return err
	}
	if err := j.connect(ctx); err != nil {
		return err
	}
	j.findSickFaults(ctx)
	if err := j.operate(ctx, "plan", "--dead-after", deadAfter.String(), "--wait", "--strict=false"); err != nil {
		return err
	}
	if err := r.dialClerks(ctx); err != nil {
		return err
	}
	r.say("Started %d joined nodes with TLS and %d shards (backend %s, seed %d). "+
		"%d clerks transfer money between %d accounts.",
		joinedReplicas, r.options.Shards, r.options.Backend, r.options.Seed, r.options.Clerks, r.options.Accounts)
	return r.setUpLoad(ctx)
}

// prepare creates the network and the join token, and reports which faults this system lacks.
func (j *joinedRun) prepare(directory string) (err error) {
	r, token := j.run, filepath.Join(directory, "token")
	if r.network, _, err = openNetwork(r.options.Partitions, &cluster.Layout{}, r.options.Seed); err != nil {
		return err
	}
	r.network.direct = true
	if r.network.namespaces == nil {
		r.network.partitions, r.result.Partitions = PartitionsOff, PartitionsOff
		r.say("Partitions: off; joined nodes need network namespaces for them.")
	}
	j.fleet = &fleet{
		binary: r.options.Binary, directory: directory, network: r.network, flags: []string{"--token-file", token},
	}
	if r.options.Spill {
		j.flags = append(j.flags, "--memory", strconv.Itoa(spillMemory>>20)+"MiB")
	}
	r.joined, r.target, r.pause = j, j, joinedPause
	if probe, err := newDisk(); err != nil {
		r.say("Full disks: off; they need root on Linux (%v).", err)
	} else {
		j.withDisks = probe.close() == nil
	}
	secret, _ := manage.NewToken()
	return os.WriteFile(token, []byte(secret), 0o600)
}

// found starts the first machines, and copies the administrator's identity from the founder, which may be wiped later.
func (j *joinedRun) found(ctx context.Context) error {
	for range joinedReplicas {
		m, err := j.newMachine()
		if err != nil {
			return err
		}
		j.Replace(nil, m)
	}
	for shard := range j.options.Shards {
		j.shards = append(j.shards, uint32(shard+1))
	}
	for _, m := range j.List() {
		err := j.Start(m, "--expect", strconv.Itoa(joinedReplicas), "--backend", j.options.Backend,
			"--shards", strconv.Itoa(j.options.Shards))
		if err != nil {
			return err
		}
	}
	j.identity = filepath.Join(j.fleet.directory, "admin")
	err := operator.Poll(ctx, func() error {
		for _, m := range j.List() {
			if identity := filepath.Join(m.Directory, "users", "admin"); provision.HasJoinCA(m.Directory) {
				if _, err := os.Stat(identity); err == nil {
					return os.CopyFS(j.identity, os.DirFS(identity))
				}
			}
		}
		return errors.Join(errors.New("chaos: no node has founded the cluster"), j.checkAllRunning())
	})
	if err != nil {
		return err
	}
	j.nodeDial, err = provision.DialWith(j.identity)
	j.nodeDial = append(j.nodeDial, j.run.network.dialOptions()...)
	return err
}

// connect dials the administrator's client, and creates the user of the clerks. Unlike an administrator, that user can
// be served only by nodes that reach the coordinator.
func (j *joinedRun) connect(ctx context.Context) (err error) {
	options := j.clerkOptions()
	j.manager, err = manage.Dial(ctx, manage.Options{
		Coordinators: options.Coordinators, Identity: options.Identity, DialOptions: options.DialOptions,
	})
	if err != nil {
		return err
	}
	if err := j.runCommand(ctx, nil, "user", "add", joinedUser, "write:"); err != nil {
		return err
	}
	var created struct{ Token string }
	if err := j.runCommand(ctx, &created, "user", "token", joinedUser); err != nil {
		return err
	}
	j.token = created.Token
	return operator.Poll(ctx, func() error { return j.checkUserKnown(ctx) })
}

// checkUserKnown returns an error unless every node accepts the clerks' token.
func (j *joinedRun) checkUserKnown(ctx context.Context) error {
	for _, m := range j.List() {
		options := j.clerkOptions()
		options.Coordinators = []string{m.Address}
		c, err := clerk.Dial(ctx, options)
		if err == nil {
			err = c.Close()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Shards implements target.
func (j *joinedRun) Shards() []uint32 { return j.shards }

// supports reports whether this system can inject a kind of fault.
func (j *joinedRun) supports(kind string) bool {
	switch kind {
	case "partition":
		return j.run.network.namespaces != nil
	case "full-disk":
		return j.withDisks
	case "failed-disk":
		return runtime.GOOS == "linux"
	default:
		return !j.lacking[kind]
	}
}

// omits reports whether a kind of step is not requested, or not supported.
func (j *joinedRun) omits(kind string) bool { return !j.options.requests(kind) || !j.supports(kind) }

// runSteps takes each requested kind of step once per round, in random order.
func (j *joinedRun) runSteps(ctx context.Context) error {
	j.driver.Start(j.checkCopies, workload.Options{Clerks: j.clerks[:1], Pause: copiesInterval, CancelOnStop: true})
	began := time.Now()
	done := func(round int) bool { return round >= j.options.Rounds && time.Since(began) >= j.options.Duration }
	for round := 0; !done(round); round++ {
		steps := slices.DeleteFunc(joinedSteps(), func(s step) bool { return j.omits(s.kind) })
		if len(steps) == 0 {
			return fmt.Errorf("%w: this system supports none of the requested kinds", ErrVoid)
		}
		j.random.Shuffle(len(steps), func(a, b int) { steps[a], steps[b] = steps[b], steps[a] })
		for _, s := range steps {
			if done(round) {
				break
			}
			if err := j.take(ctx, s); err != nil {
				return err
			}
		}
	}
	if kind := j.result.missingKind(j.options.Kinds); kind != "" {
		return fmt.Errorf("%w: no fault of kind %s", ErrVoid, kind)
	}
	return j.awaitMinimumActivity(ctx)
}

// take takes one step, and waits until the cluster has settled and has committed enough transactions.
func (j *joinedRun) take(ctx context.Context, s step) error {
	timeout := stepTimeout
	if j.options.Spill { // a step may copy the ballast several times
		timeout += ballastTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	j.say("Step %d: %s", len(j.result.Faults)+1, s.kind)
	before, next := j.ledger.Counts().Committed, j.ledger.NextCommit(0)
	if err := s.take(j, ctx); err != nil {
		return err
	}
	if err := j.AwaitHealthy(ctx); err != nil {
		return err
	}
	j.lostCopies.Store(0)
	done := Fault{Kind: s.kind, Name: s.kind}
	err := operator.Poll(ctx, func() error {
		if err := j.driver.Err(); err != nil {
			return operator.Final{Err: err}
		}
		if done.Commits = j.ledger.Counts().Committed - before; done.Commits < commitsAfterFaultMin {
			return fmt.Errorf("%w: %d commits after %s", ErrStuck, done.Commits, s.kind)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if done.NextCommit, err = next(ctx); err != nil {
		return err
	}
	j.result.Faults = append(j.result.Faults, done)
	j.result.Kinds[s.kind]++
	return errors.Join(j.ledger.Resolve(ctx, j.clerks[0]), j.mixed.Resolve(ctx, j.mixedClerks[0]))
}

// explain adds the actions so far, and the cluster's own account of its state, to the error of a failed run.
func (j *joinedRun) explain(ctx context.Context, failure error) error {
	text := fmt.Sprintf("commands and faults of --seed %d:\n  %s", j.options.Seed, strings.Join(j.actions, "\n  "))
	for _, m := range j.List() {
		text += fmt.Sprintf("\n%s is %s", m.name, m.Address)
	}
	for _, name := range []string{"status", "nodes", "plan", "shard"} {
		if ctx.Err() == nil && j.nodeDial != nil {
			output, _ := j.commandOutput(ctx, name) // an unhealthy cluster makes it fail
			text += fmt.Sprintf("\n$ viewline %s\n%s", name, output)
		}
	}
	return fmt.Errorf("%w\n%s", failure, text)
}
