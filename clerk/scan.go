package clerk

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Range is a part of the names of all objects, in the order of their bytes: from From on, and before To. An empty To means that
// it has no end. So the zero Range has all objects.
type Range = txn.Range

// Prefix returns the range of all names that begin with a prefix.
func Prefix(prefix string) Range { return txn.Prefix(prefix) }

// ScanOptions say what a scan returns. The zero value returns all objects of the range with their values.
type ScanOptions struct {
	// Limit is the most objects that are returned; 0: all. The next page begins behind the last name: Range.From = name + "\x00";
	// with Reverse, it ends before the last name: Range.To = name.
	Limit int
	// Reverse begins with the last name of the range.
	Reverse bool
	// KeysOnly leaves the values out.
	KeysOnly bool
	// ChangedSince leaves out the values of objects that have not changed since a timestamp: their Version is at or below it. It has no
	// effect in a transaction.
	ChangedSince txn.Timestamp
}

// Object is an object that a scan has found.
type Object struct {
	OID string
	// Value must not be changed. It is nil only if KeysOnly or ChangedSince left it out.
	Value []byte
	// Version is the timestamp of the newest write, and Expires the one from which on the object is gone, or 0. Scans with KeysOnly
	// return neither.
	Version, Expires txn.Timestamp
}

// Scan returns the objects of a range in the snapshot, in the order of their names:
//
//	for object, err := range s.Scan(ctx, clerk.Prefix("user/"), clerk.ScanOptions{}) {
//		if err != nil {
//			return err
//		}
//		...
//	}
//
// An error is the last thing that it returns. It is an ErrScan, or a *txn.LimitError, if the range ends before it begins or an
// option makes no sense; an ErrUpgrade if the cluster cannot scan yet; and otherwise one of those of Get.
//
// The objects arrive in pages of about 1 MiB from all shards of the range at once, each one page ahead. The loop may do anything meanwhile,
// also read from the snapshot, and may end at any time. A scan that may end early should have a Limit, so that the shards
// send no more than that.
func (s *Snapshot) Scan(ctx context.Context, within Range, options ScanOptions) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		if err := options.check(within); err != nil {
			yield(Object{}, err)
			return
		}
		m := s.clerk.merge(ctx, s, within, options)
		defer m.stop()
		if s.clerk.options.Hooks.Viewed != nil && !options.KeysOnly && options.ChangedSince == 0 {
			defer func() { s.ranges, s.reads = append(s.ranges, m.covered()...), append(s.reads, m.reads...) }()
		}
		for {
			found, err := m.next(ctx)
			if err != nil {
				yield(Object{}, err)
				return
			}
			if found == nil || !yield(found.Object, nil) {
				return
			}
		}
	}
}

// check returns an error for a scan that makes no sense.
func (o ScanOptions) check(within Range) error {
	if isEmpty(within) {
		within.To = "" // only the length of its ends can be wrong
	}
	err := within.Check()
	switch {
	case errors.Is(err, txn.ErrRange):
		return fmt.Errorf("%w: %w", ErrScan, err)
	case err == nil && o.Limit < 0:
		return fmt.Errorf("%w: its Limit is %d, the least is 0, for all objects", ErrScan, o.Limit)
	default:
		return err
	}
}

// isEmpty reports whether a range ends where it begins, as it does after the last page of a scan. The first name is "\x00".
func isEmpty(within Range) bool { return within.To == max(within.From, "\x00") }

// checkRange is Range.Check, and also refuses a range that ends before the first name, such as Key("").
func checkRange(within Range) error {
	if within.To == "\x00" {
		return fmt.Errorf("%w: it ends before %q, and a name has at least one byte", txn.ErrRange, within.To)
	}
	return within.Check()
}

// merge is what the shards have of a range, in one order.
type merge struct {
	clerk     *Clerk
	timestamp txn.Timestamp // 0: the newest state, for an update
	anywhere  bool          // see ViewAgo
	estimated bool
	within    Range
	options   ScanOptions
	wanted    int // how many more objects
	shards    []*pages
	ended     bool   // there are no others
	reads     []Read // all objects that next has returned, for Hooks.Viewed
}

// pages is what one shard has of the range.
type pages struct {
	*merge
	shard txn.ShardID
	found []scanned // what is left of the last page
	rest  Range     // what no page has covered yet
	next  *page     // which was asked for; nil: none
}

type page struct {
	sent   route.Sent
	answer chan answer
}

type answer struct {
	response *pb.Response
	err      error
}

type scanned struct {
	Object
	print uint64 // of the value
	shard txn.ShardID
}

func (c *Clerk) merge(ctx context.Context, at *Snapshot, within Range, options ScanOptions) *merge {
	m := &merge{clerk: c, within: within, options: options, wanted: options.Limit}
	if at != nil {
		m.timestamp, m.anywhere, m.estimated = at.timestamp, at.anywhere, at.estimated
	}
	if m.wanted == 0 {
		m.wanted = math.MaxInt
	}
	if isEmpty(within) {
		return m
	}
	for _, shard := range c.router.Map().Holding(within.From, within.To) {
		p := &pages{merge: m, shard: shard, rest: within}
		m.shards = append(m.shards, p)
		p.ask(ctx)
	}
	return m
}

// stop gives up the pages that are not needed any more.
func (m *merge) stop() {
	for _, p := range m.shards {
		if p.next != nil {
			p.next.sent.GiveUp()
		}
	}
}

