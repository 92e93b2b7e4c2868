package tree

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Reader has the read operations of a tree. It comes from a Tree, or from Tree.At.
type Reader struct {
	clerk *clerk.Clerk
	keys  keyspace
	hints *hints
	bound source // nil if each call takes its own snapshot
}

// view finds a node, and calls read with the same transaction or snapshot.
func (r *Reader) view(ctx context.Context, path string, readRecord bool, read func(source, *resolved) error) error {
	parsed, err := parse(path)
	if err != nil {
		return err
	}
	run := func(from source) error {
		found, err := r.find(ctx, from, parsed, readRecord)
		if err != nil {
			return err
		}
		return read(from, found)
	}
	if r.bound != nil {
		return run(r.bound)
	}
	return r.clerk.View(ctx, func(s *clerk.Snapshot) error { return run(s) })
}

// Get returns a node, or ErrNotFound.
func (r *Reader) Get(ctx context.Context, path string) (node Node, err error) {
	err = r.view(ctx, path, withRecord, func(_ source, found *resolved) error {
		node = found.node.node(found.path.String())
		return nil
	})
	return node, err
}

// Info is the result of Stat.
type Info struct {
	Node
	Children int
	// Expires is when an ephemeral node expires unless its session is renewed, and otherwise 0. In a transaction
	// it is a lower bound, because a renewal is no conflict.
	Expires txn.Timestamp
}

// Stat is Get with more details. Its time grows with the number of children.
func (r *Reader) Stat(ctx context.Context, path string) (info Info, err error) {
	err = r.view(ctx, path, withRecord, func(from source, found *resolved) error {
		children, err := r.countChildren(ctx, from, found.node.id, 0)
		if err == nil {
			info = Info{Node: found.node.node(found.path.String()), Children: children, Expires: found.node.expires}
		}
		return err
	})
	return info, err
}

// countChildren counts up to limit children, or all if limit is 0.
func (r *Reader) countChildren(ctx context.Context, from source, id string, limit int) (count int, err error) {
	if s, isSnapshot := from.(*clerk.Snapshot); isSnapshot && limit == 0 {
		return s.Count(ctx, r.keys.entries(id))
	}
	for _, err := range from.Scan(ctx, r.keys.entries(id), clerk.ScanOptions{KeysOnly: true, Limit: limit}) {
		if err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

// ListOptions configure List. The zero value returns all children with their values.
type ListOptions struct {
	// After skips the names up to and including this one. For the next page, pass the last name.
	After string
	// Limit is the maximum number of children; 0 means no limit.
	Limit int
	// NamesOnly sets only the Path of each node. In a transaction, a Set of a child is then no conflict.
	NamesOnly bool
}

// rest returns the part of the children's range that follows After.
func (o ListOptions) rest(children clerk.Range) clerk.Range {
	if o.After != "" {
		children.From = txn.Successor(children.From + o.After)
	}
	return children
}

// List iterates over the children of a node, in the byte order of their names. An error, such as ErrNotFound, ends
// the iteration.
func (r *Reader) List(ctx context.Context, path string, options ListOptions) iter.Seq2[Node, error] {
	return iterate(func(visit func(Node) error) error {
		return r.view(ctx, path, entryOnly, func(from source, found *resolved) error {
			return r.list(ctx, from, found.path.String(), found.node.id, options, visit)
		})
	})
}

func (r *Reader) list(ctx context.Context, from source, path, id string, options ListOptions, visit func(Node) error) error {
	within := options.rest(r.keys.records(id))
	ctx = tolerateRenewals(ctx)
	for object, err := range from.Scan(ctx, within, clerk.ScanOptions{Limit: options.Limit, KeysOnly: options.NamesOnly}) {
		var child record
		if err == nil && !options.NamesOnly {
			child, err = decodeRecord(object.OID, object.Value)
		}
		if err == nil {
			err = visit(child.node(join(path, lastName(object.OID))))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Walk iterates over a node and all its descendants, each parent before its children, and siblings as List does. It
// includes nodes that a rename has moved below DepthMax.
//
// Walk reads many nodes in each round trip, and keeps a few MiB for each level of the tree. In a transaction it instead
// needs one scan for each node, and sees the loop's writes below the current node; see clerk.Txn.Scan for the limits.
func (r *Reader) Walk(ctx context.Context, path string) iter.Seq2[Node, error] {
	return iterate(func(visit func(Node) error) error {
		return r.view(ctx, path, withRecord, func(from source, found *resolved) error {
			w := walker{
				list: func(ctx context.Context, parent Node, options ListOptions, visit func(Node) error) error {
					return r.list(ctx, from, parent.Path, parent.ID, options, visit)
				},
				visit: rejectCycles(visit),
			}
			return w.walk(ctx, from, r.keys, found.node.node(found.path.String()))
		})
	})
}

// rejectCycles returns a walker.visit that fails at a node that is its own ancestor.
func rejectCycles(visit func(Node) error) func(Node, int) error {
	var ancestors []string
	isAncestor := map[string]bool{}
	return func(node Node, depth int) error {
		for _, id := range ancestors[depth:] {
			delete(isAncestor, id)
		}
		if isAncestor[node.ID] {
			return fmt.Errorf("%w: %.300q is its own ancestor", ErrCorrupt, node.Path)
		}
		ancestors = append(ancestors[:depth], node.ID)
		isAncestor[node.ID] = true
		return visit(node)
	}
}

// errBreak means that the caller has left its loop over an iterator.
var errBreak = errors.New("tree: iteration stopped")

// iterate turns a function that visits items into an iterator that ends with the function's error.
func iterate[T any](each func(visit func(T) error) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		err := each(func(item T) error {
			if !yield(item, nil) {
				return errBreak
			}
			return nil
		})
		if err != nil && !errors.Is(err, errBreak) {
			var zero T
			yield(zero, err)
		}
	}
}
