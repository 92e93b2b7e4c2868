//go:build e2e && linux && amd64

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/progress"
)

const (
	// The first node is the victim, and the second one its peer.
	victimIndex, peerIndex = 0, 1
	// timersTime is how long an activity waits for the node's timers.
	timersTime  = 3 * time.Second
	shardMemory = 32 << 20
	filledKeys  = shardMemory * 5 / 4 / ballastValueBytes
	// peerDowntime is long enough for the coordinator to suspect a node.
	peerDowntime = 8 * time.Second
	// patient is a flag for runs without limits on time. It keeps a busy machine from causing elections.
	patient   = "--election-timeout=2s"
	auditFile = "audit.jsonl"
)

// blockableCluster is a cluster whose first node runs under a blocker, and has all primaries.
type blockableCluster struct {
	*measuredCluster
	victim  *machine
	blocker *blocker.Blocker
	monitor *progress.Monitor
	// restarts are the faults that activities have caused.
	restarts           []progress.Fault
	loaded, hasSpilled bool
	// victimStops means that the victim was blocked during its shutdown.
	victimStops bool
}

// startBlockable uses three shards, so that their logs share a journal, and little memory, so that they soon spill.
func startBlockable(
	t *testing.T, binary string, program *blocker.Program, backend string, flags ...string,
) *blockableCluster {
	b := &blocker.Blocker{Program: program}
	t.Cleanup(b.Wait)
	c := &blockableCluster{blocker: b}
	c.measuredCluster = startCluster(t, Options{Binary: binary, Backend: backend, Shards: 3},
		append(flags, fmt.Sprintf("--memory=%dMiB", shardMemory>>20))...)
	ctx, cancel := context.WithTimeout(t.Context(), healthyTimeout)
	defer cancel()
	require.NoError(t, c.AwaitHealthy(ctx))
	require.NoError(t, c.operate(ctx, "plan", "repair")) // the planner then leaves the primaries in place
	c.victim, b.Directory = c.List()[victimIndex], c.List()[victimIndex].Directory
	require.NoError(t, c.victim.terminate(ctx))

	c.victim.Options.Launch = func(command *exec.Cmd) error {
		command.Env = append(command.Env, fastio.PortableVariable+"=1") // the blocker cannot reach an io_uring
		return inside(c.run.network.host(c.victim.id), func() error { return b.Start(command) })
	}
	err := c.Start(c.victim)
	if errors.Is(err, blocker.ErrUnavailable) {
		t.Skip(err)
	}
	require.NoError(t, err)
	require.NoError(t, c.lead(ctx))
	c.monitor, err = progress.Dial(ctx, c.clerkOptions(), c.options.Shards)
	require.NoError(t, err)
	t.Cleanup(func() { c.monitor.Close() })
	return c
}

func (c *blockableCluster) startLoad() {
	if !c.loaded {
		c.loaded = true
		c.monitor.Start(c.t.Context(), c.Coordinators(), c.nodeDial)
	}
}

// activity makes the victim call the system. It starts and ends with all primaries there. Its context ends when a call
// is blocked. All but the idle one run under the monitor's load.
type activity struct {
	name string
	run  func(*blockableCluster, context.Context) error
	// spilled means that it needs the data of spill.
	spilled bool
}

const idle, busy = "idle", "busy"

func activities() []activity {
	return []activity{
		{name: idle, run: (*blockableCluster).writeOnce},
		{name: busy, run: (*blockableCluster).awaitTimers},
		{name: "peer-restart", run: (*blockableCluster).restartPeer},
		{name: "commands", run: (*blockableCluster).administer},
		{name: "crash", run: (*blockableCluster).crashVictim},
		{name: "new-shard", run: (*blockableCluster).addAndRemoveShard},
		{name: "spill", run: (*blockableCluster).spill},
		{name: "peer-replay", run: (*blockableCluster).leavePeerInArchive, spilled: true},
		{name: "peer-catch-up", run: (*blockableCluster).leavePeerBehind, spilled: true},
		{name: "restart", run: (*blockableCluster).restartVictim, spilled: true},
	}
}

func activityNamed(name string) activity {
	return activities()[slices.IndexFunc(activities(), func(a activity) bool { return a.name == name })]
}

// prepareFor gives an activity its data and its load.
func (c *blockableCluster) prepareFor(a activity) {
	if a.spilled && !c.hasSpilled {
		require.NoError(c.t, c.spill(c.t.Context()))
	}
	if a.name != idle {
		c.startLoad()
	}
}

func (c *blockableCluster) lead(ctx context.Context) error {
	return c.place(ctx, victimIndex, victimIndex)
}

func (c *blockableCluster) awaitTimers(ctx context.Context) error {
	return env.Sleep(ctx, env.Machine(), timersTime)
}

func (c *blockableCluster) writeOnce(ctx context.Context) error {
	_ = c.transact(ctx) // on a slow machine it may time out
	return c.awaitTimers(ctx)
}

// administer also lets the victim be a backup for a while.
func (c *blockableCluster) administer(ctx context.Context) error {
	return errors.Join(c.operate(ctx, "user", "token", joinedUser), c.place(ctx, peerIndex, peerIndex),
		c.awaitTimers(ctx), c.lead(ctx))
}

