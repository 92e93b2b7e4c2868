package shardserver

import (
	"cmp"
	"slices"
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// Conflicts are counted for one to two hotPeriods.
	hotPeriod = 30 * time.Second
	// hotMax is how many objects are counted in a period, and hotEach how many of one request. hotShown is how many HotObjects returns.
	hotMax, hotPerRequestMax, hotReportedMax = 64, 64, 20
)

// hotKeyCounter counts for which objects transactions are refused, and who waits for others that want them, at a primary. Its methods are
// called only when that happens.
type hotKeyCounter struct{ previous, current conflictWindow }

// conflictWindow are those of one period. If there are more objects than places, a new one takes the place of the object with the fewest, and
// its weight too. So every object that has more than one conflict in hotMax is there, in whichever order they come.
type conflictWindow struct {
	began time.Time
	keys  []hotKey
}

type hotKey struct {
	oid             string
	refusals, waits uint64 // since it has its place
	inherited       uint64
}

func (o *hotKey) weight() uint64 { return o.refusals + o.waits + o.inherited }

// refused counts the refusal of a transaction because of these objects.
func (h *hotKeyCounter) refused(now time.Time, oids []string) {
	h.count(now, oids, func(o *hotKey) { o.refusals++ })
}

// waits counts a transaction that waits for others that want these objects.
func (h *hotKeyCounter) waits(now time.Time, oids []string) {
	h.count(now, oids, func(o *hotKey) { o.waits++ })
}

func (h *hotKeyCounter) count(now time.Time, oids []string, add func(*hotKey)) {
	h.rotate(now)
	for _, oid := range oids[:min(len(oids), hotPerRequestMax)] {
		add(h.current.entry(oid))
	}
}

// rotate begins the next period when it is time.
func (h *hotKeyCounter) rotate(now time.Time) {
	switch passed := now.Sub(h.current.began); {
	case passed >= 2*hotPeriod:
		*h = hotKeyCounter{current: conflictWindow{began: now}}
	case passed >= hotPeriod:
		h.previous, h.current = h.current, conflictWindow{began: h.current.began.Add(hotPeriod)}
	}
}

// entry returns the place of an object.
func (c *conflictWindow) entry(oid string) *hotKey {
	least := 0
	for i := range c.keys {
		if c.keys[i].oid == oid {
			return &c.keys[i]
		}
		if c.keys[i].weight() < c.keys[least].weight() {
			least = i
		}
	}
	next := hotKey{oid: strings.Clone(oid)} // it may be a part of a large request
	if len(c.keys) < hotMax {
		c.keys = append(c.keys, next)
		return &c.keys[len(c.keys)-1]
	}
	next.inherited = c.keys[least].weight()
	c.keys[least] = next
	return &c.keys[least]
}

// hottest returns the objects with the most conflicts first, and since when these are counted.
func (h *hotKeyCounter) hottest(now time.Time) (keys []hotKey, since time.Time) {
	h.rotate(now)
	since = h.current.began
	if !h.previous.began.IsZero() {
		since = h.previous.began
	}
	keys = slices.Clone(h.current.keys)
	for _, o := range h.previous.keys {
		if i := slices.IndexFunc(keys, func(other hotKey) bool { return other.oid == o.oid }); i >= 0 {
			keys[i].refusals += o.refusals
			keys[i].waits += o.waits
		} else {
			keys = append(keys, o)
		}
	}
	slices.SortFunc(keys, func(a, b hotKey) int {
		return cmp.Or(cmp.Compare(b.refusals+b.waits, a.refusals+a.waits), cmp.Compare(a.oid, b.oid))
	})
	return keys, since
}

// HotObjects returns the objects about which transactions conflicted most lately. It returns nil if this replica does not serve.
func (s *Server) HotObjects() (response *pb.HotObjectsResponse) {
	s.loop.Step(func() {
		if s.servingTerm() == nil {
			return
		}
		keys, since := s.hot.hottest(s.loop.Now())
		response = &pb.HotObjectsResponse{Millis: uint64(s.loop.Now().Sub(since).Milliseconds())}
		for _, o := range keys[:min(len(keys), hotReportedMax)] {
			response.Objects = append(response.Objects, &pb.HotObject{Oid: []byte(o.oid), Refusals: o.refusals, Waits: o.waits})
		}
	})
	return response
}

// contended returns the objects of a place that others want too.
func (p *place) contended() (oids []string) {
	for _, w := range p.wants {
		if writers := len(w.line.writers); writers > 0 && writers+len(w.line.readers) > 1 && len(oids) < hotPerRequestMax {
			oids = append(oids, w.oid)
		}
	}
	return oids
}

// contended returns the objects of a read that undecided transactions write.
func (r *readCall) contended() (oids []string) {
	if len(r.oids) == 1 {
		return r.oids
	}
	for _, oid := range r.oids[:min(len(r.oids), hotPerRequestMax)] {
		if len(r.server.primary.Blockers([]string{oid})) > 0 {
			oids = append(oids, oid)
		}
	}
	return oids
}
