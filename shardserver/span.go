package shardserver

import (
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// confirm records that a quorum has acknowledged this primary after a timestamp was issued.
func (t *term) confirm(ts txn.Timestamp) { t.confirmed = max(t.confirmed, ts) }

// holdValues adds the span to the newest values of some keys, if the request asks for it.
func (c *contender) holdValues(oids []string, read *pb.ReadResponse) {
	s := c.server
	if c.holdUntil == 0 || s.servingTerm() == nil {
		return
	}
	hold := c.hold(s.queues.SnapshotBlocker(oids, nil).Found())
	hold.IsApplied = c.claim == 0
	for _, value := range read.GetValues() {
		hold.Changed = max(hold.Changed, txn.Timestamp(value.GetVersion()))
	}
	span := s.primary.HoldKeys(oids, hold)
	read.SpanFrom, read.SpanUntil = uint64(span.From), uint64(span.Until)
	read.SpanEnd, read.SpanLine = uint64(span.End), span.Line
}

// holdPage returns the span of the newest state of a page, if the request asks for it.
func (c *contender) holdPage(page history.Page) history.Span {
	s := c.server
	if c.holdUntil == 0 {
		return history.Span{}
	}
	hold := c.hold(s.queues.SnapshotBlocker(nil, &page.Covers).Found())
	hold.Changed = page.Changed
	return s.primary.HoldRange(page.Covers, hold)
}

// hold describes the span that the request wants. If a writer of the keys has been overtaken, it asks for the shortest
// span instead, because a longer one could reject that writer's next attempt too.
func (c *contender) hold(hasOvertakenWriter bool) history.Hold {
	hold := history.Hold{Confirmed: c.server.servingTerm().confirmed}
	if !hasOvertakenWriter {
		hold.Wanted = c.holdUntil
	}
	return hold
}
