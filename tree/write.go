package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/wire"
)

// Writer has the operations of a tree that fit into one transaction. It comes from a Tree, or from Tree.In.
type Writer struct {
	Reader
	tx *clerk.Txn // nil if each call is its own transaction
}

func (w *Writer) update(ctx context.Context, change func(*clerk.Txn) error) error {
	if w.tx != nil {
		return callopt.WritesOf(w.tx).Exclusively(ctx, func() error { return change(w.tx) }, nil)
	}
	return w.clerk.Update(ctx, change)
}

// updateNode is update for a function that writes a node. It returns the node unless the write certainly failed.
func (w *Writer) updateNode(ctx context.Context, change func(*clerk.Txn) (Node, error)) (node Node, err error) {
	err = w.update(ctx, func(tx *clerk.Txn) (err error) {
		node, err = change(tx)
		return err
	})
	if err != nil && !errors.Is(err, clerk.ErrOutcomeUnknown) {
		return Node{}, err
	}
	return node, err
}

// Create creates a node. It returns ErrExists, ErrNoParent, or ErrEphemeral if the parent is ephemeral. Creators of
// different nodes do not conflict.
//
// With clerk.ErrOutcomeUnknown it also returns the node, which exists if the transaction has committed.
func (w *Writer) Create(ctx context.Context, path string, value []byte) (Node, error) {
	return w.CreateWith(ctx, path, value, CreateOptions{})
}

// CreateOptions configure CreateWith.
type CreateOptions struct {
	// Sequential appends a number of 16 digits to the path, which may then end with a slash. Each parent counts from 1
	// in commit order and never reuses a number, so sequential creators in one directory take turns.
	Sequential bool
	// Session is the ID of a session. It makes the node ephemeral: the node is removed when the session ends. Creators
	// in one session take turns.
	Session string
}

// CreateWith is Create for sequential and ephemeral nodes. It may also return ErrSessionExpired.
func (w *Writer) CreateWith(ctx context.Context, path string, value []byte, options CreateOptions) (Node, error) {
	if options.Sequential {
		path += sequenceSuffix(0)
	}
	parsed, err := parseMutable(path)
	if err != nil {
		return Node{}, err
	}
	if err := checkValue(parsed, value, options.Session); err != nil {
		return Node{}, err
	}
	return w.updateNode(ctx, func(tx *clerk.Txn) (_ Node, err error) {
		var target *resolved
		var number uint64
		if options.Sequential {
			target, number, err = w.findNextInSequence(ctx, tx, parsed)
		} else {
			target, err = w.findVacant(ctx, tx, parsed)
		}
		if err != nil {
			return Node{}, err
		}
		created := record{entry: entry{id: newID(), session: options.Session}, revision: 1, value: value}
		if options.Session != "" {
			if created.expires, err = w.addToSession(ctx, tx, options.Session, target); err != nil {
				return Node{}, err
			}
		}
		if options.Sequential {
			err = tx.Put(w.keys.sequence(target.parent.id), strconv.AppendUint(nil, number, 10))
		}
		return created.node(target.path.String()), errors.Join(err, w.keys.putNode(tx, target.location(), created))
	})
}

func sequenceSuffix(number uint64) string { return fmt.Sprintf("%016d", number) }

// findNextInSequence replaces the suffix of a path with the parent's next number whose name is not taken.
func (w *Writer) findNextInSequence(ctx context.Context, tx *clerk.Txn, path names) (*resolved, uint64, error) {
	last := len(path) - 1
	parent, err := w.lookup(ctx, tx, path[:last], entryOnly)
	if err != nil {
		return nil, 0, err
	}
	if !parent.exists() {
		return nil, 0, path.reject(ErrNoParent)
	}
	key, number := w.keys.sequence(parent.node.id), uint64(0)
	if data, err := tx.Get(ctx, key); err == nil {
		if number, err = strconv.ParseUint(string(data), 10, 64); err != nil {
			return nil, 0, corrupt(key, data)
		}
	} else if !errors.Is(err, clerk.ErrNotFound) {
		return nil, 0, err
	}
	prefix := path[last][:len(path[last])-len(sequenceSuffix(0))]
	for {
		number++
		target, err := w.findVacant(ctx, tx, append(path[:last:last], prefix+sequenceSuffix(number)))
		if !errors.Is(err, ErrExists) {
			return target, number, err
		}
	}
}

func checkValue(path names, value []byte, session string) error {
	name, limit := "value of a node in bytes", ValueBytesMax
	if session != "" {
		name, limit = "value of an ephemeral node in bytes", EphemeralBytesMax
	}
	if err := wire.CheckLimit(name, len(value), limit); err != nil {
		return path.reject(err)
	}
	return nil
}

