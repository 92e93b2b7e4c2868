package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// outcome is the result of an update, as reported to its caller.
type outcome uint8

const (
	outcomeNone outcome = iota // the caller's process crashed
	outcomeCommitted
	outcomeAborted
	outcomeUnknown
)

// call is one call of Update, which may run its function several times.
type call struct {
	runs     []*run
	reported outcome
	// attempt is set if the outcome is unknown.
	attempt txn.Attempt
	// decided reports that an Outcome call has resolved the update, and committed is its result.
	decided, committed bool
}

// run is one execution of an update's function. The values that it writes contain its number.
type run struct {
	call          *call
	number        int
	start, end    uint64 // exact times; end is 0 if no commit was reported
	seen          []observation
	scans         []scan
	own           []string      // the keys that it writes individually
	bounded       []string      // the keys whose only write is an AddBounded
	deletedRanges []txn.Range   // the ranges that it deletes
	after         []observation // reads of its own writes
	outOfBounds   observation   // the value for which AddWithin exceeded its bounds
	ts            txn.Timestamp // the commit timestamp reported to the caller, or 0
	isReadOnly    bool
	isJudged      bool          // it must see one state, even if it does not commit
	isManual      bool          // it is from Begin
	returned      uint64        // when its function returned, or 0
	snapshot      txn.Timestamp // of its consistent reads, or 0
	stamps        stampPlan
	isShared      bool
	racingWrites  []string      // the keys that it writes while other goroutines read
	racing        []observation // reads that may have seen those writes, or the deletion of a range
}

// resultText describes the result of a call for the trace.
func resultText(err error, success string) string {
	if err == nil {
		return success
	}
	return err.Error()
}

// view is a completed snapshot read.
type view struct {
	timestamp  txn.Timestamp
	start, end uint64
	seen       []observation
	scans      []scan
}

// latestRead is a completed GetLatest call.
type latestRead struct {
	start, end uint64
	seen       observation
}

// client is a client machine, across its restarts.
type client struct {
	cluster *cluster
	machine *virtual.Machine
	left    int      // calls not yet started
	busy    int      // running callers
	raw     bool     // a raw client, without a clerk
	watcher *watcher // nil unless the client is a watcher
	follows bool     // it follows the stamped log
	// unknown lists the calls with an unknown outcome.
	unknown []*call
}

// start starts the client's process.
func (c *client) start() {
	if c.machine.Process() != nil {
		return
	}
	p := c.machine.Start()
	c.busy = 0
	if c.watcher != nil {
		p.Go(func() { c.watcher.watch(p) })
		return
	}
	if c.follows {
		p.Go(func() { c.cluster.follow(p) })
		return
	}
	if c.left <= 0 {
		return
	}
	c.busy++
	if c.raw {
		p.Go(func() { c.runRaw(p) })
		return
	}
	p.Go(func() {
		k := c.cluster.dial(p)
		for range c.cluster.params.Callers {
			c.busy++
			p.Go(func() {
				c.runCaller(p, k)
				c.busy--
			})
		}
		c.busy--
		p.Block(func() bool { return c.busy == 0 })
		_ = k.Close()
	})
}

// dial returns a clerk.
func (c *cluster) dial(p *virtual.Process) *clerk.Clerk {
	router := c.connect(p)
	hooks := clerk.Hooks{
		Committed: func(t clerk.Committed) { c.hookCommitted[t.Attempt] = t },
		Viewed:    func(v clerk.Viewed) { c.hookViewed[v.Timestamp] = v },
	}
	options := clerk.Options{Coordinators: []string{address(0, 1)}, DrainTimeout: 100 * time.Millisecond, Hooks: hooks, CacheBytes: c.params.CacheBytes}
	options.ConsistentReads = c.params.consistent > 0 && c.random.Chance(c.params.consistent)
	if c.params.speculative > 0 && c.random.Chance(c.params.speculative) {
		options.Concurrency = clerk.Speculative
	}
	k := c.clerkOver(router, options)
	c.clerkOptions[k] = options
	return k
}

// clerkOver returns a clerk that uses a simulated Router.
func (c *cluster) clerkOver(router *route.Router, options clerk.Options) *clerk.Clerk {
	client, err := clerk.Dial(route.With(context.Background(), router), options)
	if err != nil {
		panic(err) // Dial cannot fail with a Router
	}
	return omit.In(c.params.Omit, client)
}

