package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// aheadMax is how far the state of a run may lie after its end, because a shard with a fast clock expires keys early.
const aheadMax = 5 * time.Second

// lossSearch is a search among the attempts that were lost shortly before a run, or during it.
type lossSearch struct {
	// age also limits how far a deposed primary lags behind its successor.
	age         time.Duration
	branchesMax int
}

// runJudge searches the replayed history for the one state that a run has seen. That state may be stale.
type runJudge struct {
	w       *Workload
	past    *past
	records []*record // in the order of their timestamps
	times   timeline
	lost    []*sentAttempt
}

// checkRuns checks that the reads of each run hold together in one state, whether or not it has committed.
func (w *Workload) checkRuns(final *state, records []*record) error {
	j := runJudge{w: w, past: newPast(final), records: records, times: newTimeline(records), lost: w.attempts.lost()}
	near, far := lossSearch{2 * time.Second, 1024}, lossSearch{30 * time.Second, 64}
	for _, r := range w.runs {
		switch {
		case j.isCommittedState(r, r.steps):
			w.counts["runs that saw one state"]++
		case j.isStateWithLosses(r, near, true), j.isStateWithLosses(r, far, false):
			w.counts["runs that saw a lost transaction"]++
		default:
			_, before := j.times.span(r.start, r.end)
			earlier := records[:sort.Search(len(records), func(i int) bool { return records[i].ts >= before })]
			return fmt.Errorf("a run did not see one state:\n%vafter these transactions:\n%s", r, recent(earlier))
		}
	}
	return nil
}

// allHold replays steps, and reports whether each has its result.
func allHold(steps []step, s *state) bool {
	return !slices.ContainsFunc(steps, func(next step) bool { return next.replay(s) != next.got })
}

// indexAt returns the index of the last moment that may precede a time.
func (j *runJudge) indexAt(at time.Time) int {
	_, before := j.times.span(at, at)
	return j.past.indexBefore(before)
}

// isCommittedState reports whether some reads of a run hold at one moment. It tries the most likely ones first.
func (j *runJudge) isCommittedState(r *record, reads []step) bool {
	end := j.indexAt(r.end)
	for i := end; i >= 0; i-- {
		if allHold(reads, j.past.seek(i)) {
			return true
		}
	}
	for i := end + 1; i <= j.indexAt(r.end.Add(aheadMax)); i++ {
		if allHold(reads, j.past.seek(i)) {
			return true
		}
	}
	return false
}

// isStateWithLosses reports whether lost attempts explain the reads of a run. The model cannot derive rows and nodes
// from the keys that an attempt writes, so with excusesLibraries, any such write excuses the reads of libraries.
func (j *runJudge) isStateWithLosses(r *record, options lossSearch, excusesLibraries bool) bool {
	lost := slices.DeleteFunc(slices.Clone(j.lost), func(a *sentAttempt) bool {
		return a.sent.After(r.end) || a.active.Before(r.start.Add(-options.age))
	})
	if !slices.ContainsFunc(lost, (*sentAttempt).hasOwnCause) {
		return false
	}
	plain, ofLibraries := splitSteps(r.steps)
	ranges := rangesOf(plain)
	search := check.Search{Lost: j.lostChanges(lost, ranges, options.age), BranchesMax: options.branchesMax}
	isExcused := excusesLibraries && len(ofLibraries) > 0 && slices.ContainsFunc(lost, func(a *sentAttempt) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(a.writes)), isLibraryKey)
	})
	switch {
	case isExcused && j.isCommittedState(r, plain):
		return true
	case len(search.Lost) == 0, !isExcused && !j.isCommittedState(r, ofLibraries):
		return false
	}
	earliest := slices.MinFunc(search.Lost, func(a, b check.Change) int { return cmp.Compare(a.Earliest, b.Earliest) })
	first := j.past.indexBefore(earliest.Earliest)
	search.Initial = keysIn(j.past.seek(first), ranges)
	for i := first + 1; i <= j.indexAt(r.end.Add(options.age)); i++ {
		search.Committed = append(search.Committed, j.committedChange(i, ranges)...)
	}
	return search.Finds(func(s check.State) bool { return allHold(plain, stateOf(0, s)) })
}

func splitSteps(steps []step) (plain, ofLibraries []step) {
	for _, next := range steps {
		if next.usesLibrary {
			ofLibraries = append(ofLibraries, next)
		} else {
			plain = append(plain, next)
		}
	}
	return plain, ofLibraries
}

// rangesOf returns the ranges that gets and scans read.
func rangesOf(steps []step) (ranges []clerk.Range) {
	for _, next := range steps {
		if next.reads != nil {
			ranges = append(ranges, *next.reads)
		}
	}
	return ranges
}

// lostChanges returns the writes of lost attempts in some ranges.
func (j *runJudge) lostChanges(lost []*sentAttempt, ranges []clerk.Range, age time.Duration) (changes []check.Change) {
	for _, a := range lost {
		writes := slices.DeleteFunc(slices.Collect(maps.Values(a.writes)), func(w txn.WriteEntry) bool {
			return !anyContains(ranges, w.OID)
		})
		if len(writes) == 0 {
			continue
		}
		earliest, latest := j.times.span(a.sent.Add(-age), a.active.Add(age))
		latest = cmp.Or(a.ts, latest)
		apply := func(s check.State, ts txn.Timestamp) bool {
			for _, write := range txn.WritesAt(writes, ts) {
				s.Write(&write, ts)
			}
			return true
		}
		changes = append(changes, check.Change{TS: a.ts, Earliest: min(earliest, latest), Latest: latest, Apply: apply})
	}
	changes = changes[max(0, len(changes)-check.LostMax):]
	slices.SortStableFunc(changes, func(a, b check.Change) int { return cmp.Compare(a.TS, b.TS) })
	return changes
}

// committedChange returns the transaction of a moment, if it writes in some ranges. It takes its other keys from the
// committed history.
func (j *runJudge) committedChange(index int, ranges []clerk.Range) []check.Change {
	m := j.past.final.moments[index]
	isRead := func(key string) bool { return anyContains(ranges, key) }
	var steps []step
	first := sort.Search(len(j.records), func(i int) bool { return j.records[i].ts >= m.ts })
	for _, r := range j.records[first:] {
		if r.ts != m.ts || r.kind == view {
			break
		}
		plain, _ := splitSteps(r.steps)
		steps = append(steps, plain...)
	}
	if len(steps) == 0 || !slices.ContainsFunc(m.changed, isRead) {
		return nil
	}
	used := rangesOf(steps)
	for _, key := range j.w.keys {
		used = append(used, clerk.Key(key))
	}
	others := keysIn(j.past.seek(index-1), used)
	maps.DeleteFunc(others, func(key string, _ check.Cell) bool { return isRead(key) })
	return []check.Change{{TS: m.ts, Apply: func(keys check.State, ts txn.Timestamp) bool {
		s := stateOf(ts, others, keys)
		hasRead := allHold(steps, s)
		clear(keys)
		maps.Copy(keys, keysIn(s, ranges))
		return hasRead
	}}}
}
