package clerk

import (
	"context"
	"errors"
	"iter"
	"math"
	"strings"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/txn"
)

// rangeRead is the part of a range that a transaction has scanned.
type rangeRead struct {
	covers    Range
	found     []scannedKey
	layout    *route.Map    // when the scan began
	newest    txn.Timestamp // the highest version found; like expires, unknown with namesOnly
	expires   bool          // a key that was found has a TTL
	namesOnly bool
	reverse   bool   // the order of found
	reads     []Read // only for Hooks
}

type scannedKey struct {
	oid         string
	fingerprint uint64 // see txn.KeyFingerprint
	renewable   []byte // the value, if it expires and the scan tolerates renewals
}

// entries calls add for each shard that can have a key in the scanned range. It divides the keys by the current map, so
// the scan stays valid if they have moved since.
func (r *rangeRead) entries(current *route.Map, add func(txn.ShardID, txn.RangeEntry)) {
	shards := current.Holding(r.covers.From, r.covers.To)
	sums := make(map[txn.ShardID]uint64, len(shards))
	for _, key := range r.found {
		sums[current.Locate(key.oid)] += key.fingerprint
	}
	for _, shard := range shards {
		add(shard, txn.RangeEntry{Range: r.covers, Print: sums[shard], NamesOnly: r.namesOnly, Share: current.Share(shard)})
	}
}

// Scan iterates over a range in key order, like Snapshot.Scan, and includes the writes that the transaction made before
// the loop. The loop may write and delete keys, but does not see those changes. Object describes the Version and
// Expires of a key that the transaction has written.
//
// The transaction conflicts with concurrent writes, inserts and deletes in the scanned part of the range, which ends at
// the last key returned, or at the end of the range if the scan was exhausted. With KeysOnly, only inserts and deletes
// conflict. A transaction may have 10,000 scans, which may find 250,000 distinct keys.
func (t *Txn) Scan(ctx context.Context, within Range, options ScanOptions) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		s, err := t.beginScan(ctx, within, options)
		if err != nil {
			yield(Object{}, err)
			return
		}
		defer s.stop()
		for n := 0; options.Limit == 0 || n < options.Limit; n++ {
			object, err := s.next(ctx)
			if err != nil {
				yield(Object{}, err)
				return
			}
			if object == nil || !yield(*object, nil) {
				return
			}
		}
	}
}

// txnScan merges the transaction's own writes into the results of the shards.
type txnScan struct {
	rangeReader
	writes      []txn.WriteEntry // the transaction's remaining writes, in scan order
	laterWrites map[string][]txn.WriteEntry
	tolerant    bool          // of renewals; see refresh.go
	now         txn.Timestamp // 0 until expiryOf needs it
}

func (t *Txn) beginScan(ctx context.Context, within Range, options ScanOptions) (*txnScan, error) {
	if err := t.enter(); err != nil {
		return nil, err
	}
	defer t.leave()
	if err := options.check(within); err != nil {
		return nil, t.poison(err)
	}
	if err := t.guardRead(ctx); err != nil {
		return nil, err
	}
	if err := checkLimit(scansLimit, len(t.scans)+1, txn.TxnScansMax); err != nil {
		return nil, t.poison(err)
	}
	size := len(within.From) + len(within.To)
	if err := t.checkLimits(0, size); err != nil {
		return nil, t.poison(err)
	}
	if !t.admitted {
		if err := t.admit(ctx, t.clerk.router.Map().Holding(within.From, within.To)); err != nil {
			return nil, t.clerk.readError(ctx, err)
		}
	}
	t.bytes += size
	s := &txnScan{rangeReader: newRangeReader(t, &t.scans, within, options), writes: t.writesIn(within, options)}
	s.takesTurns = t.view.isEnabled && t.isRetry() // rule: ConsistentRetryTakesTurns
	s.tolerant = t.noteTolerance(ctx)
	for _, write := range s.writes {
		if later := t.laterWrites[write.OID]; later != nil {
			if s.laterWrites == nil {
				s.laterWrites = map[string][]txn.WriteEntry{}
			}
			s.laterWrites[write.OID] = later
		}
		if options.Limit > 0 && options.Limit < math.MaxInt && write.Kind == txn.Delete {
			options.Limit++ // the delete may hide one result
		}
	}
	options.ChangedSince = 0
	if t.view.isEnabled {
		if err := t.openView(ctx); err != nil {
			return nil, err
		}
	} else if t.locks == nil {
		t.prefetchTimestamp()
	}
	s.start(ctx, within, options)
	return s, nil
}

// compare compares two keys in scan order.
func (o ScanOptions) compare(a, b string) int {
	if o.Reverse {
		a, b = b, a
	}
	return strings.Compare(a, b)
}

// next returns the next key and value, or nil at the end.
func (s *txnScan) next(ctx context.Context) (*Object, error) {
	if err := s.txn.enter(); err != nil {
		return nil, err
	}
	defer s.txn.leave()
	if err := s.txn.checkAlive(ctx); err != nil {
		return nil, err
	}
	for {
		err := s.fetchAhead(ctx)
		for s.txn.view.isEnabled && errors.Is(err, ErrSnapshotTooOld) {
			if err := s.txn.replaceSnapshot(ctx, err); err != nil {
				return nil, err
			}
			err = s.fetchAhead(ctx)
		}
		if err != nil {
			return nil, err
		}
		found, own := s.ahead, len(s.writes) > 0
		stored := txn.WriteEntry{Kind: txn.Delete}
		switch {
		case found == nil && !own:
			s.cover(s.within)
			return nil, nil
		case found != nil && (!own || s.shards.options.compare(found.OID, s.writes[0].OID) <= 0):
			if err := s.recordRead(found); err != nil {
				return nil, err
			}
			s.ahead = nil
			if !own || found.OID != s.writes[0].OID {
				return &found.Object, nil
			}
			stored = txn.WriteEntry{Kind: txn.Put, Value: found.Value, Until: found.Expires}
		}
		if object, err := s.applyOwnWrite(ctx, stored); object != nil || err != nil {
			return object, err
		}
	}
}