// runCaller makes random calls until the client has none left.
func (c *client) runCaller(p *virtual.Process, k *clerk.Clerk) {
	random, params := c.cluster.random, &c.cluster.params
	for c.left > 0 {
		c.left--
		_ = env.Sleep(context.Background(), p, random.Span(0, params.PauseMax))
		timeout := params.Patience
		if random.Chance(params.Impatient) {
			timeout = random.Span(0, 20*time.Millisecond)
		}
		ctx, cancel := env.WithTimeout(context.Background(), p, timeout)
		switch draw := random.Below(1000); {
		case draw < params.Views:
			c.cluster.view(ctx, p, k)
		case draw < params.Views+params.Latest:
			c.cluster.getLatest(ctx, k)
		case draw < params.Views+params.Latest+params.Outcomes && len(c.unknown) > 0:
			c.cluster.askOutcome(ctx, k, c.unknown[random.Below(len(c.unknown))])
		case draw >= 1000-params.Inquiries:
			c.cluster.inquire(ctx, k)
		case params.successive > 0 && random.Chance(params.successive/3):
			c.cluster.readAndAbort(ctx, p, k)
		default:
			c.update(ctx, p, k)
		}
		cancel()
	}
}

// randomKeys draws up to most distinct keys.
func (c *cluster) randomKeys(most int) (oids []string) {
	for range c.random.Between(1, most) {
		if oid := c.listKeys[c.random.Below(len(c.listKeys))]; !slices.Contains(oids, oid) {
			oids = append(oids, oid)
		}
	}
	return oids
}

// now returns the current exact time, which is never 0.
func (c *cluster) now() uint64 { return uint64(c.world.Now()) + 1 }

// staleReadStart returns the time up to which a snapshot of the given age must contain all writes, allowing for small
// clock errors. With clock errors, a snapshot may be much older after the coordinator's primary has changed; the result
// is then 0. An age does not include the time for which a clock has stood still.
func (c *cluster) staleReadStart(age time.Duration) uint64 {
	if c.groups[0].starts > 1 && (c.params.ClockOffset != 0 || c.params.ClockPPM != 0) {
		return 0
	}
	return uint64(max(0, c.world.Now()-age-age/16-time.Millisecond-c.suspended))
}

func (c *cluster) view(ctx context.Context, p *virtual.Process, k *clerk.Clerk) {
	v := view{start: c.now()}
	oids, scans, age := c.randomReadKeys(c.params.ReadsMax+1), c.random.Chance(c.params.Scans), time.Duration(0)
	if c.random.Chance(c.params.Ago) {
		age = c.random.Span(time.Millisecond, 200*time.Millisecond)
		v.start = c.staleReadStart(age)
	}
	err := k.ViewAgo(ctx, age, func(s *clerk.Snapshot) error {
		v.timestamp = s.Timestamp()
		if delay := c.random.Span(0, c.params.Pondering); delay > 0 && !c.healing {
			_ = env.Sleep(ctx, p, delay)
		}
		if c.random.Chance(c.params.shared) {
			return c.readTogether(ctx, p, s, &v)
		}
		if scans {
			scanned, err := c.randomScan(ctx, s.Scan, nil, false)
			v.scans = append(v.scans, scanned)
			if err != nil || c.random.Below(2) == 0 {
				return err
			}
		}
		values, err := s.GetMulti(ctx, oids...)
		for i, value := range values {
			v.seen = append(v.seen, observe(oids[i], value))
			c.lastSeen[c.random.Below(len(c.lastSeen))] = v.seen[i]
		}
		return err
	})
	if c.trace {
		c.operator.Machine().Tracef("snapshot %d: read %v, scanned %v: %s", v.timestamp, v.seen, v.scans, resultText(err, "done"))
	}
	if err == nil {
		v.end = c.now()
		c.views = append(c.views, v)
		c.covered[EventView]++
	}
}

func (c *cluster) getLatest(ctx context.Context, k *clerk.Clerk) {
	l, oid := latestRead{start: c.now()}, c.randomReadKeys(1)[0]
	value, err := k.GetLatest(ctx, oid)
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return
	}
	l.seen, l.end = observe(oid, clerk.Value{Present: err == nil, Bytes: value}), c.now()
	c.latestReads = append(c.latestReads, l)
	c.covered[EventLatest]++
}

