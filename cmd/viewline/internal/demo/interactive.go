package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/console"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/process"
	"github.com/viewline/viewline/internal/verify/workload"
)

// The load of an interactive demo.
const (
	loadClients       = 8
	accountsPerClient = 10 // on each shard
	// thinkTime separates a transfer's reads from its commit, so that transfers overlap even at a low rate.
	thinkTime         = 30 * time.Millisecond
	transferPause     = 200 * time.Millisecond
	initialContention = 20
)

// The states of a node.
const (
	stateRunning = "running"
	statePaused  = "paused"
	stateKilled  = "killed"
)

// Controls let a user inject faults into the demo's own processes. They implement console.Demo.
type Controls struct {
	// Cluster is the running cluster.
	Cluster    *process.Cluster
	contention atomic.Int64

	mu    sync.Mutex // serializes the actions
	nodes []console.DemoNode
}

// interact runs transfers until Options.Interact returns.
func (d *demo) interact(ctx context.Context) error {
	c := &Controls{Cluster: d.cluster}
	c.contention.Store(initialContention)
	for _, group := range append([]uint32{cluster.CoordinatorGroup}, d.cluster.Shards()...) {
		for _, n := range d.cluster.Nodes(group) {
			c.nodes = append(c.nodes, console.DemoNode{Group: n.Group, Replica: n.Replica, Name: n.String(), Address: d.cluster.Address(n), State: stateRunning})
		}
	}
	// Pair 0 is the hot one, and each of the others belongs to one client.
	pairs := accountPairs(d.clerks[0], 1+loadClients*accountsPerClient)
	driver := workload.NewDriver(ctx)
	driver.Start(func(ctx context.Context, client *workload.Client) error {
		pair := pairs[0]
		if client.Random.Int64N(100) >= c.contention.Load() {
			pair = pairs[1+client.ID*accountsPerClient+client.Random.IntN(accountsPerClient)]
		}
		_ = transfer(ctx, client.Clerk, pair, client.Random.Int64N(21)-10) // the user causes conflicts and outages on purpose
		_ = env.Sleep(ctx, env.Machine(), time.Duration(client.Random.Int64N(int64(2*transferPause))))
		return nil
	}, workload.Options{Clerks: d.clerks, Clients: loadClients, Seed: d.options.Seed, Timeout: transferTimeout, CancelOnStop: true})
	return errors.Join(d.options.Interact(ctx, c), driver.Finish())
}

// accountPairs returns pairs of accounts, each with one account on shard 1 and one on shard 2.
func accountPairs(c *clerk.Clerk, count int) [][shards]string {
	pairs := make([][shards]string, count)
	var filled [shards]int
	for n := 0; slices.Min(filled[:]) < count; n++ {
		key := fmt.Sprintf("account/%03d", n)
		if shard := c.ShardOf(key) - 1; filled[shard] < count {
			pairs[filled[shard]][shard] = key
			filled[shard]++
		}
	}
	return pairs
}

// transfer moves an amount between two accounts. It does not use Update, which would queue and retry, and so hide the
// conflicts that the console is to show.
func transfer(ctx context.Context, c *clerk.Clerk, pair [shards]string, amount int64) error {
	tx := c.Begin()
	defer tx.Abort()
	values, err := tx.GetMulti(ctx, pair[:]...)
	if err != nil {
		return err
	}
	for i, change := range []int64{-amount, amount} {
		balance := int64(bank.Initial)
		if values[i].Present {
			if balance, err = strconv.ParseInt(string(values[i].Bytes), 10, 64); err != nil {
				return err
			}
		}
		if err := tx.Put(pair[i], strconv.AppendInt(nil, balance+change, 10)); err != nil {
			return err
		}
	}
	if err := env.Sleep(ctx, env.Machine(), thinkTime); err != nil {
		return err
	}
	_, err = tx.Commit(ctx)
	return err
}

// State implements console.Demo.
func (c *Controls) State() console.DemoState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return console.DemoState{Nodes: slices.Clone(c.nodes), Contention: int(c.contention.Load())}
}

// Do implements console.Demo.
func (c *Controls) Do(ctx context.Context, action console.DemoAction) (trace.Event, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	event := trace.Event{Kind: trace.KindFault, Time: time.Now().UnixMicro()}
	if action.Do == "contention" {
		c.contention.Store(int64(action.Contention))
		event.Fault = &trace.Fault{Type: "contention", Text: fmt.Sprintf("%d%% of the transfers now use the same two accounts.", action.Contention)}
		return event, nil
	}
	i := slices.IndexFunc(c.nodes, func(n console.DemoNode) bool { return n.Group == action.Group && n.Replica == action.Replica })
	if i < 0 {
		return event, fmt.Errorf("the demo has no replica %d in group %d", action.Replica, action.Group)
	}
	n, id := &c.nodes[i], process.Node{Group: action.Group, Replica: action.Replica}
	var state, kind, result string
	var err error
	switch {
	case action.Do == "kill" && n.State != stateKilled:
		state, kind, result, err = stateKilled, "crash", "is killed (SIGKILL)", c.Cluster.Kill(id)
	case action.Do == "pause" && n.State == stateRunning:
		// A request that is canceled midway must not leave the process suspended while its state says running.
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
		defer cancel()
		state, kind, result, err = statePaused, "pause", "is paused (SIGSTOP)", c.Cluster.Stop(bounded, id)
	case action.Do == "resume" && n.State == statePaused:
		state, kind, result, err = stateRunning, "resume", "resumes", c.Cluster.Continue(id)
	case action.Do == "restart" && n.State == stateKilled:
		state, kind, result, err = stateRunning, "restart", "restarts", c.Cluster.Restart(id)
	default:
		err = fmt.Errorf("it is %s", n.State)
	}
	if err != nil {
		return event, fmt.Errorf("cannot %s %s: %w", action.Do, n.Name, err)
	}
	name := fmt.Sprintf("Shard %d, replica %d", n.Group, n.Replica)
	if n.Group == cluster.CoordinatorGroup {
		name = fmt.Sprint("Coordinator, replica ", n.Replica)
	}
	n.State, event.Node, event.Group, event.Replica = state, n.Address, n.Group, n.Replica
	event.Fault = &trace.Fault{Type: kind, Text: name + " " + result + "."}
	return event, nil
}
