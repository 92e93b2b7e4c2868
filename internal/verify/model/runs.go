package model

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// Every run must see one state, whether or not it commits, unless its clerk is speculative. Check searches for that
// state (onestate.go). With consistent reads, it must also be the one that the clerk names, and be current.

// readSuccessively gets and scans a few times. It pauses in between, so that other transactions commit meanwhile.
func (r *run) readSuccessively(ctx context.Context) error {
	for range 2 + r.w.below(3) {
		if err := r.call(ctx, call{do: pick(r.w, (*run).get, (*run).get, (*run).scan), readOnly: true}); err != nil {
			return err
		}
		r.w.pause(ctx, r.mix.thinkTimeMax)
	}
	return nil
}

// keepReads records the calls of a run before its first write.
func (r *run) keepReads() {
	reads := r.steps[:r.readSteps:r.readSteps]
	if r.client.seesOneState && len(reads) > 0 {
		r.w.mu.Lock()
		r.w.runs = append(r.w.runs, &record{start: r.start, end: time.Now(), steps: reads})
		r.w.mu.Unlock()
	}
	if at := callopt.SnapshotOf(r.tx); r.client.hasConsistentReads && at != 0 {
		r.w.Count("runs with consistent reads")
		r.w.finish(&record{kind: view, ts: at, start: r.start, steps: reads}, nil)
	}
}

// viewed records the stored values behind all calls of a run that has not committed, including those of libraries.
func (w *Workload) viewed(v clerk.Viewed) {
	r := &record{kind: view, ts: v.Timestamp}
	found := slices.Clone(v.Keys)
	for _, read := range v.Reads {
		key := read.OID
		found = append(found, key)
		got := describeValue(read.Present, string(read.Bytes))
		r.add("a reported read", strconv.Quote(key), got, func(s *state) any {
			c, present := s.keys[key]
			return describeValue(present, c.value)
		})
	}
	for _, within := range slices.Concat(v.Ranges, v.KeyRanges) {
		r.add("keys that a reported scan has missed", within, []string{}, func(s *state) any {
			return slices.DeleteFunc(s.keysIn(within), func(key string) bool { return slices.Contains(found, key) })
		})
	}
	w.finish(r, nil)
}
