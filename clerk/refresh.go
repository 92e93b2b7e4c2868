package clerk

import (
	"context"
	"slices"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/parts/callopt"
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

// note is called before a read of some keys, or a scan. It reports whether that tolerates renewals.
func (r *tolerantReads) note(ctx context.Context, set *workset.Set, oids ...string) bool {
	format := callopt.ToleratedRenewals(ctx)
	if format != nil && r.format == nil {
		*r = tolerantReads{format: format, keys: map[string]struct{}{}}
	}
	for _, oid := range oids {
		if format == nil { // rule: TolerantReadsOnly
			delete(r.keys, oid)
		} else if !set.Reads.Has(oid) {
			r.keys[oid] = struct{}{}
		}
	}
	return format != nil
}

// commitDespiteRenewals commits, and commits again with refreshed reads while renewals conflict with them.
func (t *Txn) commitDespiteRenewals(ctx context.Context) (txn.Timestamp, error) {
	for refreshes := 0; ; refreshes++ {
		timestamp, err := t.commit(ctx)
		if err == nil || refreshes == refreshesMax || !t.tolerant.hasRenewable(&t.set) {
			return timestamp, err
		}
		conflict, _ := splitConflict(err)
		if conflict == nil {
			return 0, err
		}
		isDue, cause := t.control.AwaitRetry(ctx, &t.run, control.RetryRefreshed)
		if cause != nil {
			conflict.Cause = cause
			return 0, conflict
		}
		if !isDue && refreshes > 0 && t.clerk.link.Backoff(ctx, t.clerk.options.BackoffMin<<refreshes) != nil {
			return 0, err
		}
		changed, ok := t.refresh(ctx)
		if !ok || !changed && conflict.Verdict.Reason != txn.ConflictWithPrepared { // that may be an undecided renewal
			return 0, err
		}
	}
}

func (r *tolerantReads) hasRenewable(set *workset.Set) bool {
	return len(r.renewableKeys(set)) > 0 || slices.ContainsFunc(set.Scans, isRenewable)
}

func (r *tolerantReads) renewableKeys(set *workset.Set) (oids []string) {
	for oid, read := range set.Reads.All {
		if _, tolerant := r.keys[oid]; tolerant && read.Expires != 0 {
			oids = append(oids, oid)
		}
	}
	return oids
}

// isRenewable reports whether a scan tolerates renewals, and has found a key that expires.
func isRenewable(scan *workset.Scan) bool {
	return slices.ContainsFunc(scan.Found, func(key workset.ScannedKey) bool { return key.Renewable != nil })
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
	oids, scans := t.tolerant.renewableKeys(&t.set), slices.Clone(t.set.Scans)
	if _, err := r.GetMulti(ctx, oids...); err != nil {
		return false, false
	}
	for _, oid := range oids {
		before, _ := t.set.Reads.Get(oid)
		after, _ := r.set.Reads.Get(oid)
		if !r.accept(oid, before.Bytes, after.Bytes, after.Expires) {
			return false, false
		}
		r.changed = r.changed || before.Entry.Version != after.Entry.Version
	}
	for i, scan := range scans {
		if !isRenewable(scan) {
			continue
		}
		scans[i] = r.rescan(ctx, scan)
		if scans[i] == nil {
			return false, false
		}
	}
	t.set.Scans = scans
	for oid, read := range r.set.Reads.All {
		t.set.Reads.Set(oid, read)
	}
	for oid, write := range t.set.Writes.All {
		if write.Until == 0 {
			continue
		}
		if value, expires := r.format.Extend(oid, write.Value, r.expiries); expires != 0 {
			write.Value, write.Until = value, expires
			t.set.Writes.Set(oid, write)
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
func (r *refresher) rescan(ctx context.Context, before *workset.Scan) *workset.Scan {
	keys := make(map[string]workset.ScannedKey, len(before.Found))
	for _, key := range before.Found {
		keys[key.OID] = key
	}
	var expiries []txn.Timestamp
	for object, err := range r.Scan(ctx, before.Covers, ScanOptions{}) {
		if err != nil {
			return nil
		}
		expiries = append(expiries, object.Expires)
	}
	after := r.set.Scans[len(r.set.Scans)-1]
	if len(after.Found) != len(before.Found) {
		return nil
	}
	for i, key := range after.Found {
		old, found := keys[key.OID]
		if !found || old.Renewable == nil && old.Fingerprint != key.Fingerprint {
			return nil
		}
		if old.Renewable != nil && !r.accept(key.OID, old.Renewable, key.Renewable, expiries[i]) {
			return nil
		}
		r.changed = r.changed || old.Fingerprint != key.Fingerprint
	}
	return after
}