// applyOwnWrite applies the transaction's next write to the stored value, which is given as a put or a delete. It
// returns nil if the key is then absent.
func (s *txnScan) applyOwnWrite(ctx context.Context, stored txn.WriteEntry) (*Object, error) {
	write := s.writes[0]
	s.writes = s.writes[1:]
	s.coverTo(write.OID)
	if s.read.namesOnly && write.Kind != txn.Delete { // the key exists after any atomic operation
		return &Object{OID: write.OID}, nil
	}
	stored.OID = write.OID
	write, err := mergeAll(stored, write, s.laterWrites[write.OID])
	if err != nil || write.Kind == txn.Delete {
		return nil, err
	}
	expires, err := s.expiryOf(ctx, write)
	if err != nil {
		return nil, err
	}
	return &Object{OID: write.OID, Value: valueOf(true, write.Value).Bytes, Expires: expires}, nil
}

// expiryOf returns when one of the transaction's puts expires. A TTL counts from the commit timestamp, which is not
// known yet, so the result is a lower bound then.
func (s *txnScan) expiryOf(ctx context.Context, put txn.WriteEntry) (_ txn.Timestamp, err error) {
	if put.Lasts == 0 {
		return put.Until, nil
	}
	if s.now == 0 {
		s.now, err = s.txn.clerk.timestamp(ctx)
	}
	return put.Expires(s.now), err
}

// firstFoundMax limits the initial capacity for a scan's keys, because its loop may stop early.
const firstFoundMax = 16

// recordRead adds a scanned key to the transaction's reads.
func (s *txnScan) recordRead(found *scanResult) error {
	t := s.txn
	if err := t.countScanned(s.read, found.OID); err != nil {
		return err
	}
	key := scannedKey{oid: found.OID, fingerprint: txn.KeyFingerprint(found.OID, found.fingerprint)}
	if s.tolerant && found.Expires != 0 {
		key.renewable = found.Value
	}
	s.read.newest = max(s.read.newest, found.Version)
	s.read.expires = s.read.expires || found.Expires != 0
	if s.read.found == nil {
		s.read.found = make([]scannedKey, 0, min(1+s.shards.buffered(), firstFoundMax))
	}
	s.read.found = append(s.read.found, key)
	if hooks := &t.clerk.options.Hooks; hooks.Committed != nil || (hooks.Viewed != nil && t.view.isEnabled) {
		s.read.reads = append(s.read.reads, found.asRead())
	}
	s.coverTo(found.OID)
	return nil
}

// scansForHooks adds the scans to the reads that Hooks report.
func (t *Txn) scansForHooks(reads []Read) ([]Read, []Range) {
	known, ranges := map[string]bool{}, []Range(nil)
	for i := range reads {
		known[reads[i].OID] = true
	}
	for _, scan := range t.scans {
		if scan.namesOnly {
			continue
		}
		ranges = append(ranges, scan.covers)
		for _, read := range scan.reads {
			if !known[read.OID] {
				known[read.OID], reads = true, append(reads, read)
			}
		}
	}
	return reads, ranges
}

// keyScansForHooks returns the ranges that were scanned with KeysOnly, and the keys found in them.
func (t *Txn) keyScansForHooks() (ranges []Range, keys []string) {
	for _, scan := range t.scans {
		if scan.namesOnly {
			ranges = append(ranges, scan.covers)
			for _, found := range scan.found {
				keys = append(keys, found.oid)
			}
		}
	}
	return ranges, keys
}

// DeleteRange deletes all keys of a range when the transaction commits, and returns their number. The transaction
// conflicts with concurrent inserts and deletes in the range. Errors are those of Scan, including a *txn.LimitError
// above 50,000 keys. Clerk.DeleteRange has no such limit.
func (t *Txn) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	deleted, _, err = t.deleteFirst(ctx, within, 0)
	return deleted, err
}

// deleteFirst deletes the first limit keys of a range, or all if limit is 0. It returns their number and the last key.
func (t *Txn) deleteFirst(ctx context.Context, within Range, limit int) (deleted int, last string, err error) {
	for object, err := range t.Scan(ctx, within, ScanOptions{Limit: limit, KeysOnly: true}) {
		if err == nil {
			err = t.Delete(object.OID)
		}
		if err != nil {
			return 0, "", err
		}
		deleted, last = deleted+1, object.OID
	}
	return deleted, last, nil
}

// deleteBatchMax is the number of keys that Clerk.DeleteRange deletes per transaction.
const deleteBatchMax = 1000

// DeleteRange deletes all keys of a range of any size, and returns their number. It is not atomic: it runs several
// transactions in key order, so others may see it partly done, and keys inserted into the part already deleted remain.
// After an error, deleted is the number of keys that were certainly deleted.
func (c *Clerk) DeleteRange(ctx context.Context, within Range) (deleted int, err error) {
	for {
		count, last := 0, ""
		err := c.Update(ctx, func(t *Txn) (err error) {
			count, last, err = t.deleteFirst(ctx, within, deleteBatchMax)
			return err
		})
		if err != nil {
			return deleted, err
		}
		deleted += count
		within.From = txn.Successor(last)
		if count < deleteBatchMax || within.To != "" && within.From >= within.To {
			return deleted, nil
		}
	}
}
