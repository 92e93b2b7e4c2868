package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/workload"
	"github.com/viewline/viewline/txn"
)

const (
	// StepTimeout is the longest timeout that a Step may have. The history recognizes a ViewAgo by its longer duration.
	StepTimeout = 2 * time.Second
	// Objects that expire last at most lastsMax.
	lastsMax = 3 * time.Second
	// scanMost is the largest Limit of a scan.
	scanMost = 8
	// A View is repeated for pastMax. Shards keep what that needs for two minutes.
	pastMax = time.Minute
	// writesMost is the most objects that one transaction changes, apart from those that it deletes by their range.
	writesMost = 3
)

// client holds the state of one Step.
type client struct {
	id      int
	Clerk   *clerk.Clerk
	history *History
	random  *rand.Rand
	written []txn.WriteEntry // by the last attempt of an update
}

// Step runs one transaction of a random kind. The client's clerk must have the history's Hooks.
func (h *History) Step(ctx context.Context, wc *workload.Client) error {
	if !h.room() {
		return workload.ErrDone
	}
	c := &client{id: wc.ID, Clerk: wc.Clerk, history: h, random: wc.Random}
	began := time.Now()
	var err error
	switch c.random.IntN(10) {
	case 0:
		err = c.Clerk.View(ctx, func(s *clerk.Snapshot) error {
			h.lastViews.Store(c.id, lastView{s.Timestamp(), time.Now()})
			return c.look(ctx, s)
		})
	case 1:
		err = c.Clerk.ViewAgo(ctx, agoMin+time.Duration(c.random.IntN(1000))*time.Millisecond, func(s *clerk.Snapshot) error { return c.look(ctx, s) })
	case 2:
		err = c.Clerk.Update(ctx, func(tx *clerk.Txn) error { return c.scanAndWrite(ctx, tx) })
	case 3:
		err = c.Clerk.Update(ctx, func(tx *clerk.Txn) error { return c.deleteSome(ctx, tx) })
	case 4:
		err = c.compareAndSet(ctx)
	case 5:
		err = c.Clerk.Update(ctx, c.lease)
	case 6:
		err = c.addWithin(ctx)
	case 7:
		err = c.lookBack(ctx)
	default:
		err = c.Clerk.Update(ctx, func(tx *clerk.Txn) error {
			c.written = nil
			return c.write(tx)
		})
	}
	if err != nil {
		h.note(err, began, c.written)
	}
	return nil
}

// lookBack reads what was there at the client's last View, if that was not long ago.
func (c *client) lookBack(ctx context.Context) error {
	stored, _ := c.history.lastViews.Load(c.id)
	last, ok := stored.(lastView)
	if !ok || time.Since(last.taken) > pastMax {
		return nil
	}
	defer c.history.lookBack(last.timestamp)()
	return c.Clerk.ViewAt(ctx, last.timestamp, func(s *clerk.Snapshot) error { return c.look(ctx, s) })
}

// look reads a part of a range, and one object.
func (c *client) look(ctx context.Context, s *clerk.Snapshot) error {
	within, options := c.part()
	for _, err := range s.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
	}
	if _, err := s.Get(ctx, c.some()); !errors.Is(err, clerk.ErrNotFound) {
		return err
	}
	return nil
}

// scanAndWrite reads a part of a range, and writes objects there or elsewhere. Before that it may look around without conflicts.
func (c *client) scanAndWrite(ctx context.Context, tx *clerk.Txn) error {
	c.written = nil
	if c.random.IntN(2) == 0 {
		around, err := tx.Snapshot(ctx)
		if err != nil {
			return err
		}
		if err := c.look(ctx, around); err != nil {
			return err
		}
	}
	within, options := c.part()
	for _, err := range tx.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
	}
	return c.write(tx)
}

// deleteSome deletes the objects between two that are close to each other.
func (c *client) deleteSome(ctx context.Context, tx *clerk.Txn) error {
	c.written = nil
	first := c.random.IntN(len(c.history.objects))
	last := min(first+c.random.IntN(4), len(c.history.objects)-1)
	within := clerk.Range{From: c.history.objects[first], To: txn.Successor(c.history.objects[last])}
	for object, err := range tx.Scan(ctx, within, clerk.ScanOptions{KeysOnly: true}) { // to know them if the outcome is unknown
		if err != nil {
			return err
		}
		c.written = append(c.written, txn.WriteEntry{OID: object.OID, Kind: txn.Delete})
	}
	_, err := tx.DeleteRange(ctx, within)
	return err
}

