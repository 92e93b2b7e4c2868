package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	"github.com/viewline/viewline/txn"
)

// In a shared run or view, several goroutines read the same few keys and overlapping ranges. The checker gets every
// value that any of them saw, so two different values of one key cannot both pass.

// sharedCounts counts the shared runs that committed, the shared views, and the reads that raced with a write.
type sharedCounts struct{ runs, views, racing uint64 }

// sharedRuns: goroutines share most transactions and snapshots, while the keys change often and responses are delayed.
func sharedRuns(p *Params) {
	manyScans(p)
	p.shared = 800
	p.consistent = 500
	p.Objects = 3
	p.Changes = 300
	p.Views = 200
	p.Blind = 300
	p.PauseMax = 10 * time.Millisecond
	p.Delays = Delays{Requests: 100, Answers: 100, Max: 20 * time.Millisecond}
}

// together runs each task in a goroutine, after a short pause. It waits for all, and returns the first error.
func (c *cluster) together(ctx context.Context, p *virtual.Process, tasks []func() error) (first error) {
	var group env.Group
	for _, task := range tasks {
		group.Go(p, func() {
			if c.random.Below(2) == 0 {
				_ = env.Sleep(ctx, p, c.random.Span(0, 2*c.params.Network.LatencyMax)) // the task reports the error
			}
			err := task()
			if errors.Is(err, clerk.ErrConcurrentUse) || errors.Is(err, clerk.ErrTxnDone) {
				c.problem("a goroutine could not share a transaction: %v", err)
			}
			if first == nil {
				first = err
			}
		})
	}
	group.Wait(p)
	return first
}

// readers returns tasks that get some of the keys, or scan. They add their results to seen and scans.
func (c *cluster) readers(
	ctx context.Context, from clerk.Reader, oids []string, seen *[]observation, scans *[]scan,
) (tasks []func() error) {
	get := func() error {
		read := from.GetMulti
		if tx, ok := from.(*clerk.Txn); ok && c.random.Below(4) == 0 {
			read = tx.GetMultiForUpdate
		}
		found, err := readWith(ctx, read, oids[c.random.Below(len(oids)):])
		*seen = append(*seen, found...)
		return err
	}
	scanRange := func() error {
		scanned, err := c.randomScan(ctx, from.Scan, nil, false)
		*scans = append(*scans, scanned)
		return err
	}
	for range c.random.Between(2, 5) {
		if c.random.Chance(c.params.Scans) {
			tasks = append(tasks, scanRange)
		} else {
			tasks = append(tasks, get)
		}
	}
	return tasks
}

// readTogether lets goroutines share the snapshot of a view.
func (c *cluster) readTogether(ctx context.Context, p *virtual.Process, s *clerk.Snapshot, v *view) error {
	c.shared.views++
	return c.together(ctx, p, c.readers(ctx, s, c.randomReadKeys(c.params.ReadsMax+1), &v.seen, &v.scans))
}

// executeShared runs a plan with goroutines. The readers race with the deletion of its range, or else with those of its
// writes whose result does not depend on their order. The other writes follow.
func (c *cluster) executeShared(
	ctx context.Context, p *virtual.Process, tx *clerk.Txn, r *run, plan *updatePlan,
) error {
	r.isShared = true
	if err := plan.expect(tx); err != nil {
		return err
	}
	var seen []observation
	var scans []scan
	tasks := c.readers(ctx, tx, slices.Concat(c.randomKeys(1), plan.reads), &seen, &scans)
	tasks = append(tasks, func() error { return c.putStamped(tx, r) })
	for _, within := range plan.deletedRanges {
		tasks = append(tasks, func() error {
			_, err := tx.DeleteRange(ctx, within)
			return err
		})
	}
	var later []*write
	for i := range plan.writes {
		w := &plan.writes[i]
		if len(plan.deletedRanges) > 0 || !plan.writesOnce(w.oid) || w.within || c.random.Below(3) == 0 {
			later = append(later, w)
			continue
		}
		r.racingWrites = append(r.racingWrites, w.oid)
		tasks = append(tasks, func() error { return c.write(ctx, tx, r, plan, w) })
	}
	err := c.together(ctx, p, tasks)
	r.addShared(seen, scans)
	for i := 0; err == nil && i < len(later); i++ {
		err = c.write(ctx, tx, r, plan, later[i])
	}
	return err
}

func (r *run) deletes(oid string) bool {
	return slices.ContainsFunc(r.deletedRanges, func(within txn.Range) bool { return within.Contains(oid) })
}

// addShared records the reads of the goroutines. Those that may have seen a write of the run go to r.racing.
func (r *run) addShared(seen []observation, scans []scan) {
	withoutRacing := func(all []observation) (others []observation) {
		for _, o := range all {
			if slices.Contains(r.racingWrites, o.oid) || (!o.present && r.deletes(o.oid)) {
				r.racing = append(r.racing, o)
			} else {
				others = append(others, o)
			}
		}
		return others
	}
	r.seen = withoutRacing(seen)
	for _, s := range scans {
		judged := scan{seen: withoutRacing(s.seen)}
		for _, oid := range r.racingWrites {
			if s.foundAbsent(oid) {
				r.racing = append(r.racing, observation{oid: oid})
			}
		}
		if len(r.deletedRanges) == 0 { // otherwise any key may be missing
			for _, within := range s.covers {
				judged.covers = append(judged.covers, subtractKeys(within, r.racingWrites)...)
			}
		}
		r.scans = append(r.scans, judged)
	}
}

func (s *scan) foundAbsent(oid string) bool {
	return slices.ContainsFunc(s.covers, func(within txn.Range) bool { return within.Contains(oid) }) &&
		!slices.ContainsFunc(s.seen, func(o observation) bool { return o.oid == oid })
}

// checkRacingReads checks that a read beside a write of the same key saw the state before or after that write.
func (chk *checker) checkRacingReads(recorded []check.Transaction) {
	c := chk.cluster
	var all map[string][]keyVersion
	for _, r := range c.runs {
		a := chk.committed[r]
		if a == nil || !r.isShared {
			continue
		}
		c.shared.runs++
		if all == nil {
			all = versionsByKey(recorded)
		}
		for _, seen := range r.racing {
			c.shared.racing++
			if !r.deletes(seen.oid) && !seen.fitsAround(all[seen.oid], a.TS) {
				c.problem("run %d read %v, which the key held neither before nor after its write", r.number, seen)
			}
		}
	}
}

// fitsAround reports whether the observation shows the version just before ts, or the one at ts. After an idle write,
// they are the same.
func (o *observation) fitsAround(versions []keyVersion, ts txn.Timestamp) bool {
	before, after := keyVersion{}, keyVersion{}
	for _, v := range versions {
		if v.from < ts {
			before = v
		}
		if v.from <= ts {
			after = v
		}
	}
	return slices.ContainsFunc([]keyVersion{before, after}, func(v keyVersion) bool {
		if !v.present || v.expires <= ts {
			return !o.present
		}
		return o.keyOnly || o.allows(true, v.value)
	})
}
