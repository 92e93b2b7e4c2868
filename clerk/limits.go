package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/wire"
	"github.com/viewline/viewline/txn"
)

// The names of limits. Programs may compare them, so they must not change.
const (
	keysLimit        = "keys of a transaction"
	scansLimit       = "scans of a transaction"
	scannedKeysLimit = "scanned keys of a transaction"
	scanResultsLimit = "results of the scans of a transaction"
)

// scanResultsMax limits the memory of a transaction that scans the same keys repeatedly.
const scanResultsMax = 10_000_000

func checkLimit(name string, actual, limit int) error {
	if actual > limit {
		return &txn.LimitError{Name: name, Limit: uint64(limit), Actual: uint64(actual)}
	}
	return nil
}

// countScanned adds a result of a scan to the size of the transaction. It adds no bytes, because the commit sends only
// a fingerprint.
func (t *Txn) countScanned(scan *rangeRead, oid string) error {
	if err := checkLimit(scanResultsLimit, t.scanResults+1, scanResultsMax); err != nil {
		return t.poison(err)
	}
	if t.scanned == nil && t.scanResults > len(scan.found) {
		t.scanned = make(map[string]struct{}, t.scanResults)
		for earlier := range (content{scans: t.scans}).keys {
			t.scanned[earlier] = struct{}{}
		}
	}
	if err := checkLimit(scannedKeysLimit, t.scannedKeys()+1, txn.TxnScannedKeysMax); err != nil {
		if _, known := t.scanned[oid]; !known {
			return t.poison(err)
		}
	}
	if t.scanned != nil {
		t.scanned[oid] = struct{}{}
	}
	t.scanResults++
	return nil
}

// scannedKeys returns the number of distinct keys that scans have returned.
func (t *Txn) scannedKeys() int {
	if t.scanned == nil {
		return t.scanResults
	}
	return len(t.scanned)
}

// keys yields the keys of a commit, beginning with the scanned ones. It may repeat them.
func (all content) keys(yield func(string) bool) {
	more := true
	for _, scan := range all.scans {
		for i := 0; more && i < len(scan.found); i++ {
			more = yield(scan.found[i].oid)
		}
	}
	for i := 0; more && i < len(all.reads); i++ {
		more = yield(all.reads[i].OID)
	}
	for i := 0; more && i < len(all.conditions); i++ {
		more = yield(all.conditions[i].OID)
	}
	for i := 0; more && i < len(all.writes); i++ {
		more = yield(all.writes[i].OID)
	}
}

// keyCount returns how many keys content.keys yields.
func (all content) keyCount() int {
	count := len(all.reads) + len(all.conditions) + len(all.writes)
	for _, scan := range all.scans {
		count += len(scan.found)
	}
	return count
}

// workBytes expresses the time that shards need for the keys and ranges of a large commit as a size, because timeouts
// grow with sizes. It is 0 for a commit that fits into the shortest timeout.
func (all content) workBytes() int {
	const freeEntries, entryBytes = 1000, 256
	return entryBytes * max(all.keyCount()+len(all.scans)-freeEntries, 0)
}

// checkOldLimits returns a *txn.LimitError if a commit exceeds a limit from before wire.FormatLargeTxns.
func (all content) checkOldLimits() error {
	if all.keyCount() > txn.KeysMax {
		distinct := map[string]struct{}{}
		for oid := range all.keys {
			distinct[oid] = struct{}{}
			if err := checkLimit(keysLimit, len(distinct), txn.KeysMax); err != nil {
				return err
			}
		}
	}
	return checkLimit(scansLimit, len(all.scans), txn.RangesMax)
}

// checkFormatLimits returns an error if a commit is too large for the log format of one of its shards. The clerk has to
// ask, because an older node reports a long scan as stale, which Update would retry forever.
func (c *Clerk) checkFormatLimits(ctx context.Context, all content) error {
	exceeded := all.checkOldLimits()
	if exceeded == nil {
		return nil
	}
	for pause := c.options.BackoffMin; ; pause = min(2*pause, c.options.BackoffMax) {
		old, err := c.findOldShard(ctx, all)
		switch {
		case old != 0:
			return fmt.Errorf("%w; %w: shard %d has higher limits after `viewline upgrade`", exceeded, ErrUpgrade, old)
		case err == nil:
			return nil
		case !retryable(err):
			return c.clientError(err)
		}
		if c.backoff(ctx, pause) != nil {
			return c.unavailable(ctx, err)
		}
	}
}

// findOldShard returns a shard of the commit that lacks wire.FormatLargeTxns, or 0.
func (c *Clerk) findOldShard(ctx context.Context, all content) (txn.ShardID, error) {
	current := c.router.Map()
	isUnknown := func(shard txn.ShardID) bool {
		_, known := c.largeTxns.Load(shard)
		return !known
	}
	if !slices.ContainsFunc(current.Shards(), isUnknown) {
		return 0, nil
	}
	round := &readRound{}
	for _, part := range splitParts(current, all) {
		if isUnknown(part.Shard) {
			round.parts = append(round.parts, readPart{shard: part.Shard, oids: []string{all.probeKey()}})
		}
	}
	c.sendAll(ctx, round, featureProbe)
	for i := range round.parts {
		switch p := &round.parts[i]; {
		case p.response.GetScan().GetFormat() >= wire.FormatLargeTxns:
			c.largeTxns.Store(p.shard, true)
		case p.err == nil, errors.Is(p.err, route.ErrVersion), errors.Is(p.err, route.ErrInvalidArgument):
			return p.shard, nil
		case errors.Is(c.clientError(p.err), ErrDenied): // the user may only write; the shard checks its own part
		default:
			return 0, p.err
		}
	}
	return 0, nil
}

// probeKey returns the key of a non-empty commit that the user is most likely permitted to scan.
func (all content) probeKey() string {
	for oid := range all.keys {
		return oid
	}
	from := all.scans[0].covers.From
	return max(from[:min(len(from), txn.OIDBytesMax)], "\x00")
}
