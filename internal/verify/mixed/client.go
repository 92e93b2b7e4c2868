package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/workload"
	"github.com/viewline/viewline/txn"
)

const (
	// StepTimeout is the longest timeout that a Step may have. The history recognizes a ViewAgo by its longer duration.
	StepTimeout = 2 * time.Second
	// ttlMax is the longest TTL of a write.
	ttlMax = 3 * time.Second
	// scanLimitMax is the largest Limit of a scan.
	scanLimitMax = 8
	// viewAtAgeMax is the age up to which a snapshot is read again. Shards retain the versions for two minutes.
	viewAtAgeMax = time.Minute
	// writesMax is the largest number of keys that one transaction writes, not counting DeleteRange.
	writesMax = 3
)

// client holds the state of one Step.
type client struct {
	id      int
	clerk   *clerk.Clerk
	history *History
	random  *rand.Rand
	written []txn.WriteEntry // by the last attempt of an update
}

// Step runs one transaction of a random kind. The client's clerk must have the history's Hooks.
func (h *History) Step(ctx context.Context, wc *workload.Client) error {
	if !h.canContinue() {
		return workload.ErrDone
	}
	c := &client{id: wc.ID, clerk: wc.Clerk, history: h, random: wc.Random}
	began := time.Now()
	var err error
	switch c.random.IntN(15) {
	case 0:
		err = c.clerk.View(ctx, func(s *clerk.Snapshot) error {
			h.lastViews.Store(c.id, lastView{s.Timestamp(), time.Now()})
			return c.readSnapshot(ctx, s)
		})
	case 1:
		err = c.clerk.ViewAgo(ctx, agoMin+time.Duration(c.random.IntN(1000))*time.Millisecond, func(s *clerk.Snapshot) error { return c.readSnapshot(ctx, s) })
	case 2:
		err = c.clerk.Update(ctx, func(tx *clerk.Txn) error { return c.scanAndWrite(ctx, tx) })
	case 3:
		err = c.clerk.Update(ctx, func(tx *clerk.Txn) error { return c.deleteRange(ctx, tx) })
	case 4:
		err = c.compareAndSet(ctx)
	case 5:
		err = c.clerk.Update(ctx, c.lease)
	case 6:
		err = c.addWithin(ctx)
	case 8:
		err = c.clerk.Update(ctx, c.transfer)
	case 7:
		err = c.rereadLastView(ctx)
	case 11:
		err = c.shareUpdate(ctx)
	case 12:
		err = c.shareView(ctx)
	case 13:
		err = c.appendEntries(ctx)
	case 14:
		h.poll(ctx, c.clerk, c.random.IntN(scanLimitMax+1))
	default:
		err = c.clerk.Update(ctx, func(tx *clerk.Txn) error {
			c.written = nil
			return c.write(tx)
		})
	}
	if err != nil {
		h.recordFailure(err, began, c.written)
	}
	return nil
}

// rereadLastView reads from the snapshot of the client's last View, if that is recent enough.
func (c *client) rereadLastView(ctx context.Context) error {
	stored, _ := c.history.lastViews.Load(c.id)
	last, ok := stored.(lastView)
	if !ok || time.Since(last.taken) > viewAtAgeMax {
		return nil
	}
	defer c.history.beginViewAt(last.timestamp)()
	return c.clerk.ViewAt(ctx, last.timestamp, func(s *clerk.Snapshot) error { return c.readSnapshot(ctx, s) })
}

// readSnapshot scans part of a range and gets one key.
func (c *client) readSnapshot(ctx context.Context, s *clerk.Snapshot) error {
	within, options := c.randomScan()
	for _, err := range s.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
	}
	if _, err := s.Get(ctx, c.randomKey()); !errors.Is(err, clerk.ErrNotFound) {
		return err
	}
	return nil
}

// scanAndWrite scans part of a range and writes random keys. It may first do a snapshot read, which causes no
// conflicts.
func (c *client) scanAndWrite(ctx context.Context, tx *clerk.Txn) error {
	c.written = nil
	if c.random.IntN(2) == 0 {
		around, err := tx.Snapshot(ctx)
		if err != nil {
			return err
		}
		if err := c.readSnapshot(ctx, around); err != nil {
			return err
		}
	}
	within, options := c.randomScan()
	for _, err := range tx.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
	}
	return c.write(tx)
}

// deleteRange deletes a short range of keys.
func (c *client) deleteRange(ctx context.Context, tx *clerk.Txn) error {
	c.written = nil
	first := c.random.IntN(len(c.history.keys))
	lastOfPrefix := first - first%keysPerPrefix + keysPerPrefix - 1 // the keys between two prefixes belong to others
	last := min(first+c.random.IntN(4), lastOfPrefix)
	within := clerk.Range{From: c.history.keys[first], To: txn.Successor(c.history.keys[last])}
	for object, err := range tx.Scan(ctx, within, clerk.ScanOptions{KeysOnly: true}) { // the history needs the keys if the outcome is unknown
		if err != nil {
			return err
		}
		c.written = append(c.written, txn.WriteEntry{OID: object.OID, Kind: txn.Delete})
	}
	_, err := tx.DeleteRange(ctx, within)
	return err
}

