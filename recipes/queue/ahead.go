package queue

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// aheadMax is how many items are found at once. When few are left, one worker looks for more while the others go on.
	aheadMax, aheadFew = 256, 64
	// spreadMax takes the place of aheadMax for some time after an item was lost to another process.
	spreadMax, spreadTime = 1024, 5 * time.Second
	// skipTime is how long an item that another process has reserved is left alone.
	skipTime = 500 * time.Millisecond
)

// ahead is what the workers of a process know about the front of the queue.
type ahead struct {
	mu    sync.Mutex
	found []item // which no worker here has, ascending by name
	place int    // of the next one
	more  bool   // there are more behind them, or were
	// held has the items that workers here have, and those that they have taken since the last look began, which it may find.
	held map[string]outcome
	// skipped has the items that other processes have reserved, and when to try them again.
	skipped map[string]time.Time
	from    string // where the next look begins, if there is nothing left
	number  int    // of the last look
	// returned is called when a worker here gives an item back. It may be nil.
	returned func()
	// spread is until when other processes are believed to take items too. Their workers and those here begin at
	// random places then, so that they do not all want the same item.
	spread time.Time
}

type item struct {
	name string
	look int // the number of the look that has found it
}

// outcome is what has become of an item.
type outcome int

const (
	held     outcome = iota
	left             // it is still in the queue, or may be
	taken            // a worker here has taken it
	lost             // it was gone
	reserved         // another process works on it
)

// take returns the next item, if there is one, and whether there are enough others.
func (a *ahead) take() (next item, ok, enough bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.found) == 0 {
		return item{}, false, false
	}
	a.place %= len(a.found)
	next = a.found[a.place]
	a.found = slices.Delete(a.found, a.place, a.place+1)
	a.held[next.name] = held
	return next, true, !a.more || len(a.found) >= aheadFew
}

// end notes what has become of an item that a worker had.
func (a *ahead) end(had item, what outcome) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.held, had.name)
	switch {
	case what == taken:
		a.held[had.name] = taken
	case what == left:
		place := a.before(had.name)
		a.found = slices.Insert(a.found, place, had)
		a.place = min(a.place, place)
		if a.returned != nil {
			a.returned()
		}
	case what == reserved:
		a.skipped[had.name] = time.Now().Add(skipTime)
	case had.look == a.number: // so others are gone too, probably
		a.spread = time.Now().Add(spreadTime)
		a.from, a.found, a.more = a.first(), nil, true
	}
}

// before returns how many of the items found come before a name.
func (a *ahead) before(name string) int {
	place, _ := slices.BinarySearchFunc(a.found, name, func(i item, name string) int { return strings.Compare(i.name, name) })
	return place
}

// first returns where to look so that nothing that was found is missing.
func (a *ahead) first() string {
	if len(a.found) > 0 {
		return min(a.from, a.found[0].name)
	}
	return a.from
}

// some reports whether there are items that no worker here has.
func (a *ahead) some() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.found) > 0
}

// onReturn lets call be called when a worker here gives an item back. It returns false if there is one already.
func (a *ahead) onReturn(call func()) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.returned = call
	return len(a.found) == 0
}

// begin begins a look. It returns where, if there is no reason to begin earlier, and how many items to look for at most.
// That includes those which fill leaves out, so that they cannot hide the items behind them.
func (a *ahead) begin() (from string, most int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, what := range a.held {
		if what == taken {
			delete(a.held, name)
		}
	}
	now := time.Now()
	maps.DeleteFunc(a.skipped, func(_ string, until time.Time) bool { return now.After(until) })
	if most = aheadMax; now.Before(a.spread) {
		most = spreadMax
	}
	return a.first(), most + len(a.held) + len(a.skipped)
}

// fill ends a look that began at a name. It has found these items, and maybe there are more behind them. What was handed back
// before that name stays.
func (a *ahead) fill(from string, names []string, more bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.number++
	a.found, a.place = a.found[:a.before(from)], 0
	for _, name := range names {
		_, skipped := a.skipped[name]
		if _, here := a.held[name]; !here && !skipped {
			a.found = append(a.found, item{name: name, look: a.number})
		}
	}
	if a.more = more; len(names) > 0 {
		a.from = names[len(names)-1]
	}
	if time.Now().Before(a.spread) && len(a.found) > 0 {
		a.place = rand.IntN(len(a.found))
	}
}
