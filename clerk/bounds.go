package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/text/keytext"
	"github.com/viewline/viewline/txn"
)

// boundsConflictsMax is the number of conflicts on its bounded adds after which a call of Update reads their keys, and
// so gets a turn in their wait queues. Otherwise it could starve on a key that always has undecided writers and is
// close to a bound.
const boundsConflictsMax = 3

// AddBounded is Add with a check: the sum must be between lower and upper inclusive. Otherwise the transaction has no
// effect, and Commit and Update return a *BoundsError, which was true at some timestamp during the call. Use it for a
// balance, a stock or a quota. If lower is above upper, AddBounded returns txn.ErrWrite, and the transaction cannot
// commit. As with Add, a sum beyond the range of int64 is an *UnfitError.
//
// The shard checks the bounds without a read, so concurrent bounded adds conflict only if the key is so close to a
// bound that their order matters. The bounds apply to this add alone; they do not restrict later writes of the key.
//
// The same holds together with other adds of the key, and after SetIfAbsentFor, which gives a quota a window. The clerk
// reads the key instead if the transaction also appends to it, expects a value of it or overwrites it later; after
// repeated conflicts; and if a primary runs release 1.0.0 or earlier. With SetIfAbsent, Max or Min, it does so for some
// values: docs/guide/PERFORMANCE.md has the list.
func (t *Txn) AddBounded(oid string, n, lower, upper int64) error {
	if err := t.enter(); err != nil {
		return err
	}
	defer t.leave()
	if lower > upper {
		return t.poison(fmt.Errorf("%w: add to %s: the lower bound %d is above the upper bound %d",
			txn.ErrWrite, keytext.Quote(oid), lower, upper))
	}
	return t.add(txn.WriteEntry{
		OID: oid, Kind: txn.Add, Value: strconv.AppendInt(nil, n, 10), Bounds: &txn.Bounds{Lower: lower, Upper: upper},
	})
}

// keepBounds is called when a put or delete replaces the writes of a key. Their bounds must still hold.
func (t *Txn) keepBounds(first txn.WriteEntry, more []txn.WriteEntry) {
	if first.Bounds != nil || txn.HasBounds(more) {
		t.boundsChecks = append(t.boundsChecks, append([]txn.WriteEntry{first}, more...))
	}
}

// checkBounds checks the bounds that no shard will check, by reading their keys. That includes the keys that the
// transaction has read anyway, whose adds it sends without bounds.
func (t *Txn) checkBounds(ctx context.Context) error {
	for oid, write := range t.writes.all {
		if write.Bounds != nil && !t.isFolded(oid) && (t.reads.has(oid) || !t.sendsBounds()) {
			t.keepBounds(write, nil)
			write.Bounds = nil
			t.writes.set(oid, write)
		}
	}
	var oids []string
	for _, writes := range t.boundsChecks {
		oids = append(oids, writes[0].OID)
	}
	if err := t.fetchMissing(ctx, oids); err != nil {
		return err
	}
	for _, writes := range t.boundsChecks {
		read, _ := t.reads.get(writes[0].OID)
		if _, err := applyWrites(Value{Present: read.present, Bytes: read.value}, writes[0], writes[1:]); err != nil {
			return t.validatedError(ctx, err, t.allChecks(), writes[0].OID)
		}
	}
	return nil
}

// sendsBounds reports whether the transaction leaves its bounds to the shards.
func (t *Txn) sendsBounds() bool {
	if t.call != nil && t.call.boundsConflicts >= boundsConflictsMax {
		return false
	}
	refused := t.clerk.boundsRefused.Load()
	return refused == nil || t.clerk.env.Now().Sub(*refused) >= unsupportedRetryDelay
}

// countBoundsConflict counts a rejection that names the key of a bounded add.
func (t *Txn) countBoundsConflict(verdict txn.Verdict) {
	isBounded := func(oid string) bool {
		write, _ := t.writes.get(oid)
		return write.Bounds != nil || t.isFolded(oid)
	}
	if t.call != nil && slices.ContainsFunc(verdict.OIDs, isBounded) {
		t.call.boundsConflicts++
	}
}

// fallBackFromBounds handles the cause of an abort. If a shard may have refused the bounds of an add, as older releases
// do, it makes the clerk check them for a while, and returns true.
func (c *Clerk) fallBackFromBounds(writes []txn.WriteEntry, cause error) bool {
	if !errors.Is(cause, route.ErrInvalidArgument) || !txn.HasBounds(writes) {
		return false
	}
	c.boundsRefused.Store(new(c.env.Now()))
	return true
}