// compareAndSet raises a number by one, if no other has changed it meanwhile.
func (c *client) compareAndSet(ctx context.Context) error {
	oid := c.number()
	old, err := c.Clerk.Get(ctx, oid)
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return err
	}
	number, _ := txn.Number(old)
	next := strconv.AppendInt(nil, number+1, 10)
	c.written = []txn.WriteEntry{{OID: oid, Kind: txn.Put, Value: next}}
	return c.Clerk.CompareAndSet(ctx, oid, old, next)
}

// addWithin adds to a number, unless the sum would leave its bounds. Others have to read that sum right after the transaction.
func (c *client) addWithin(ctx context.Context) error {
	const most = 500
	oid, n := c.number(), int64(c.random.IntN(most)-most/2)
	var sum int64
	tx, err := clerk.Do(ctx, c.Clerk, func(tx *clerk.Txn) (_ *clerk.Txn, err error) {
		c.written = []txn.WriteEntry{{OID: oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}}
		sum, err = tx.AddWithin(ctx, oid, n, 0, most)
		return tx, err
	})
	switch {
	case err != nil:
		return err
	case sum < 0 || sum > most:
		return fmt.Errorf("%w: AddWithin made %d of %s, and it must be 0 to %d", ErrWrong, sum, oid, most)
	default:
		c.history.after(tx.Timestamp(), check.Read{OID: oid, Present: true, AnyVersion: true, Bytes: new(strconv.AppendInt(nil, sum, 10))})
		return nil
	}
}

// lease takes an object for a while, if it is not there.
func (c *client) lease(tx *clerk.Txn) error {
	c.written = nil
	oid := c.some()
	return errors.Join(tx.Expect(oid, nil), c.apply(tx, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: c.value(), Lasts: c.lasts()}))
}

// write changes some objects without reading them.
func (c *client) write(tx *clerk.Txn) error {
	var err error
	objects := c.history.objects
	for _, n := range c.random.Perm(len(objects))[:1+c.random.IntN(writesMost)] {
		w := txn.WriteEntry{OID: objects[n], Kind: txn.Put, Value: c.value()}
		switch draw := c.random.IntN(8); {
		case draw == 0:
			w.Kind, w.Value = txn.Delete, nil
		case draw == 1:
			w.Kind = txn.SetIfAbsent
		case draw == 2:
			w.Kind, w.Lasts = txn.SetIfAbsent, c.lasts()
		case draw == 3:
			w.Lasts = c.lasts()
		case draw > 5:
		case n%2 == 1: // it need not be a number
			w.Kind = txn.Append
		default:
			w.Kind = []txn.WriteKind{txn.Add, txn.Max, txn.Min}[c.random.IntN(3)]
		}
		err = errors.Join(err, c.apply(tx, w))
	}
	return err
}

// apply adds a write to a transaction.
func (c *client) apply(tx *clerk.Txn, w txn.WriteEntry) error {
	c.written = append(c.written, w)
	lasts := time.Duration(w.Lasts) * time.Millisecond
	number, _ := txn.Number(w.Value)
	switch {
	case w.Kind == txn.Put && w.Lasts > 0:
		return tx.PutFor(w.OID, w.Value, lasts)
	case w.Kind == txn.Put:
		return tx.Put(w.OID, w.Value)
	case w.Kind == txn.Delete:
		return tx.Delete(w.OID)
	case w.Kind == txn.SetIfAbsent && w.Lasts > 0:
		return tx.SetIfAbsentFor(w.OID, w.Value, lasts)
	case w.Kind == txn.SetIfAbsent:
		return tx.SetIfAbsent(w.OID, w.Value)
	case w.Kind == txn.Append:
		return tx.Append(w.OID, w.Value)
	case w.Kind == txn.Add:
		return tx.Add(w.OID, number)
	case w.Kind == txn.Max:
		return tx.Max(w.OID, number)
	default:
		return tx.Min(w.OID, number)
	}
}

func (c *client) some() string { return c.history.objects[c.random.IntN(len(c.history.objects))] }

// number returns an object that always holds a number.
func (c *client) number() string {
	return c.history.objects[2*c.random.IntN(len(c.history.objects)/2)]
}

func (c *client) value() []byte { return strconv.AppendInt(nil, int64(c.random.IntN(1000)), 10) }

func (c *client) lasts() uint64 { return 1 + c.random.Uint64N(uint64(lastsMax/time.Millisecond)) }

// part returns a part of one of the ranges, and how to scan it.
func (c *client) part() (clerk.Range, clerk.ScanOptions) {
	within := c.history.ranges[c.random.IntN(len(c.history.ranges))]
	if from := c.some(); within.Contains(from) {
		within.From = from
	}
	if to := c.some(); within.Contains(to) && to > within.From {
		within.To = to
	}
	return within, clerk.ScanOptions{Limit: c.random.IntN(scanMost + 1), Reverse: c.random.IntN(2) == 0, KeysOnly: c.random.IntN(8) == 0}
}
