package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/sim/virtual"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// told is what a caller was told about an update.
type told uint8

const (
	toldNothing told = iota // its process died
	toldCommitted
	toldAborted
	toldUnknown
)

// call is one update, which may run its function several times.
type call struct {
	runs []*run
	told told
	// attempt is set after toldUnknown.
	attempt txn.Attempt
	// decided: an Outcome has told more, namely whether it committed.
	decided, committed bool
}

// run is one run of an update's function. The values that it writes name it.
type run struct {
	call       *call
	number     int
	start, end uint64 // by an exact clock; end is 0 if nobody was told
	seen       []sight
	scans      []scan
	own        []string      // what it writes one by one
	clears     []txn.Range   // what it deletes beside that
	after      []sight       // of what it has written itself
	beyond     sight         // the number to which it could not add within the bounds
	ts         txn.Timestamp // as its caller was told; or 0
}

// ending is the end of a call, for the trace.
func ending(err error, well string) string {
	if err == nil {
		return well
	}
	return err.Error()
}

// view is a snapshot that was read.
type view struct {
	timestamp  txn.Timestamp
	start, end uint64
	seen       []sight
	scans      []scan
}

// latest is a read of one newest value.
type latest struct {
	start, end uint64
	seen       sight
}

// client is a machine with a clerk, in all its lives.
type client struct {
	cluster *cluster
	machine *virtual.Machine
	left    int      // calls that are not made yet
	busy    int      // callers
	other   bool     // it is of another make, and has no clerk
	watcher *watcher // nil: it makes calls
	// asked are the calls with an unknown outcome.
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
	if c.left <= 0 {
		return
	}
	c.busy++
	if c.other {
		p.Go(func() { c.runOther(p) })
		return
	}
	p.Go(func() {
		k := c.cluster.dial(p)
		for range c.cluster.params.Callers {
			c.busy++
			p.Go(func() {
				c.calls(p, k)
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
	return clerk.Over(router, options, c.params.Omitted.Commit, c.params.Omitted.Terminator)
}

// calls is one caller.
func (c *client) calls(p *virtual.Process, k *clerk.Clerk) {
	random, params := c.cluster.random, &c.cluster.params
	for c.left > 0 {
		c.left--
		_ = env.Sleep(context.Background(), p, random.Span(0, params.PauseMax))
		patience := params.Patience
		if random.Chance(params.Impatient) {
			patience = random.Span(0, 20*time.Millisecond)
		}
		ctx, cancel := env.WithTimeout(context.Background(), p, patience)
		switch draw := random.Below(1000); {
		case draw < params.Views:
			c.cluster.view(ctx, p, k)
		case draw < params.Views+params.Latest:
			c.cluster.latest(ctx, k)
		case draw < params.Views+params.Latest+params.Outcomes && len(c.unknown) > 0:
			c.cluster.askOutcome(ctx, k, c.unknown[random.Below(len(c.unknown))])
		case draw >= 1000-params.Inquiries:
			c.cluster.inquire(ctx, k)
		default:
			c.update(ctx, k)
		}
		cancel()
	}
}

// some draws different objects.
func (c *cluster) some(most int) (oids []string) {
	for range c.random.Between(1, most) {
		if oid := c.objects[c.random.Below(len(c.objects))]; !slices.Contains(oids, oid) {
			oids = append(oids, oid)
		}
	}
	return oids
}

// moment is the present time, never 0.
func (c *cluster) moment() uint64 { return uint64(c.world.Now()) + 1 }

// momentAgo is the moment up to which a snapshot of that age must have everything. Clocks may be a little wrong. If they are, a
// snapshot may be much older after a change of the coordinator's primary, so that then nothing is sure.
func (c *cluster) momentAgo(age time.Duration) uint64 {
	if c.groups[0].lives > 1 && (c.params.ClockOffset != 0 || c.params.ClockPPM != 0) {
		return 0
	}
	return uint64(max(0, c.world.Now()-age-age/16-time.Millisecond))
}

func (c *cluster) view(ctx context.Context, p *virtual.Process, k *clerk.Clerk) {
	v := view{start: c.moment()}
	oids, scans, age := c.someRead(c.params.ReadsMax+1), c.random.Chance(c.params.Scans), time.Duration(0)
	if c.random.Chance(c.params.Ago) {
		age = c.random.Span(time.Millisecond, 200*time.Millisecond)
		v.start = c.momentAgo(age)
	}
	err := k.ViewAgo(ctx, age, func(s *clerk.Snapshot) error {
		v.timestamp = s.Timestamp()
		if pondering := c.random.Span(0, c.params.Pondering); pondering > 0 && !c.healing {
			_ = env.Sleep(ctx, p, pondering)
		}
		if scans {
			scanned, err := c.through(ctx, s.Scan, nil, false)
			if v.scans = append(v.scans, scanned); err != nil || c.random.Below(2) == 0 {
				return err
			}
		}
		values, err := s.GetMulti(ctx, oids...)
		for i, value := range values {
			v.seen = append(v.seen, sightOf(oids[i], value))
			c.lastSeen[c.random.Below(len(c.lastSeen))] = v.seen[i]
		}
		return err
	})
	if c.trace {
		c.operator.Machine().Tracef("snapshot %d: read %v, scanned %v: %s", v.timestamp, v.seen, v.scans, ending(err, "done"))
	}
	if err == nil {
		v.end = c.moment()
		c.views = append(c.views, v)
		c.covered[EventView]++
	}
}

func (c *cluster) latest(ctx context.Context, k *clerk.Clerk) {
	l, oid := latest{start: c.moment()}, c.someRead(1)[0]
	value, err := k.GetLatest(ctx, oid)
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return
	}
	l.seen, l.end = sightOf(oid, clerk.Value{Present: err == nil, Bytes: value}), c.moment()
	c.latests = append(c.latests, l)
	c.covered[EventLatest]++
}

// update runs one update, perhaps several times.
func (c *client) update(ctx context.Context, k *clerk.Clerk) {
	w := c.cluster
	u, does := &call{}, w.someWork()
	w.calls = append(w.calls, u)
	var last *clerk.Txn
	err := k.Update(ctx, func(tx *clerk.Txn) error {
		r := &run{call: u, number: len(w.runs) + 1, start: w.moment(), clears: does.clears}
		for i := range does.writes {
			r.own = append(r.own, does.writes[i].oid)
		}
		w.runs, u.runs, last = append(w.runs, r), append(u.runs, r), tx
		return w.run(ctx, tx, r, &does)
	})
	if err == nil {
		u.runs[len(u.runs)-1].ts = last.Timestamp()
	}
	if seen, found := u.refusal(err, &does); found {
		w.latests = append(w.latests, latest{start: u.runs[len(u.runs)-1].start, end: w.moment(), seen: seen})
		w.covered[EventRefusal]++
	}
	c.learn(u, err)
}

// learn records what a caller was told.
func (c *client) learn(u *call, err error) {
	w := c.cluster
	var unknown *clerk.UnknownError
	if w.trace && len(u.runs) > 0 {
		last := u.runs[len(u.runs)-1]
		c.machine.Tracef("update, try %d, run %d: read %v, scanned %v: %s", len(u.runs), last.number, last.seen, last.scans, ending(err, "committed"))
	}
	switch {
	case err == nil:
		u.told = toldCommitted
		u.runs[len(u.runs)-1].end = w.moment()
		w.covered[EventCommitted]++
	case errors.As(err, &unknown):
		u.told, u.attempt = toldUnknown, unknown.Attempt
		c.unknown = append(c.unknown, u)
		w.covered[EventUnknown]++
	case errors.Is(err, clerk.ErrOutcomeForgotten):
		u.told = toldUnknown
		w.covered[EventForgotten]++
	default:
		u.told = toldAborted
		w.covered[EventAborted]++
	}
	if len(u.runs) > 1 {
		w.covered[EventRunAgain]++
	}
}

// askOutcome finds out what became of an update. It returns false if there was no answer.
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
		c.problem("two Outcomes differ about %v", u.attempt)
	}
	u.decided, u.committed = true, outcome.Committed
	c.operator.Machine().Tracef("Outcome of run %d: %+v", u.runs[len(u.runs)-1].number, outcome)
	if last := u.runs[len(u.runs)-1]; outcome.Committed && last.end == 0 {
		last.end = c.moment()
	}
	c.covered[EventOutcome]++
	return true
}

// inquiry is what an Outcome said about another caller's transaction.
type inquiry struct {
	attempt   txn.Attempt
	committed bool
}

// inquire asks for the outcome of a transaction that a shard has logged, mostly lately.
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
	prepare, ok := parsed(entries[0].Payload).(history.PrepareTxn)
	if !ok {
		return
	}
	if outcome, err := k.Outcome(ctx, prepare.Txn.Attempt); err == nil {
		c.inquiries = append(c.inquiries, inquiry{attempt: prepare.Txn.Attempt, committed: outcome.Committed})
		c.covered[EventInquiry]++
	}
}
