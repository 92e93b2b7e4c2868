package model

import (
	"slices"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// One clerk has consistent reads, so all its runs are compared with the model, whether or not they commit.

// keepReads records the calls of a run before its first write, as reads of its snapshot.
func (r *run) keepReads() {
	at := callopt.SnapshotOf(r.tx)
	if at == 0 {
		return
	}
	r.w.Count("runs with consistent reads")
	r.w.finish(&record{kind: view, ts: at, start: r.start, steps: r.steps[:r.readSteps:r.readSteps]}, nil)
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