// findVersion is find for a node that must match the expected versions.
func (w *Writer) findVersion(ctx context.Context, tx *clerk.Txn, path names, expect []Version) (*resolved, error) {
	if slices.Contains(expect, Version{}) {
		return nil, path.reject(fmt.Errorf("%w: no node has the zero Version; omit it to write without a condition",
			ErrRevision))
	}
	found, err := w.find(ctx, tx, path, withRecord)
	if err != nil {
		return nil, err
	}
	for _, want := range expect {
		if want.ID != "" && want.ID != found.node.id {
			return nil, path.reject(fmt.Errorf("%w: its ID is %s, not %.40s", ErrRevision, found.node.id, want.ID))
		}
		if want.Revision != 0 && want.Revision != found.node.revision {
			return nil, path.reject(fmt.Errorf("%w: its revision is %d, not %d", ErrRevision, found.node.revision, want.Revision))
		}
	}
	return found, nil
}

// Set replaces the value of a node and increments its revision. It returns ErrNotFound, or ErrRevision if the node
// does not have an expected version. It does not conflict with operations on the node's descendants.
func (w *Writer) Set(ctx context.Context, path string, value []byte, expect ...Version) (Node, error) {
	parsed, err := parseMutable(path)
	if err != nil {
		return Node{}, err
	}
	return w.updateNode(ctx, func(tx *clerk.Txn) (Node, error) {
		found, err := w.findVersion(ctx, tx, parsed, expect)
		if err == nil {
			err = checkValue(parsed, value, found.node.session)
		}
		if err != nil {
			return Node{}, err
		}
		next := record{entry: found.node.entry, revision: found.node.revision + 1, value: value}
		if next.session != "" {
			// Keys that different transactions write expire up to a millisecond apart, so the entry is written too.
			next.renewed = false
			return next.node(parsed.String()), w.keys.putNode(tx, found.location(), next)
		}
		return next.node(parsed.String()), next.put(tx, w.keys.record(found.location()), next.encode())
	})
}

// Remove removes a node. It returns ErrNotFound, ErrHasChildren, or ErrRevision if the node does not have an expected
// version.
func (w *Writer) Remove(ctx context.Context, path string, expect ...Version) error {
	parsed, err := parseMutable(path)
	if err != nil {
		return err
	}
	return w.update(ctx, func(tx *clerk.Txn) error {
		found, err := w.findVersion(ctx, tx, parsed, expect)
		if err != nil {
			return err
		}
		children, err := w.countChildren(ctx, tx, found.node.id, 1)
		if err != nil {
			return err
		}
		if children > 0 {
			return parsed.reject(ErrHasChildren)
		}
		return errors.Join(w.keys.deleteNode(tx, found.location()), tx.Delete(w.keys.sequence(found.node.id)))
	})
}

// Rename moves a node with its subtree, in constant time. The node keeps its Version. Rename returns ErrIntoItself;
// ErrNotFound or ErrEphemeral for the source; or the errors of Create for the target.
//
// Descendants may end up below DepthMax. Only Walk and RemoveAll reach them until they are moved up again.
func (w *Writer) Rename(ctx context.Context, from, to string) error {
	old, err := parseMutable(from)
	if err != nil {
		return err
	}
	next, err := parseMutable(to)
	if err != nil {
		return err
	}
	if len(next) > len(old) && slices.Equal(next[:len(old)], old) {
		return next.reject(ErrIntoItself)
	}
	return w.update(ctx, func(tx *clerk.Txn) error {
		found, err := w.find(ctx, tx, old, withRecord)
		if err != nil {
			return err
		}
		if found.node.session != "" {
			return old.reject(ErrEphemeral)
		}
		target, err := w.findVacant(ctx, tx, next)
		if err != nil {
			return err
		}
		return errors.Join(w.keys.deleteNode(tx, found.location()), w.keys.putNode(tx, target.location(), found.node))
	})
}

// Prefetch reads in one round trip whether the given children of a node exist, so that the transaction can then create
// them without another request. It does nothing outside a transaction.
func (w *Writer) Prefetch(ctx context.Context, parent string, children ...string) error {
	if w.tx == nil {
		return nil
	}
	return w.view(ctx, parent, entryOnly, func(from source, found *resolved) error {
		keys := make([]string, len(children))
		for i, name := range children {
			keys[i] = w.keys.entry(locate(found.node.id, name))
		}
		_, err := from.GetMulti(tolerateRenewals(ctx), keys...)
		return err
	})
}