// update makes one call of Update with a random plan.
func (c *client) update(ctx context.Context, p *virtual.Process, k *clerk.Clerk) {
	w := c.cluster
	u, plan := &call{}, w.randomPlan()
	w.drawStamps(&plan)
	isShared := w.random.Chance(w.params.shared)
	isSuccessive := !isShared && w.params.successive > 0 && w.random.Chance(w.params.successive)
	w.calls = append(w.calls, u)
	var last *clerk.Txn
	err := k.Update(ctx, func(tx *clerk.Txn) error {
		r := w.beginRun(u, k)
		defer w.endRun(r, k, tx)
		r.deletedRanges = plan.deletedRanges
		r.stamps = plan.stamps
		r.isReadOnly = len(plan.writes) == 0 && plan.stamps.isEmpty()
		for i := range plan.writes {
			r.own = append(r.own, plan.writes[i].oid)
		}
		last = tx
		if isShared {
			return w.executeShared(ctx, p, tx, r, &plan)
		}
		if isSuccessive {
			if err := w.readSuccessively(ctx, p, tx, r); err != nil {
				return err
			}
		}
		return w.execute(ctx, tx, r, &plan)
	})
	if err == nil {
		u.runs[len(u.runs)-1].ts = last.Timestamp()
	}
	if seen, found := u.observedInError(err, &plan); found {
		w.latestReads = append(w.latestReads, latestRead{start: u.runs[len(u.runs)-1].start, end: w.now(), seen: seen})
		w.covered[EventRefusal]++
	}
	if bounds, ok := errors.AsType[*clerk.BoundsError](err); ok && -boundMost <= bounds.Sum && bounds.Sum <= boundMost {
		w.problem("AddBounded rejected a valid sum: %v", err)
	}
	c.recordOutcome(u, err)
}

// beginRun adds a run to a call.
func (c *cluster) beginRun(u *call, k *clerk.Clerk) *run {
	r := &run{call: u, number: len(c.runs) + 1, start: c.now()}
	r.isJudged = c.params.judgesAll || workload.SeesOneState(c.clerkOptions[k])
	c.runs, u.runs = append(c.runs, r), append(u.runs, r)
	return r
}

// endRun records that a run makes no more reads.
func (c *cluster) endRun(r *run, k *clerk.Clerk, tx *clerk.Txn) {
	r.returned = c.now()
	if c.clerkOptions[k].ConsistentReads {
		r.snapshot = callopt.SnapshotOf(tx)
	}
}

// recordOutcome records the result of an update.
func (c *client) recordOutcome(u *call, err error) {
	w := c.cluster
	var unknown *clerk.UnknownError
	if w.trace && len(u.runs) > 0 {
		last := u.runs[len(u.runs)-1]
		c.machine.Tracef("update, try %d, run %d: read %v, scanned %v: %s", len(u.runs), last.number, last.seen, last.scans, resultText(err, "committed"))
	}
	switch {
	case err == nil:
		u.reported = outcomeCommitted
		u.runs[len(u.runs)-1].end = w.now()
		w.covered[EventCommitted]++
	case errors.As(err, &unknown):
		u.reported, u.attempt = outcomeUnknown, unknown.Attempt
		c.unknown = append(c.unknown, u)
		w.covered[EventUnknown]++
	case errors.Is(err, clerk.ErrOutcomeForgotten):
		u.reported = outcomeUnknown
		w.covered[EventForgotten]++
	default:
		u.reported = outcomeAborted
		w.covered[EventAborted]++
	}
	if len(u.runs) > 1 {
		w.covered[EventRunAgain]++
	}
}

// askOutcome looks up the outcome of an update. It returns false if the lookup failed.
func (c *cluster) askOutcome(ctx context.Context, k *clerk.Clerk, u *call) bool {
	outcome, err := k.Outcome(ctx, u.attempt)
	if errors.Is(err, clerk.ErrOutcomeForgotten) {
		c.covered[EventForgotten]++
		return true
	}
	if err != nil {
		return false
	}
	if u.decided && u.committed != outcome.Committed {
		c.problem("two Outcome calls disagree about %v", u.attempt)
	}
	u.decided, u.committed = true, outcome.Committed
	c.operator.Machine().Tracef("Outcome of run %d: %+v", u.runs[len(u.runs)-1].number, outcome)
	if last := u.runs[len(u.runs)-1]; outcome.Committed && last.end == 0 {
		last.end = c.now()
	}
	c.covered[EventOutcome]++
	return true
}

// inquiry is the result of an Outcome call for another caller's transaction.
type inquiry struct {
	attempt   txn.Attempt
	committed bool
}

// inquire looks up the outcome of a transaction that a shard has logged, usually a recent one.
func (c *cluster) inquire(ctx context.Context, k *clerk.Clerk) {
	g := c.groups[c.random.Between(1, len(c.groups)-1)]
	last := len(g.written) - 1
	if last < 1 {
		return
	}
	first := max(1, last-4)
	if c.random.Below(4) == 0 {
		first = 1
	}
	entries := g.written[c.random.Between(first, last)]
	if len(entries) == 0 {
		return
	}
	prepare, ok := decodeOperation(entries[0].Payload).(history.PrepareTxn)
	if !ok {
		return
	}
	if outcome, err := k.Outcome(ctx, prepare.Txn.Attempt); err == nil {
		c.inquiries = append(c.inquiries, inquiry{attempt: prepare.Txn.Attempt, committed: outcome.Committed})
		c.covered[EventInquiry]++
	}
}
