package cluster

import (
	"context"
	"iter"
	"slices"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// scan is a part of the names that a caller has read.
type scan struct {
	covers []txn.Range // up to the last object that it was given
	seen   []sight
	after  bool // the transaction had made all its writes, and saw them
}

// scanner is the method Scan of a snapshot or a transaction.
type scanner func(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]

// someRange draws a range of names: mostly from one object to another.
func (c *cluster) someRange() txn.Range {
	first, last := c.some(1)[0], c.some(1)[0]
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

// through scans a range, or only its beginning. It leaves out what the transaction itself has written, unless it has written all.
func (c *cluster) through(ctx context.Context, scanner scanner, own []string, all bool) (s scan, err error) {
	if s.after = all; all {
		own = nil
	}
	within := c.someRange()
	options := clerk.ScanOptions{Limit: c.random.Below(4), Reverse: c.random.Below(2) == 0, KeysOnly: c.random.Below(4) == 0}
	stop, covers, count := c.random.Between(1, 8), within, 0
	for object, err := range scanner(ctx, within, options) {
		if err != nil {
			return scan{}, err
		}
		if !slices.Contains(own, object.OID) {
			s.seen = append(s.seen, found(object, options.KeysOnly))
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
	s.covers = leaveOut(covers, own)
	c.covered[EventScan]++
	return s, nil
}

func found(object clerk.Object, nameOnly bool) sight {
	if nameOnly {
		return sight{oid: object.OID, present: true, nameOnly: true}
	}
	return sightOf(object.OID, clerk.Value{Present: true, Bytes: object.Value})
}

// leaveOut returns what is left of a range without some names.
func leaveOut(r txn.Range, oids []string) (left []txn.Range) {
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

// scanned adds scans to what a transaction has read.
func (r *record) scanned(t *check.Transaction, scans []scan, after bool) {
	for i := range scans {
		if scans[i].after == after {
			t.Reads = append(t.Reads, r.reads(scans[i].seen)...)
			t.Ranges = append(t.Ranges, scans[i].covers...)
		}
	}
}

// hookTold adds what a hook was told about a transaction, which must be true, too.
func hookTold(t *check.Transaction, reads []clerk.Read, ranges []txn.Range) {
	for i := range reads {
		seen := sightOf(reads[i].OID, reads[i].Value)
		t.Reads = append(t.Reads, check.Read{OID: seen.oid, Present: seen.present, Version: reads[i].Version, Bytes: new(seen.bytes())})
	}
	t.Ranges = append(t.Ranges, ranges...)
}