// fill writes more data to the first shard than its memory holds, or reads them.
func (c *blockableCluster) fill(ctx context.Context, write bool) error {
	return c.access(ctx, c.keysOf(measuredShard, filledKeys), write)
}

func (c *blockableCluster) keysOf(shard uint32, count int) (keys []string) {
	for n := 0; len(keys) < count; n++ {
		if c.clerk.ShardOf(ballastKey(n)) == shard {
			keys = append(keys, ballastKey(n))
		}
	}
	return keys
}

func (c *blockableCluster) access(ctx context.Context, keys []string, write bool) error {
	for batch := range slices.Chunk(keys, ballastBatch) {
		err := operator.Poll(ctx, func() error {
			return c.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
				if !write {
					_, err = tx.GetMulti(ctx, batch...)
					return err
				}
				for n, key := range batch {
					err = errors.Join(err, tx.Put(key, ballastValue(n)))
				}
				return err
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *blockableCluster) spill(ctx context.Context) error {
	c.hasSpilled = true
	return errors.Join(c.fill(ctx, true), c.awaitTimers(ctx), c.fill(ctx, false), c.lead(ctx))
}

// outrunLog writes more than a log and its archive keep, to the spilled shard and to one that stays in memory.
func (c *blockableCluster) outrunLog(ctx context.Context) error {
	overwritten := slices.Repeat(c.keysOf(measuredShard+1, ballastBatch), filledKeys/ballastBatch)
	return errors.Join(c.fill(ctx, true), c.fill(ctx, true), c.access(ctx, overwritten, true))
}

func (c *blockableCluster) restartPeer(ctx context.Context) error {
	return c.restart(ctx, peerIndex, c.List()[peerIndex].Kill, func() error {
		time.Sleep(peerDowntime) // also after a call is blocked, because what the victim does next may wait for that
		return nil
	})
}

// leavePeerInArchive writes while a peer is down, until the victim has truncated the segment that the peer needs next.
// A large truncation also drops that segment from the archive, so it tries again from another position in the log.
func (c *blockableCluster) leavePeerInArchive(ctx context.Context) (err error) {
	files := func(pattern string) []string {
		shard := fmt.Sprintf("shard-%d-*", measuredShard)
		found, _ := filepath.Glob(filepath.Join(c.victim.Directory, shard, "data", pattern)) // the pattern is valid
		return found
	}
	batches, next := slices.Collect(slices.Chunk(c.keysOf(measuredShard, filledKeys), ballastBatch)), 0
	write := func() error {
		next++
		return c.access(ctx, batches[next%len(batches)], true)
	}
	for archived := false; !archived && err == nil; {
		err = c.restart(ctx, peerIndex, c.List()[peerIndex].Kill, func() (err error) {
			needed := slices.Max(files("segment-*"))
			file, err := os.Open(needed) // so that no other file gets its inode
			if err != nil {
				return err
			}
			defer file.Close()
			for err == nil && slices.Contains(files("segment-*"), needed) {
				err = write()
			}
			before, _ := file.Stat()
			archived = slices.ContainsFunc(files("archive-*"), func(path string) bool {
				after, err := os.Stat(path)
				return err == nil && os.SameFile(before, after)
			})
			return err
		})
		for range 1 + rand.N(len(batches)/2) {
			err = errors.Join(err, write())
		}
	}
	return err
}

// leavePeerBehind writes so much while a peer is down that it needs the victim's checkpoint.
func (c *blockableCluster) leavePeerBehind(ctx context.Context) error {
	return c.restart(ctx, peerIndex, c.List()[peerIndex].Kill, func() error { return c.outrunLog(ctx) })
}

// crashVictim makes the victim read its journal.
func (c *blockableCluster) crashVictim(ctx context.Context) error {
	return c.restart(ctx, victimIndex, c.victim.Kill, func() error { return nil })
}

// restartVictim lets the others write so much meanwhile that the victim needs their checkpoints.
func (c *blockableCluster) restartVictim(ctx context.Context) error {
	return c.restart(ctx, victimIndex, func() error { return c.victim.terminate(ctx) },
		func() error { return c.outrunLog(ctx) })
}

func (c *blockableCluster) restart(ctx context.Context, index int, stop, meanwhile func() error) error {
	m, fault := c.List()[index], progress.Fault{Node: index + 1, Disables: true, From: time.Now()}
	err := stop()
	if c.victimStops = err != nil; err == nil {
		err = errors.Join(meanwhile(), c.Start(m))
		fault.Until = time.Now()
	}
	c.restarts = append(c.restarts, fault)
	return errors.Join(err, c.lead(ctx))
}

func (c *blockableCluster) addAndRemoveShard(ctx context.Context) error {
	if err := c.operate(ctx, "shard", "add"); err != nil {
		return err
	}
	layout, err := c.layout(ctx)
	if err != nil {
		return err
	}
	added := fmt.Sprint(layout.Shards[len(layout.Shards)-1].ID)
	return errors.Join(c.operate(ctx, "shard", "remove", added), c.AwaitHealthy(ctx), c.lead(ctx))
}
