package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
)

const (
	// purgeDeletesMax is the number of deletes at which a purge commits.
	purgeDeletesMax = 1500
	// A pass of a purge takes up to purgeRootsMax nodes from the trash, and ends at purgeDepthMax levels below them.
	// That bounds its memory and its transactions, and ends it in a cycle.
	purgeRootsMax = 1000
	purgeDepthMax = 250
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
	removed, err := clerk.Do(ctx, t.clerk, func(tx *clerk.Txn) (id string, _ error) {
		found, err := t.lookup(ctx, tx, parsed, entryOnly)
		if err != nil || !found.exists() {
			return "", err
		}
		return found.node.id, errors.Join(t.keys.deleteNode(tx, found.location()), t.putTrash(tx, found.node.id))
	})
	if err != nil {
		return err
	}
	if err := t.purge(ctx, removed); err != nil {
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

// putTrash records that the children of a deleted node are still to be deleted.
func (t *Tree) putTrash(tx *clerk.Txn, id string) error { return tx.Put(t.keys.trash(id), []byte{}) }

// purge empties the trash. It begins with the caller's own node, if there is one, so that concurrent calls repeat
// little of each other's work.
func (t *Tree) purge(ctx context.Context, own string) error {
	for prefix := t.keys.trash(own); ; prefix = t.keys.trash("") {
		found, err := clerk.DoView(ctx, t.clerk, func(s *clerk.Snapshot) (int, error) {
			roots, err := t.readTrash(ctx, s, prefix)
			if err != nil || len(roots) == 0 {
				return 0, err
			}
			pass := purgePass{tree: t, from: s, sequences: census{prefix: t.keys.sequence("")}}
			return len(roots), pass.run(ctx, roots)
		})
		if errors.Is(err, errTrashChanged) {
			continue
		}
		if err != nil || (found == 0 && prefix == t.keys.trash("")) {
			return err
		}
	}
}

// readTrash returns the first nodes whose keys in the trash have a prefix. A node has only its ID, and as its Revision
// the version of that key.
func (t *Tree) readTrash(ctx context.Context, s *clerk.Snapshot, prefix string) (nodes []Node, _ error) {
	for object, err := range s.Scan(ctx, clerk.Prefix(prefix), clerk.ScanOptions{Limit: purgeRootsMax}) {
		if err != nil {
			return nil, err
		}
		id := object.OID[len(t.keys.trash("")):]
		nodes = append(nodes, Node{Version: Version{ID: id, Revision: uint64(object.Version)}})
	}
	return nodes, nil
}

// purgePass deletes subtrees in the order of a walk of one snapshot. Every operation validates its ancestors, so a
// subtree in the trash gains no key, and deleting one twice has no effect. The transactions therefore read only that
// their roots have stayed in the trash, from which a revert can return them to the tree.
//
// Invariant: after each commit, a deleted node that may still have children is in the trash. So a purge can resume at
// any point.
type purgePass struct {
	tree      *Tree
	from      *clerk.Snapshot
	sequences census   // of the nodes that have a sequence
	open      []string // the IDs of the current node and its ancestors, by depth
	inTrash   int      // how many of those, from the first, are in the trash
	deletes   []string // of the next commit
	roots     []Node   // whose subtrees the next commit changes
}

var (
	errTooDeep      = errors.New("tree: the pass has reached its greatest depth")
	errTrashChanged = errors.New("tree: a root of the pass has left the trash")
)

// run deletes the subtrees of some nodes in the trash, or as much of them as one pass can.
func (p *purgePass) run(ctx context.Context, roots []Node) error {
	w := walker{list: p.list, visit: func(node Node, depth int) error { return p.visit(ctx, node, depth) }}
	err := w.walk(ctx, p.from, p.tree.keys, roots...)
	switch {
	case err == nil:
		p.closeFrom(0)
	case !errors.Is(err, errTooDeep) && !errors.Is(err, clerk.ErrSnapshotTooOld):
		return err
	}
	return p.commit(ctx)
}

// list is a walker.list that reads no values. The path of each node is only its location.
func (p *purgePass) list(ctx context.Context, parent Node, options ListOptions, visit func(Node) error) error {
	keys := p.tree.keys
	prefix := keys.entry("")
	within := options.rest(keys.entries(parent.ID))
	for object, err := range p.from.Scan(ctx, within, clerk.ScanOptions{Limit: options.Limit}) {
		var child entry
		if err == nil {
			child, err = decodeEntry(object.OID, object.Value)
		}
		if err == nil {
			err = visit(Node{Path: object.OID[len(prefix):], Version: Version{ID: child.id}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *purgePass) visit(ctx context.Context, node Node, depth int) error {
	p.closeFrom(depth)
	if len(p.deletes) >= purgeDeletesMax {
		if err := p.commit(ctx); err != nil {
			return err
		}
		p.sequences.extend(ctx, p.from, purgeDeletesMax)
	}
	p.open = append(p.open, node.ID)
	if depth == 0 {
		p.inTrash = 1
		p.roots = append(p.roots, node)
		return nil
	}
	at := location(node.Path)
	p.deletes = append(p.deletes, p.tree.keys.entry(at), p.tree.keys.record(at))
	if depth == purgeDepthMax {
		return errTooDeep
	}
	return nil
}

// closeFrom deletes the last keys of the open nodes from a depth on, whose children have all been visited.
func (p *purgePass) closeFrom(depth int) {
	for i := depth; i < len(p.open); i++ {
		id := p.open[i]
		if i < p.inTrash {
			p.deletes = append(p.deletes, p.tree.keys.trash(id))
		}
		if !p.sequences.lacks(id) {
			p.deletes = append(p.deletes, p.tree.keys.sequence(id))
		}
	}
	p.open = p.open[:depth]
	p.inTrash = min(p.inTrash, depth)
}

// commit deletes the keys so far, and puts the open nodes in the trash.
func (p *purgePass) commit(ctx context.Context) error {
	err := p.tree.clerk.Update(ctx, func(tx *clerk.Txn) error {
		if err := p.checkRoots(ctx, tx); err != nil {
			return err
		}
		for _, key := range p.deletes {
			if err := tx.Delete(key); err != nil {
				return err
			}
		}
		for _, id := range p.open[p.inTrash:] {
			if err := p.tree.putTrash(tx, id); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		p.deletes = p.deletes[:0]
		p.inTrash = len(p.open)
		p.roots = p.roots[len(p.roots)-min(len(p.open), 1):] // the last one may be unfinished
	}
	return err
}

// checkRoots returns errTrashChanged if the key of a root has changed since the snapshot.
func (p *purgePass) checkRoots(ctx context.Context, tx *clerk.Txn) error {
	keys := make([]string, len(p.roots))
	for i, root := range p.roots {
		keys[i] = p.tree.keys.trash(root.ID)
	}
	objects, err := tx.Objects(ctx, keys...)
	if err != nil {
		return err
	}
	for i, root := range p.roots {
		if uint64(objects[keys[i]].Version) != root.Revision {
			return errTrashChanged
		}
	}
	return nil
}
