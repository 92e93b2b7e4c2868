package cluster

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

// stampedLog precedes all other keys, so only scans and watches of the whole key space see it.
const stampedLog stamplog.Log = "log/"

// stampPlan describes the stamped writes of an update.
type stampPlan struct {
	entries int    // appended to the log
	oid     string // a list that is replaced by the stamp and the run's number, or ""
}

func (s stampPlan) isEmpty() bool { return s == stampPlan{} }

// stampCounts counts the committed entries, those of calls without a known outcome, and the stamps that were replaced.
type stampCounts struct{ entries, unknown, rebuilt uint64 }

// stampedFailovers: most updates append to the log, while primaries change, requests are delayed and callers time out.
func stampedFailovers(p *Params) {
	chains(p)
	p.stamped = 700
	p.Impatient = 300
	p.Calls = 6
	p.Blind = 600
	p.Delays = Delays{Requests: 100, Copies: 100, Max: 100 * time.Millisecond}
}

// stampedMoves: the entries of the log move while updates append to it.
func stampedMoves(p *Params) {
	stampedFailovers(p)
	withMoves(p)
}

// drawStamps sometimes adds stamped writes to a plan that writes. In a seed with a log, no plan deletes its entries.
func (c *cluster) drawStamps(plan *updatePlan) {
	if c.params.stamped == 0 || len(plan.writes) == 0 {
		return
	}
	for i := range plan.deletedRanges {
		plan.deletedRanges[i].From = max(plan.deletedRanges[i].From, stampedLog.Range().To)
	}
	if len(plan.deletedRanges) > 0 || !c.random.Chance(c.params.stamped) {
		return
	}
	plan.stamps.entries = c.random.Between(1, 2)
	if c.random.Below(3) == 0 {
		plan.writes = nil // the entries identify the run
	}
	oid := c.randomKeys(1)[0]
	if c.random.Below(3) == 0 && !slices.ContainsFunc(plan.writes, func(w write) bool { return w.oid == oid }) {
		plan.stamps.oid = oid
	}
	plan.scans = min(plan.scans, len(plan.writes))
}

func (r *run) value() string { return string(binary.BigEndian.AppendUint32(nil, uint32(r.number))) }

// stampedValue returns the value of stampPlan.oid.
func (r *run) stampedValue(stamp txn.Timestamp) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(stamp)), r.value()...)
}

// putStamped does the stamped writes of a run.
func (c *cluster) putStamped(tx *clerk.Txn, r *run) error {
	for n := range r.stamps.entries {
		if err := stampedLog.Append(tx, n, r.value()); err != nil {
			return err
		}
	}
	if r.stamps.oid == "" {
		return nil
	}
	isBuilt := false
	return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
		if isBuilt {
			c.stamps.rebuilt++
		}
		isBuilt = true
		return r.stamps.oid, r.stampedValue(stamp), nil
	})
}

// startFollower adds a machine that follows the log. The entries that it has received survive a crash of its process.
func (c *cluster) startFollower() {
	if c.params.stamped > 0 {
		c.follower.Log = stampedLog
		c.clients = append(c.clients, &client{cluster: c, machine: c.machine("follower"), follows: true})
	}
}

// follow polls the log until the process ends. Some polls are stale reads.
func (c *cluster) follow(p *virtual.Process) {
	k := c.dial(p)
	pauseMax := max(c.params.PauseMax, 20*time.Millisecond)
	for {
		_ = env.Sleep(context.Background(), p, c.random.Span(0, pauseMax))
		var age time.Duration
		if c.random.Chance(c.params.Ago) {
			age = c.random.Span(time.Millisecond, 50*time.Millisecond)
		}
		ctx, cancel := env.WithTimeout(context.Background(), p, c.params.Patience)
		// The next poll continues after an error.
		_ = k.ViewAgo(ctx, age, func(s *clerk.Snapshot) error { return c.follower.Poll(ctx, s, c.random.Below(4)) })
		cancel()
	}
}

// lastEntry returns the key of the follower's last entry, if it has one.
func (c *cluster) lastEntry() []string {
	received := c.follower.Received
	if len(received) == 0 {
		return nil
	}
	return []string{received[len(received)-1].Key}
}

// finishFollowing receives the rest of the log, after the follower's machine has stopped.
func (c *cluster) finishFollowing(ctx context.Context, k *clerk.Clerk) {
	if c.params.stamped == 0 {
		return
	}
	for c.follower.CatchUp(ctx, k) != nil {
		if env.Sleep(ctx, c.operator, 50*time.Millisecond) != nil {
			c.problem("the follower cannot read the end of the log")
			return
		}
	}
}

// checkStamps compares the stamped values and the follower's entries with the commit timestamps in the shards' logs.
func (chk *checker) checkStamps() {
	c := chk.cluster
	var commits []stamplog.Commit
	for _, r := range c.runs {
		a := chk.committed[r]
		if a == nil || r.stamps.isEmpty() {
			continue
		}
		values := slices.Repeat([]string{r.value()}, r.stamps.entries)
		commits = append(commits, stamplog.Commit{TS: a.TS, Values: values})
		c.stamps.entries += uint64(r.stamps.entries)
		if r.call.reported != outcomeCommitted {
			c.stamps.unknown += uint64(r.stamps.entries)
		}
		hasStamp := func(w check.Write) bool {
			return w.OID == r.stamps.oid && slices.Equal(w.Entry.Value, r.stampedValue(a.TS))
		}
		if r.stamps.oid != "" && !slices.ContainsFunc(a.writes, hasStamp) {
			c.problem("%v did not write its timestamp to %s", a, r.stamps.oid)
		}
	}
	if err := c.follower.Check(commits); err != nil {
		c.problem("%v", err)
	}
}
