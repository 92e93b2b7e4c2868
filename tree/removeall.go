package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
)

// One transaction of a purge scans up to purgeScansMax nodes in the trash, and moves up to purgeChildrenMax children.
const (
	purgeScansMax    = 64
	purgeChildrenMax = 500
)

// RemoveAll removes a node and all its descendants. A node that does not exist is not an error.
//
// The subtree disappears atomically, in the first transaction. More transactions then delete its keys. If they fail,
// the error is an ErrNotPurged, and the next RemoveAll of any path in the tree deletes the rest.
func (t *Tree) RemoveAll(ctx context.Context, path string) error {
	parsed, err := parseMutable(path)
	if err != nil {
		return err
	}
	err = t.clerk.Update(ctx, func(tx *clerk.Txn) error {
		found, err := t.lookup(ctx, tx, parsed, entryOnly)
		if err != nil || !found.exists() {
			return err
		}
		return t.moveToTrash(tx, found.location(), found.node.id)
	})
	if err != nil {
		return err
	}
	if err := t.purge(ctx); err != nil {
		return purgeError{err}
	}
	return nil
}

// purgeError is the ErrNotPurged of a failed purge.
type purgeError struct{ cause error }

// Error implements error.
func (e purgeError) Error() string { return fmt.Sprintf("%v: %v", ErrNotPurged, e.cause) }

// Is matches the cause, except for the errors that would deny or doubt the removal.
func (e purgeError) Is(target error) bool {
	outcomes := []error{
		clerk.ErrAborted, clerk.ErrUnavailable, clerk.ErrOverloaded, clerk.ErrOutcomeUnknown, clerk.ErrOutcomeForgotten,
	}
	return target == ErrNotPurged || (!slices.Contains(outcomes, target) && errors.Is(e.cause, target))
}

// moveToTrash deletes a node, and records that its children are still to be deleted.
func (t *Tree) moveToTrash(tx *clerk.Txn, at location, id string) error {
	return errors.Join(t.keys.deleteNode(tx, at), tx.Put(t.keys.trash(id), []byte{}))
}

// purge empties the trash. The trash is its work queue, so a purge needs no recursion and can resume at any point.
func (t *Tree) purge(ctx context.Context) error {
	for {
		// A snapshot avoids conflicts with other calls of RemoveAll. Purging a node twice has no effect.
		ids, err := clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (ids []string, err error) {
			for object, err := range s.Scan(ctx, clerk.Prefix(t.keys.trash("")), clerk.ScanOptions{KeysOnly: true, Limit: purgeScansMax}) {
				if err != nil {
					return nil, err
				}
				ids = append(ids, object.OID[len(t.keys.trash("")):])
			}
			return ids, nil
		})
		if err != nil || len(ids) == 0 {
			return err
		}
		if err := t.clerk.Update(ctx, func(tx *clerk.Txn) error { return t.purgeBatch(ctx, tx, ids) }); err != nil {
			return err
		}
	}
}

// purgeBatch replaces nodes in the trash with their children. A node stays in the trash until it has none.
func (t *Tree) purgeBatch(ctx context.Context, tx *clerk.Txn, ids []string) error {
	budget := purgeChildrenMax
	for _, id := range ids {
		for object, err := range tx.Scan(ctx, t.keys.entries(id), clerk.ScanOptions{Limit: budget}) {
			var child entry
			if err == nil {
				child, err = decodeEntry(object.OID, object.Value)
			}
			if err == nil {
				err = t.moveToTrash(tx, locate(id, lastName(object.OID)), child.id)
			}
			if err != nil {
				return err
			}
			budget--
		}
		if budget == 0 {
			return nil
		}
		if err := errors.Join(tx.Delete(t.keys.trash(id)), tx.Delete(t.keys.sequence(id))); err != nil {
			return err
		}
	}
	return nil
}