// next returns the next object, or nil if there is none. That is known only when every shard has come that far.
func (m *merge) next(ctx context.Context) (*scanned, error) {
	if m.wanted == 0 {
		return nil, nil
	}
	var first *pages
	for _, p := range m.shards {
		for len(p.found) == 0 && p.next != nil {
			if err := p.turn(ctx); err != nil {
				return nil, err
			}
		}
		if len(p.found) > 0 && (first == nil || (p.found[0].OID < first.found[0].OID) != m.options.Reverse) {
			first = p
		}
	}
	if first == nil {
		m.ended = true
		return nil, nil
	}
	object := &first.found[0]
	first.found = first.found[1:]
	m.wanted--
	if m.clerk.options.Hooks.Viewed != nil && m.timestamp != 0 {
		m.reads = append(m.reads, Read{OID: object.OID, Version: object.Version, Value: Value{Present: true, Bytes: object.Value}})
	}
	return object, nil
}

// covered returns the part of the range up to the last object that next has returned, or nothing.
func (m *merge) covered() []Range {
	part, last := m.within, len(m.reads)-1
	switch {
	case m.ended:
	case last < 0:
		return nil
	case m.options.Reverse:
		part.From = m.reads[last].OID
	default:
		part.To = txn.Successor(m.reads[last].OID)
	}
	return []Range{part}
}

// ask asks for the next page, unless the last one has all that is wanted.
func (p *pages) ask(ctx context.Context) {
	p.next = nil
	limit := p.wanted - len(p.found)
	if limit <= 0 {
		return
	}
	if uint64(limit) > math.MaxUint32 {
		limit = 0
	}
	next := &page{answer: make(chan answer, 1)}
	deadline, _ := ctx.Deadline()
	next.sent = p.clerk.router.Send(route.Call{
		Group: uint32(p.shard), Deadline: deadline, Resend: true, Paced: true,
		Request: &pb.Request{Body: &pb.Request_Scan{Scan: &pb.ScanRequest{
			Timestamp: uint64(p.timestamp), From: []byte(p.rest.From), To: []byte(p.rest.To),
			Reverse: p.options.Reverse, NamesOnly: p.options.KeysOnly, Limit: uint32(limit), Anywhere: p.anywhere, Estimated: p.estimated,
			ChangedSince: p.changedSince(),
		}}},
	}, func(response *pb.Response, err error) { next.answer <- answer{response, err} })
	p.next = next
}

// changedSince returns 0 for a transaction, which needs all values.
func (m *merge) changedSince() uint64 {
	if m.timestamp == 0 {
		return 0
	}
	return uint64(m.options.ChangedSince)
}

func objectOf(oid string, value *pb.Value) Object {
	return Object{
		OID: oid, Value: valueOf(true, value.GetValue()).Bytes, Version: txn.Timestamp(value.GetVersion()), Expires: txn.Timestamp(value.GetExpires()),
	}
}

// turn waits for the next page, and asks for the one after it. If the primary of the shard has changed, turn asks again until
// ctx ends.
func (p *pages) turn(ctx context.Context) error {
	c := p.clerk
	for pause := c.options.BackoffMin; ; pause = min(2*pause, c.options.BackoffMax) {
		a, inTime := env.Receive(ctx, c.env, p.next.answer)
		if !inTime {
			p.next.sent.GiveUp()
			a, _ = env.Receive(context.Background(), c.env, p.next.answer) // it arrives soon now, with what is known
		}
		switch {
		case a.err == nil:
			if err := p.take(a.response.GetScan()); err != nil {
				return err
			}
			if p.next != nil {
				p.ask(ctx)
			}
			return nil
		case !askAgain(a.err):
			return c.refusedScan(a.err)
		}
		if err := c.pause(ctx, pause); err != nil {
			return c.unavailable(ctx, a.err)
		}
		p.ask(ctx)
	}
}

// take takes a page.
func (p *pages) take(response *pb.ScanResponse) error {
	oids, values := response.GetOids(), response.GetValues()
	if !p.options.KeysOnly && len(values) != len(oids) {
		return fmt.Errorf("%w: %d values for %d objects", ErrRefused, len(values), len(oids))
	}
	p.found = make([]scanned, len(oids))
	for i, oid := range oids {
		p.found[i].OID, p.found[i].shard = string(oid), p.shard
		if !p.options.KeysOnly {
			p.found[i].Object, p.found[i].print = objectOf(string(oid), values[i]), values[i].GetPrint()
			if p.timestamp != 0 && p.found[i].Version <= p.options.ChangedSince { // older servers send it all the same
				p.found[i].Value = nil
			}
		}
	}
	if !response.GetMore() {
		p.next = nil
		return nil
	}
	next, before := string(response.GetNext()), p.rest
	if p.options.Reverse {
		p.rest.To = next
	} else {
		p.rest.From = next
	}
	if next == "" || p.rest == before || p.rest.Check() != nil {
		return fmt.Errorf("%w: a page of %q ends at %.100q", ErrRefused, before, next)
	}
	return nil
}

// refusedScan is refused for a scan. Servers that do not know scans call one malformed.
func (c *Clerk) refusedScan(err error) error {
	if errors.Is(err, route.ErrVersion) || errors.Is(err, route.ErrInvalidArgument) {
		return fmt.Errorf("%w: %w", ErrUpgrade, err)
	}
	return c.refused(err)
}
