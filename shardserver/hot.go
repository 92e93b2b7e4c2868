package shardserver

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// hotPeriod is the length of a window. A report covers the current window and the previous one.
	hotPeriod = 30 * time.Second
	// hotMax limits the keys tracked in a window, hotPerRequestMax those counted for one request, and hotReportedMax
	// those that HotObjects returns.
	hotMax, hotPerRequestMax, hotReportedMax = 64, 64, 20
)

// hotKeyCounter counts, for each key, the rejections and waits that conflicts cause at the primary. Requests without a
// conflict do not touch it.
type hotKeyCounter struct{ previous, current conflictWindow }

// conflictWindow counts the conflicts of one period with the Space-Saving algorithm: when the table is full, a new key
// replaces the key with the lowest weight and inherits that weight. So the table contains every key with more than
// 1/hotMax of the conflicts, whatever their order.
type conflictWindow struct {
	began time.Time
	keys  []hotKey
}

type hotKey struct {
	oid               string
	rejections, waits uint64 // since the key entered the table
	queue             waitTotals
	inherited         uint64
}

// waitTotals summarizes the waits in a key's queue that have ended.
type waitTotals struct {
	count        uint64
	sum, longest time.Duration
}

func (w *waitTotals) add(other waitTotals) {
	w.count, w.sum, w.longest = w.count+other.count, w.sum+other.sum, max(w.longest, other.longest)
}

func (k *hotKey) conflicts() uint64 {
	return k.rejections + k.waits + uint64(k.queue.sum/waitqueue.TimePerConflict)
}

func (k *hotKey) weight() uint64 { return k.conflicts() + k.inherited }

// rejected counts a rejection that these keys caused.
func (h *hotKeyCounter) rejected(now time.Time, oids []string) {
	h.count(now, oids, func(k *hotKey) { k.rejections++ })
}

// waits counts a wait for these keys.
func (h *hotKeyCounter) waits(now time.Time, oids []string) {
	h.count(now, oids, func(k *hotKey) { k.waits++ })
}

// waited adds the duration of a wait in a key's queue.
func (h *hotKeyCounter) waited(now time.Time, oid string, duration time.Duration) {
	h.rotate(now)
	h.current.entry(oid).queue.add(waitTotals{count: 1, sum: duration, longest: duration})
}

func (h *hotKeyCounter) count(now time.Time, oids []string, add func(*hotKey)) {
	h.rotate(now)
	for _, oid := range oids[:min(len(oids), hotPerRequestMax)] {
		add(h.current.entry(oid))
	}
}

// rotate starts a new window if the current one has ended.
func (h *hotKeyCounter) rotate(now time.Time) {
	switch passed := now.Sub(h.current.began); {
	case passed >= 2*hotPeriod:
		*h = hotKeyCounter{current: conflictWindow{began: now}}
	case passed >= hotPeriod:
		h.previous, h.current = h.current, conflictWindow{began: h.current.began.Add(hotPeriod)}
	}
}

// entry returns the entry of a key, and adds it if necessary.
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
	next := hotKey{oid: strings.Clone(oid)} // oid may point into a large request
	if len(c.keys) < hotMax {
		c.keys = append(c.keys, next)
		return &c.keys[len(c.keys)-1]
	}
	next.inherited = c.keys[least].weight()
	c.keys[least] = next
	return &c.keys[least]
}

// hottest returns the keys in descending order of conflicts, and the start of the period covered.
func (h *hotKeyCounter) hottest(now time.Time) (keys []hotKey, since time.Time) {
	h.rotate(now)
	since = h.current.began
	if !h.previous.began.IsZero() {
		since = h.previous.began
	}
	keys = slices.Clone(h.current.keys)
	for _, k := range h.previous.keys {
		if i := slices.IndexFunc(keys, func(other hotKey) bool { return other.oid == k.oid }); i >= 0 {
			keys[i].rejections += k.rejections
			keys[i].waits += k.waits
			keys[i].queue.add(k.queue)
		} else {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b hotKey) int {
		return cmp.Or(cmp.Compare(b.conflicts(), a.conflicts()), cmp.Compare(a.oid, b.oid))
	})
	return keys, since
}

// HotObjects returns the keys that caused the most conflicts recently. It returns nil if this replica does not serve.
func (s *Server) HotObjects() (response *pb.HotObjectsResponse) {
	s.loop.Step(func() {
		if s.servingTerm() == nil {
			return
		}
		keys, since := s.hot.hottest(s.loop.Now())
		response = &pb.HotObjectsResponse{Millis: uint64(s.loop.Now().Sub(since).Milliseconds())}
		for _, k := range keys[:min(len(keys), hotReportedMax)] {
			response.Objects = append(response.Objects, &pb.HotObject{
				Oid: []byte(k.oid), Refusals: k.rejections, Waits: k.waits, QueueWaits: k.queue.count,
				QueueWaitMicros:    uint64(k.queue.sum.Microseconds()),
				QueueWaitMaxMicros: uint64(k.queue.longest.Microseconds()),
			})
		}
	})
	return response
}

// contended returns the keys of a read that undecided transactions write.
func (r *read) contended() (oids []string) {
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
