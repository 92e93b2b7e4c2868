package model

import (
	"maps"
	"slices"
	"sort"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// moment is the model after a timestamp at which it has changed. The values of its keys are in state.versions.
type moment struct {
	ts          txn.Timestamp
	changed     []string
	rows        map[int]row
	nodes       map[string]node
	sessionEnds map[string]txn.Timestamp
}

// endMoment adds the current timestamp to the moments, if it has changed a key or is the first.
func (s *state) endMoment() {
	var last moment
	if len(s.moments) > 0 {
		last = s.moments[len(s.moments)-1]
	}
	if len(s.changed) > 0 || len(s.moments) == 0 {
		s.moments = append(s.moments, moment{
			ts: s.ts, changed: s.changed, rows: copyOf(s.rows, last.rows), nodes: copyOf(s.nodes, last.nodes),
			sessionEnds: copyOf(s.sessionEnds, last.sessionEnds),
		})
	}
	s.changed = nil
}

// copyOf returns a copy of a map, which is the previous copy if that is still equal.
func copyOf[K, V comparable](current, previous map[K]V) map[K]V {
	if maps.Equal(current, previous) {
		return previous
	}
	return maps.Clone(current)
}

// past moves among the moments of a state that has replayed all records.
type past struct {
	final *state
	// shown is the state at the moment with the index at. It may only be read.
	shown *state
	at    int
}

func newPast(final *state) *past { return &past{final: final, shown: newState()} }

// indexBefore returns the index of the last moment before a timestamp, or 0.
func (p *past) indexBefore(ts txn.Timestamp) int {
	moments := p.final.moments
	return max(0, sort.Search(len(moments), func(i int) bool { return moments[i].ts >= ts })-1)
}

// seek returns the state at a moment. It is valid until the next call.
func (p *past) seek(index int) *state {
	s, target := p.shown, &p.final.moments[index]
	for _, crossed := range p.final.moments[min(p.at, index)+1 : max(p.at, index)+1] {
		for _, key := range crossed.changed {
			if v := p.final.versionsBetween(key, target.ts, 0)[0]; v.present {
				s.keys[key] = v.cell
				s.ordered.Insert(key)
			} else {
				delete(s.keys, key)
				s.ordered.Delete(key)
			}
		}
	}
	p.at = index
	s.rows, s.nodes, s.sessionEnds = target.rows, target.nodes, target.sessionEnds
	return s
}

// keysIn returns the keys of some ranges, for package check.
func keysIn(s *state, ranges []clerk.Range) check.State {
	keys := check.State{}
	for _, within := range ranges {
		for _, key := range s.keysIn(within) {
			keys[key] = check.Cell{Value: s.keys[key].value, Expires: s.keys[key].expires}
		}
	}
	return keys
}

// stateOf is the inverse of keysIn. It omits the keys that have expired at a timestamp.
func stateOf(ts txn.Timestamp, parts ...check.State) *state {
	s := newState()
	s.ts = ts
	for _, part := range parts {
		for key, c := range part {
			if c.Expires == 0 || c.Expires > ts {
				s.keys[key] = cell{c.Value, c.Expires}
				s.ordered.Insert(key)
			}
		}
	}
	return s
}

func anyContains(ranges []clerk.Range, key string) bool {
	return slices.ContainsFunc(ranges, func(within clerk.Range) bool { return within.Contains(key) })
}