// compareAndSet increments a number, unless another client has changed it meanwhile.
func (c *client) compareAndSet(ctx context.Context) error {
	oid := c.numericKey()
	old, err := c.clerk.Get(ctx, oid)
	if err != nil && !errors.Is(err, clerk.ErrNotFound) {
		return err
	}
	number, _ := txn.Number(old)
	next := strconv.AppendInt(nil, number+1, 10)
	c.written = []txn.WriteEntry{{OID: oid, Kind: txn.Put, Value: next}}
	return c.clerk.CompareAndSet(ctx, oid, old, next)
}

// addWithin adds to a number, unless the sum would exceed its bounds. The history records the returned sum as a read
// right after the transaction.
func (c *client) addWithin(ctx context.Context) error {
	const most = 500
	oid, n := c.numericKey(), int64(c.random.IntN(most)-most/2)
	var sum int64
	tx, err := clerk.Do(ctx, c.clerk, func(tx *clerk.Txn) (_ *clerk.Txn, err error) {
		c.written = []txn.WriteEntry{{OID: oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10)}}
		sum, err = tx.AddWithin(ctx, oid, n, 0, most)
		return tx, err
	})
	switch {
	case err != nil:
		return err
	case sum < 0 || sum > most:
		return fmt.Errorf("%w: AddWithin returned %d for %s, want 0 to %d", ErrViolation, sum, oid, most)
	default:
		c.history.addReadAfter(tx.Timestamp(), check.Read{OID: oid, Present: true, AnyVersion: true, Bytes: new(strconv.AppendInt(nil, sum, 10))})
		return nil
	}
}

// transfer moves an amount between two numbers with bounded adds. The replay of the history checks their bounds.
func (c *client) transfer(tx *clerk.Txn) error {
	c.written = nil
	const most = 1000
	add := func(oid string, n int64) error {
		value := strconv.AppendInt(nil, n, 10)
		return c.apply(tx, txn.WriteEntry{OID: oid, Kind: txn.Add, Value: value, Bounds: &txn.Bounds{Upper: most}})
	}
	from, to, n := c.numericKey(), c.numericKey(), c.random.Int64N(most/2)
	if from == to {
		return add(to, n)
	}
	return errors.Join(add(from, -n), add(to, n))
}

// lease writes a key with a TTL, on the condition that the key is absent.
func (c *client) lease(tx *clerk.Txn) error {
	c.written = nil
	oid := c.randomKey()
	return errors.Join(tx.Expect(oid, nil), c.apply(tx, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: c.randomValue(), Lasts: c.randomTTL()}))
}

// write does blind writes and atomic operations on random keys.
func (c *client) write(tx *clerk.Txn) error {
	var err error
	keys := c.history.keys
	for _, n := range c.random.Perm(len(keys))[:1+c.random.IntN(writesMax)] {
		w := txn.WriteEntry{OID: keys[n], Kind: txn.Put, Value: c.randomValue()}
		switch draw := c.random.IntN(8); {
		case draw == 0:
			w.Kind, w.Value = txn.Delete, nil
		case draw == 1:
			w.Kind = txn.SetIfAbsent
		case draw == 2:
			w.Kind, w.Lasts = txn.SetIfAbsent, c.randomTTL()
		case draw == 3:
			w.Lasts = c.randomTTL()
		case draw > 5:
		case n%2 == 1: // keys with an odd index need not hold a number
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
	ttl := time.Duration(w.Lasts) * time.Millisecond
	number, _ := txn.Number(w.Value)
	switch {
	case w.Kind == txn.Put && w.Lasts > 0:
		return tx.PutFor(w.OID, w.Value, ttl)
	case w.Kind == txn.Put:
		return tx.Put(w.OID, w.Value)
	case w.Kind == txn.Delete:
		return tx.Delete(w.OID)
	case w.Kind == txn.SetIfAbsent && w.Lasts > 0:
		return tx.SetIfAbsentFor(w.OID, w.Value, ttl)
	case w.Kind == txn.SetIfAbsent:
		return tx.SetIfAbsent(w.OID, w.Value)
	case w.Kind == txn.Append:
		return tx.Append(w.OID, w.Value)
	case w.Bounds != nil:
		return tx.AddBounded(w.OID, number, w.Bounds.Lower, w.Bounds.Upper)
	case w.Kind == txn.Add:
		return tx.Add(w.OID, number)
	case w.Kind == txn.Max:
		return tx.Max(w.OID, number)
	default:
		return tx.Min(w.OID, number)
	}
}

func (c *client) randomKey() string { return c.history.keys[c.random.IntN(len(c.history.keys))] }

// numericKey returns a key that always holds a number.
func (c *client) numericKey() string {
	return c.history.keys[2*c.random.IntN(len(c.history.keys)/2)]
}

func (c *client) randomValue() []byte { return strconv.AppendInt(nil, int64(c.random.IntN(1000)), 10) }

func (c *client) randomTTL() uint64 { return 1 + c.random.Uint64N(uint64(ttlMax/time.Millisecond)) }

// randomScan returns a random part of one of the ranges, and options for scanning it. It omits the log, which keeps
// growing.
func (c *client) randomScan() (clerk.Range, clerk.ScanOptions) {
	within := c.history.ranges[c.random.IntN(len(c.history.ranges))]
	if log := string(c.history.follower.Log); within.Contains(log) {
		within.To = log
	}
	if from := c.randomKey(); within.Contains(from) {
		within.From = from
	}
	if to := c.randomKey(); within.Contains(to) && to > within.From {
		within.To = to
	}
	return within, clerk.ScanOptions{Limit: c.random.IntN(scanLimitMax + 1), Reverse: c.random.IntN(2) == 0, KeysOnly: c.random.IntN(8) == 0}
}
