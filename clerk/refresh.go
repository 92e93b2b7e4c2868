package clerk

import (
	"context"
	"slices"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/txn"
)

// A transaction commits only on the values that its function saw. This file has the one exception. A tree's session is
// renewed by rewriting its keys with a later expiry, which would abort every transaction that is slower than the
// renewals. So the tree marks its own reads with callopt.TolerateRenewals, and the commit may replace those by
// renewed values. All other reads stay as they are, and the shards validate each commit as usual.

// refreshesMax limits how often one run is committed again after a conflict with renewals.
const refreshesMax = 8

// tolerantReads are the reads of single keys that a renewal does not invalidate.
type tolerantReads struct {
	format callopt.RenewalFormat // nil until a read or a scan tolerates renewals
	keys   map[string]struct{}   // every read of these keys has tolerated renewals
}

// noteTolerance is called before a read of some keys, or a scan. It reports whether that tolerates renewals.
func (t *Txn) noteTolerance(ctx context.Context, oids ...string) bool {
	format := callopt.ToleratedRenewals(ctx)
	if format != nil && t.tolerant.format == nil {
		t.tolerant = tolerantReads{format: format, keys: map[string]struct{}{}}
	}
	for _, oid := range oids {
		if format == nil { // rule: TolerantReadsOnly
			delete(t.tolerant.keys, oid)
		} else if !t.reads.has(oid) {
			t.tolerant.keys[oid] = struct{}{}
		}
	}
	return format != nil
}

// commitDespiteRenewals commits, and commits again with refreshed reads while renewals conflict with them.
func (t *Txn) commitDespiteRenewals(ctx context.Context) (txn.Timestamp, error) {
	for refreshes := 0; ; refreshes++ {
		timestamp, err := t.commit(ctx)
		if err == nil || refreshes == refreshesMax || !t.hasRenewableReads() {
			return timestamp, err
		}
		conflict, _ := splitConflict(err)
		if conflict == nil {
			return 0, err
		}
		if t.reservations() != nil && t.reservations().isGranted() {
			conflict.Cause = t.reservations().awaitUnblocked(ctx, t.watch())
			if conflict.Cause != nil {
				return 0, conflict
			}
		} else if refreshes > 0 && t.clerk.backoff(ctx, t.clerk.options.BackoffMin<<refreshes) != nil {
			return 0, err
		}
		changed, ok := t.refresh(ctx)
		if !ok || !changed && conflict.Verdict.Reason != txn.ConflictWithPrepared { // that may be an undecided renewal
			return 0, err
		}
	}
}

func (t *Txn) hasRenewableReads() bool {
	return len(t.renewableKeys()) > 0 || slices.ContainsFunc(t.scans, (*rangeRead).isRenewable)
}

func (t *Txn) renewableKeys() (oids []string) {
	for oid, read := range t.reads.all {
		if _, tolerant := t.tolerant.keys[oid]; tolerant && read.expires != 0 {
			oids = append(oids, oid)
		}
	}
	return oids
}

// isRenewable reports whether a scan tolerates renewals, and has found a key that expires.
func (r *rangeRead) isRenewable() bool {
	return slices.ContainsFunc(r.found, func(key scannedKey) bool { return key.renewable != nil })
}

// refresher repeats reads in a transaction of its own, and compares the results.
type refresher struct {
	*Txn
	format   callopt.RenewalFormat
	expiries map[string]txn.Timestamp // by owner
	changed  bool
}

// refresh repeats the renewable reads. If at most renewals have changed them, it replaces the reads, gives the
// transaction's writes the new expiries, and returns ok.
func (t *Txn) refresh(ctx context.Context) (changed, ok bool) {
	r := refresher{Txn: t.beginAuxiliary(), format: t.tolerant.format, expiries: map[string]txn.Timestamp{}}
	defer r.Abort()
	ctx = callopt.TolerateRenewals(ctx, r.format)
	oids, scans := t.renewableKeys(), slices.Clone(t.scans)
	if _, err := r.GetMulti(ctx, oids...); err != nil {
		return false, false
	}
	for _, oid := range oids {
		before, _ := t.reads.get(oid)
		after, _ := r.reads.get(oid)
		if !r.accept(oid, before.value, after.value, after.expires) {
			return false, false
		}
		r.changed = r.changed || before.entry.Version != after.entry.Version
	}
	for i, scan := range scans {
		if !scan.isRenewable() {
			continue
		}
		scans[i] = r.rescan(ctx, scan)
		if scans[i] == nil {
			return false, false
		}
	}
	t.scans = scans
	for oid, read := range r.reads.all {
		t.reads.set(oid, read)
	}
	for oid, write := range t.writes.all {
		if write.Until == 0 {
			continue
		}
		if value, expires := r.format.Extend(oid, write.Value, r.expiries); expires != 0 {
			write.Value, write.Until = value, expires
			t.writes.set(oid, write)
		}
	}
	return r.changed, true
}

// accept records the expiry of a key's owner. It returns false if anything but renewals has changed the key.
func (r *refresher) accept(oid string, before, after []byte, expires txn.Timestamp) bool {
	owner, renewed := r.format.Renewed(oid, before, after)
	if !renewed { // rule: RenewalsOnly
		return false
	}
	r.expiries[owner] = max(r.expiries[owner], expires)
	return true
}

// rescan repeats a scan. It returns nil if anything but renewals has changed the range.
func (r *refresher) rescan(ctx context.Context, before *rangeRead) *rangeRead {
	keys := make(map[string]scannedKey, len(before.found))
	for _, key := range before.found {
		keys[key.oid] = key
	}
	var expiries []txn.Timestamp
	for object, err := range r.Scan(ctx, before.covers, ScanOptions{}) {
		if err != nil {
			return nil
		}
		expiries = append(expiries, object.Expires)
	}
	after := r.scans[len(r.scans)-1]
	if len(after.found) != len(before.found) {
		return nil
	}
	for i, key := range after.found {
		old, found := keys[key.oid]
		if !found || old.renewable == nil && old.fingerprint != key.fingerprint {
			return nil
		}
		if old.renewable != nil && !r.accept(key.oid, old.renewable, key.renewable, expiries[i]) {
			return nil
		}
		r.changed = r.changed || old.fingerprint != key.fingerprint
	}
	return after
}
