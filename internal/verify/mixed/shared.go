package mixed

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// shareView lets goroutines share a snapshot.
func (c *client) shareView(ctx context.Context) error {
	return c.clerk.View(ctx, func(s *clerk.Snapshot) error { return c.shareSnapshot(ctx, s) })
}

func (c *client) shareSnapshot(ctx context.Context, s *clerk.Snapshot) error {
	var group errgroup.Group
	var w witness
	c.startReaders(ctx, &group, s, c.randomKey(), &w)
	if err := group.Wait(); err != nil {
		return err
	}
	c.history.recorder.Add(check.Transaction{TS: s.Timestamp(), Snapshot: true, Reads: w.reads, Ranges: w.ranges})
	return nil
}

// shareUpdate lets goroutines read while another one puts a key, which may be among their keys.
func (c *client) shareUpdate(ctx context.Context) error {
	return c.updateWitnessed(ctx, func(tx *clerk.Txn, w *witness) error {
		var group errgroup.Group
		read := c.randomKey()
		put := txn.WriteEntry{OID: read, Kind: txn.Put, Value: c.randomValue()}
		if c.random.IntN(2) == 0 {
			put.OID = c.randomKey()
		}
		c.startReaders(ctx, &group, tx, read, w)
		group.Go(func() error { return tx.Put(put.OID, put.Value) })
		if value := fmt.Sprint(c.random.Uint64()); c.random.IntN(2) == 0 {
			group.Go(func() error { return w.appendEntry(c.history.follower.Log, tx, value) })
		}
		var around error
		if c.random.IntN(4) == 0 {
			around = c.shareSnapshotOf(ctx, tx)
		}
		if err := group.Wait(); err != nil {
			return err
		}
		w.omitOwn(put)
		return around
	})
}

func (c *client) shareSnapshotOf(ctx context.Context, tx *clerk.Txn) error {
	s, err := tx.Snapshot(ctx)
	if err != nil {
		return err
	}
	return c.shareSnapshot(ctx, s)
}

// startReaders starts goroutines that all read one key, with gets and with scans.
func (c *client) startReaders(ctx context.Context, group *errgroup.Group, from clerk.Reader, key string, w *witness) {
	for range 2 + c.random.IntN(4) {
		if c.random.IntN(2) == 0 {
			keys := []string{key, c.randomKey()}[:1+c.random.IntN(2)]
			group.Go(func() error { return w.get(ctx, from, keys) })
			continue
		}
		within, options := c.randomScan()
		for !within.Contains(key) {
			within, options = c.randomScan()
		}
		group.Go(func() error { return w.scan(ctx, from, within, options) })
	}
}

func (w *witness) get(ctx context.Context, from clerk.Reader, keys []string) error {
	values, err := from.GetMulti(ctx, keys...)
	for i, value := range values {
		w.add([]check.Read{{OID: keys[i], Present: value.Present, Bytes: new(value.Bytes), AnyVersion: true}})
	}
	return err
}

func (w *witness) scan(ctx context.Context, from clerk.Reader, within clerk.Range, options clerk.ScanOptions) error {
	var reads []check.Read
	for object, err := range from.Scan(ctx, within, options) {
		if err != nil {
			return err
		}
		read := check.Read{OID: object.OID, Present: true, AnyVersion: true}
		if !options.KeysOnly {
			read.Bytes = new(object.Value)
		}
		reads = append(reads, read)
	}
	switch count := len(reads); {
	case count == 0 || count != options.Limit:
	case options.Reverse:
		within.From = reads[count-1].OID
	default:
		within.To = txn.Successor(reads[count-1].OID)
	}
	w.add(reads, within)
	return nil
}

// omitOwn removes what the run's own put explains. Any other result for its key must be the stored one.
func (w *witness) omitOwn(put txn.WriteEntry) {
	before := len(w.reads)
	w.reads = slices.DeleteFunc(w.reads, func(r check.Read) bool {
		return r.OID == put.OID && r.Present && (r.Bytes == nil || bytes.Equal(*r.Bytes, put.Value))
	})
	if len(w.reads) == before {
		return
	}
	var ranges []txn.Range
	for _, within := range w.ranges {
		if within.Contains(put.OID) {
			ranges = append(ranges, txn.Range{From: within.From, To: put.OID})
			within.From = txn.Successor(put.OID)
		}
		ranges = append(ranges, within)
	}
	w.ranges = ranges
}
