package cluster

import (
	"context"
	"iter"
	"slices"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// scan is the part of the key space that a caller has scanned.
type scan struct {
	covers []txn.Range // up to the last key returned
	seen   []observation
	after  bool // the scan followed all writes of the transaction, and saw them
}

// scanner is the method Scan of a snapshot or a transaction.
type scanner func(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]

// randomRange draws a key range, usually from one key to another.
func (c *cluster) randomRange() txn.Range {
	first, last := c.randomKeys(1)[0], c.randomKeys(1)[0]
	switch {
	case c.random.Below(4) == 0:
		return txn.Range{}
	case first == last:
		return txn.Prefix(first)
	case c.random.Below(4) == 0:
		return txn.Range{From: first}
	default:
		return txn.Range{From: min(first, last), To: max(first, last)}
	}
}

// randomScan scans a random range, or a prefix of it. It excludes the transaction's own keys, unless all of its writes
// precede the scan.
func (c *cluster) randomScan(ctx context.Context, scanner scanner, own []string, all bool) (s scan, err error) {
	if s.after = all; all {
		own = nil
	}
	within := c.randomRange()
	options := clerk.ScanOptions{Limit: c.random.Below(4), Reverse: c.random.Below(2) == 0, KeysOnly: c.random.Below(4) == 0}
	stop, covers, count := c.random.Between(1, 8), within, 0
	for object, err := range scanner(ctx, within, options) {
		if err != nil {
			return scan{}, err
		}
		if !slices.Contains(own, object.OID) {
			s.seen = append(s.seen, observeScanned(object, options.KeysOnly))
		}
		if count++; count != options.Limit && count != stop {
			continue
		}
		if options.Reverse {
			covers.From = object.OID
		} else {
			covers.To = txn.Successor(object.OID)
		}
		break
	}
	s.covers = subtractKeys(covers, own)
	c.covered[EventScan]++
	return s, nil
}

func observeScanned(object clerk.Object, keyOnly bool) observation {
	if keyOnly {
		return observation{oid: object.OID, present: true, keyOnly: true}
	}
	return observe(object.OID, clerk.Value{Present: true, Bytes: object.Value})
}

// subtractKeys returns the parts of a range that remain without the given keys.
func subtractKeys(r txn.Range, oids []string) (left []txn.Range) {
	for _, oid := range slices.Sorted(slices.Values(oids)) {
		if !r.Contains(oid) {
			continue
		}
		if oid > r.From {
			left = append(left, txn.Range{From: r.From, To: oid})
		}
		if r.From = txn.Successor(oid); r.To != "" && r.From >= r.To {
			return left
		}
	}
	return append(left, r)
}

// addScans adds scans to the reads of a transaction.
func (r *checker) addScans(t *check.Transaction, scans []scan, after bool) {
	for i := range scans {
		if scans[i].after == after {
			t.Reads = append(t.Reads, r.reads(scans[i].seen)...)
			t.Ranges = append(t.Ranges, scans[i].covers...)
		}
	}
}

// addHookReads adds the reads that a hook reported for a transaction, so that they are checked too.
func addHookReads(t *check.Transaction, reads []clerk.Read, ranges []txn.Range) {
	for i := range reads {
		seen := observe(reads[i].OID, reads[i].Value)
		t.Reads = append(t.Reads, check.Read{OID: seen.oid, Present: seen.present, Version: reads[i].Version, Bytes: new(seen.bytes())})
	}
	t.Ranges = append(t.Ranges, ranges...)
}
