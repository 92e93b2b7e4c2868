package clerk

import (
	"context"
	"math"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/txn"
)

// AnyVersion is the version that every key has, even an absent one. It makes a conditional call unconditional.
const AnyVersion txn.Timestamp = math.MaxUint64

// ExpectVersion makes the commit conditional: the key must have this Object.Version before the transaction's own
// writes, or be absent if version is 0. Unlike Expect, it detects a write of an equal value, and it reads the key.
//
// If the condition fails, it returns a *ConditionError, and so do Commit and Update.
func (t *Txn) ExpectVersion(ctx context.Context, oid string, version txn.Timestamp) error {
	if version == AnyVersion {
		return nil
	}
	ctx, release := t.bind(ctx)
	defer release()
	if err := t.lock.enterRead(ctx); err != nil {
		return err
	}
	defer t.lock.leave()
	stored, err := t.readStored(ctx, oid)
	if err != nil {
		return t.poison(err) // the transaction must not commit without its condition
	}
	failure := &ConditionError{OID: oid, Found: Value(stored.Value)}
	if stored.Present {
		failure.Version = stored.Entry.Version
	}
	if failure.Version == version {
		return nil
	}
	return t.poison(failure)
}

// readStored reads a key as it is before the transaction's own writes. The caller holds the lock.
func (t *Txn) readStored(ctx context.Context, oid string) (workset.Read, error) {
	set, err := t.read(ctx, []string{oid}, control.ToRead)
	if err != nil {
		return workset.Read{}, err
	}
	if stored, isRead := set.Reads.Get(oid); isRead {
		return stored, nil
	}
	hidden, err := t.set.CheckReads(oid)
	if err == nil {
		err = t.readMissing(ctx, hidden, control.ToRead)
	}
	if err == nil {
		err = t.staleError()
	}
	stored, _ := t.set.Reads.Get(oid)
	return stored, err
}

// GetObject is Get with the key's version and expiry time.
func (c *Clerk) GetObject(ctx context.Context, oid string) (Object, error) {
	var found map[string]Object
	err := c.readKeys(ctx, []string{oid}, func(s *Snapshot) (err error) {
		found, err = s.Objects(ctx, oid)
		return err
	})
	object, isPresent := found[oid]
	if _, err = onlyValue(oid, []Value{{Present: isPresent}}, err); err != nil {
		return Object{}, err
	}
	return object, nil
}

// PutIfVersion writes a key if it has a version, as in Txn.ExpectVersion, and returns its new version.
func (c *Clerk) PutIfVersion(
	ctx context.Context, oid string, value []byte, version txn.Timestamp,
) (txn.Timestamp, error) {
	committed, err := Do(ctx, c, func(t *Txn) (*Txn, error) {
		if err := t.ExpectVersion(ctx, oid, version); err != nil {
			return nil, err
		}
		return t, t.Put(oid, value)
	})
	if err != nil {
		return 0, err
	}
	return committed.Timestamp(), nil
}

// DeleteIfVersion deletes a key if it has a version, as in Txn.ExpectVersion, and reports whether it existed.
func (c *Clerk) DeleteIfVersion(ctx context.Context, oid string, version txn.Timestamp) (existed bool, _ error) {
	return Do(ctx, c, func(t *Txn) (bool, error) {
		if err := t.ExpectVersion(ctx, oid, version); err != nil {
			return false, err
		}
		values, err := t.GetMulti(ctx, oid)
		if err != nil || !values[0].Present {
			return false, err
		}
		return true, t.Delete(oid)
	})
}
