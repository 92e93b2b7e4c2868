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
	hotMax, hotEach, hotShown = 64, 64, 20
)

// hotObjects counts for which objects transactions are refused, and who waits for others that want them, at a primary. Its methods are
// called only when that happens.
type hotObjects struct{ before, now conflicts }

// conflicts are those of one period. If there are more objects than places, a new one takes the place of the object with the fewest, and
// its weight too. So every object that has more than one conflict in hotMax is there, in whichever order they come.
type conflicts struct {
	began   time.Time
	objects []hotObject
}

type hotObject struct {
	oid             string
	refusals, waits uint64 // since it has its place
	inherited       uint64
}

func (o *hotObject) weight() uint64 { return o.refusals + o.waits + o.inherited }

// refused counts the refusal of a transaction because of these objects.
func (h *hotObjects) refused(now time.Time, oids []string) {
	h.count(now, oids, func(o *hotObject) { o.refusals++ })
}

// waits counts a transaction that waits for others that want these objects.
func (h *hotObjects) waits(now time.Time, oids []string) {
	h.count(now, oids, func(o *hotObject) { o.waits++ })
}

func (h *hotObjects) count(now time.Time, oids []string, add func(*hotObject)) {
	h.turnOver(now)
	for _, oid := range oids[:min(len(oids), hotEach)] {
		add(h.now.object(oid))
	}
}

// turnOver begins the next period when it is time.
func (h *hotObjects) turnOver(now time.Time) {
	switch passed := now.Sub(h.now.began); {
	case passed >= 2*hotPeriod:
		*h = hotObjects{now: conflicts{began: now}}
	case passed >= hotPeriod:
		h.before, h.now = h.now, conflicts{began: h.now.began.Add(hotPeriod)}
	}
}

// object returns the place of an object.
func (c *conflicts) object(oid string) *hotObject {
	least := 0
	for i := range c.objects {
		if c.objects[i].oid == oid {
			return &c.objects[i]
		}
		if c.objects[i].weight() < c.objects[least].weight() {
			least = i
		}
	}
	next := hotObject{oid: strings.Clone(oid)} // it may be a part of a large request
	if len(c.objects) < hotMax {
		c.objects = append(c.objects, next)
		return &c.objects[len(c.objects)-1]
	}
	next.inherited = c.objects[least].weight()
	c.objects[least] = next
	return &c.objects[least]
}

// hottest returns the objects with the most conflicts first, and since when these are counted.
func (h *hotObjects) hottest(now time.Time) (objects []hotObject, since time.Time) {
	h.turnOver(now)
	since = h.now.began
	if !h.before.began.IsZero() {
		since = h.before.began
	}
	objects = slices.Clone(h.now.objects)
	for _, o := range h.before.objects {
		if i := slices.IndexFunc(objects, func(other hotObject) bool { return other.oid == o.oid }); i >= 0 {
			objects[i].refusals += o.refusals
			objects[i].waits += o.waits
		} else {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, func(a, b hotObject) int {
		return cmp.Or(cmp.Compare(b.refusals+b.waits, a.refusals+a.waits), cmp.Compare(a.oid, b.oid))
	})
	return objects, since
}

// HotObjects returns the objects about which transactions conflicted most lately. It returns nil if this replica does not serve.
func (s *Server) HotObjects() (response *pb.HotObjectsResponse) {
	s.turns.Step(func() {
		if s.serving() == nil {
			return
		}
		objects, since := s.hot.hottest(s.turns.Now())
		response = &pb.HotObjectsResponse{Millis: uint64(s.turns.Now().Sub(since).Milliseconds())}
		for _, o := range objects[:min(len(objects), hotShown)] {
			response.Objects = append(response.Objects, &pb.HotObject{Oid: []byte(o.oid), Refusals: o.refusals, Waits: o.waits})
		}
	})
	return response
}

// contended returns the objects of a place that others want too.
func (p *place) contended() (oids []string) {
	for _, w := range p.wants {
		if writers := len(w.line.writers); writers > 0 && writers+len(w.line.readers) > 1 && len(oids) < hotEach {
			oids = append(oids, w.oid)
		}
	}
	return oids
}

// contended returns the objects of a read that undecided transactions write.
func (r *reading) contended() (oids []string) {
	if len(r.oids) == 1 {
		return r.oids
	}
	for _, oid := range r.oids[:min(len(r.oids), hotEach)] {
		if len(r.server.front.Blockers([]string{oid})) > 0 {
			oids = append(oids, oid)
		}
	}
	return oids
}
