package clerk

import (
	"context"
	"slices"

	"github.com/viewline/viewline/internal/renewal"
	"github.com/viewline/viewline/txn"
)

// refreshesMax limits how often one run is committed again after a conflict with renewals.
const refreshesMax = 8

// noteTolerance records whether the context of a read tolerates renewals; see renewal.Tolerate.
func (t *Txn) noteTolerance(ctx context.Context) {
	if t.tolerated == nil {
		t.tolerated = renewal.Tolerated(ctx)
	}
}

// commitDespiteRenewals commits, and commits again with refreshed reads while only renewals conflict with them. The
// shards validate each commit as usual.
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
			t.reservations().awaitUnblocked(ctx, t.watch())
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
	return t.tolerated != nil && (len(t.expiringReads()) > 0 || slices.ContainsFunc(t.scans, (*rangeRead).expires))
}

func (t *Txn) expiringReads() (oids []string) {
	for oid, read := range t.reads.all {
		if read.expires != 0 {
			oids = append(oids, oid)
		}
	}
	return oids
}

// expires reports whether a scan has retained the value of a key that expires.
func (r *rangeRead) expires() bool {
	return slices.ContainsFunc(r.found, func(key scannedKey) bool { return key.expiring != nil })
}

// refresher repeats reads in a transaction of its own, and compares the results.
type refresher struct {
	*Txn
	expiries map[string]txn.Timestamp // by owner
	changed  bool
}

// refresh repeats the reads of expiring keys. If at most renewals have changed them, it replaces the reads, gives the
// transaction's writes the new expiries, and returns ok.
func (t *Txn) refresh(ctx context.Context) (changed, ok bool) {
	r := refresher{Txn: t.beginAuxiliary(), expiries: map[string]txn.Timestamp{}}
	defer r.Abort()
	r.tolerated = t.tolerated
	oids, scans := t.expiringReads(), slices.Clone(t.scans)
	if _, err := r.GetMulti(ctx, oids...); err != nil {
		return false, false
	}
	for _, oid := range oids {
		before, _ := t.reads.get(oid)
		after, _ := r.reads.get(oid)
		if !r.compare(oid, before.value, after.value, after.expires, before.entry.Version != after.entry.Version) {
			return false, false
		}
	}
	for i, scan := range scans {
		if scan.expires() {
			if scans[i] = r.rescan(ctx, scan); scans[i] == nil {
				return false, false
			}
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
		if value, expires := t.tolerated.Extend(oid, write.Value, r.expiries); expires != 0 {
			write.Value, write.Until = value, expires
			t.writes.set(oid, write)
		}
	}
	return r.changed, true
}

// compare reports whether a key is unchanged or merely renewed, and records its owner's expiry.
func (r *refresher) compare(oid string, before, after []byte, expires txn.Timestamp, written bool) bool {
	owner, renewed := r.tolerated.Renewed(oid, before, after)
	if renewed {
		r.expiries[owner], r.changed = max(r.expiries[owner], expires), r.changed || written
	}
	return renewed || !written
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
	for i, key := range after.found {
		old, found := keys[key.oid]
		if !found || !r.compare(key.oid, old.expiring, key.expiring, expiries[i], old.fingerprint != key.fingerprint) {
			return nil
		}
	}
	if len(after.found) != len(before.found) {
		return nil
	}
	return after
}
