package tree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
)

const (
	// aheadBytesMax limits the memory of the nodes that a walk reads at once, and how far it looks ahead for more.
	aheadBytesMax = 4 << 20
	// batchBytesMin is the size of the first batch of a directory, because the caller's loop may stop early.
	batchBytesMin = 16 << 10
	// nodeBytes is the approximate memory of a node without its path and value.
	nodeBytes = 256
	// A round lists widthFirst nodes at first. That doubles while their children fit in aheadBytesMax, and else halves.
	widthMin, widthFirst, widthMax = 2, 8, 64
	// censusKeysPerLeaf is about the number of scanned keys that cost half as much as a request. For each leaf that it
	// has listed in vain, a walk extends its census by that many, once they add up to censusKeysMin.
	censusKeysPerLeaf = 8
	censusKeysMin     = 128
	// censusIDsMax limits the memory of a census, and censusTimeout its wait for keys that the walk may not need.
	censusIDsMax  = 1 << 17
	censusTimeout = time.Second
)

// walker visits nodes and their descendants, each parent before its children. In a snapshot it lists the upcoming nodes
// concurrently, in rounds, and skips those that it knows to be leaves. In a transaction it reads nothing ahead, because
// the caller's loop may write, and must not conflict with changes of nodes that it has not reached.
type walker struct {
	list  func(ctx context.Context, parent Node, options ListOptions, visit func(Node) error) error
	visit func(node Node, depth int) error

	from    source
	width   int    // of the next round; 0 in a transaction
	parents census // of the nodes that have children
	credit  int    // the keys by which to extend parents
}

// walk visits the subtrees of some nodes, which have the depth 0.
func (w *walker) walk(ctx context.Context, from source, keys keyspace, roots ...Node) error {
	w.from = from
	w.parents = census{prefix: keys.entry("")}
	if _, isSnapshot := from.(*clerk.Snapshot); isSnapshot {
		w.width = widthFirst
	}
	var first steps
	for _, root := range roots {
		first.add(root, 0)
	}
	return w.run(ctx, first.take(nil))
}

// step is an element of the list of a walk's remaining work.
type step struct {
	kind  stepKind
	node  Node
	depth int
	after string // the last child that precedes a remainder
	next  *step
}

type stepKind uint8

const (
	unlisted  stepKind = iota // a node whose children are unknown
	listed                    // a node whose children, if any, are the next steps
	remainder                 // the further children of a node that has been visited
)

func sizeOf(node Node) int { return nodeBytes + len(node.Path) + len(node.Value) }

// steps builds a list of unlisted nodes.
type steps struct {
	first, last *step
	bytes       int
}

func (l *steps) add(node Node, depth int) {
	s := &step{node: node, depth: depth}
	if l.last == nil {
		l.first = s
	} else {
		l.last.next = s
	}
	l.last = s
	l.bytes += sizeOf(node)
}

// take empties the list, and returns its steps followed by rest.
func (l *steps) take(rest *step) *step {
	if l.last == nil {
		return rest
	}
	first := l.first
	l.last.next = rest
	*l = steps{}
	return first
}

// run works through a list of steps.
func (w *walker) run(ctx context.Context, s *step) (err error) {
	for s != nil && err == nil {
		if s.kind != remainder {
			if err := w.visit(s.node, s.depth); err != nil {
				return err
			}
		}
		if ctx.Err() != nil { // the next steps may need no request
			return fmt.Errorf("%w: %w", clerk.ErrUnavailable, ctxerr.Cause(ctx))
		}
		if w.needsListing(s) {
			w.listAhead(ctx, s)
		}
		if s.kind == listed {
			s = s.next
		} else {
			s, err = w.stream(ctx, s)
		}
	}
	return err
}

// needsListing reports whether a step is unlisted, after it has consulted the census.
func (w *walker) needsListing(s *step) bool {
	if s.kind == unlisted && w.parents.lacks(s.node.ID) {
		s.kind = listed
	}
	return s.kind == unlisted
}

// stream lists any number of children, and runs them in batches. It returns the last batch instead, followed by the
// parent's next step, so that a deep tree needs no recursion.
func (w *walker) stream(ctx context.Context, parent *step) (*step, error) {
	var batch steps
	limit := batchBytesMin
	err := w.list(ctx, parent.node, ListOptions{After: parent.after}, func(child Node) error {
		batch.add(child, parent.depth+1)
		if batch.bytes < limit && w.width > 0 {
			return nil
		}
		limit = min(2*limit, aheadBytesMax)
		return w.run(ctx, batch.take(nil))
	})
	if err != nil {
		return nil, cmp.Or(w.run(ctx, batch.take(nil)), err)
	}
	return batch.take(parent.next), nil
}

// listAhead lists the next unlisted nodes in one round, unless first is the only one.
func (w *walker) listAhead(ctx context.Context, first *step) {
	var round []*step
	for s, bytes := first, 0; s != nil && len(round) < w.width && bytes < aheadBytesMax; s = s.next {
		if w.needsListing(s) {
			round = append(round, s)
		}
		bytes += sizeOf(s.node)
	}
	if len(round) < widthMin {
		return
	}
	var requests sync.WaitGroup
	if keys := w.credit; keys >= censusKeysMin {
		w.credit = 0
		requests.Go(func() { w.parents.extend(ctx, w.from, keys) })
	}
	results := make([]listing, len(round))
	for i, s := range round {
		requests.Go(func() { results[i] = w.insertChildren(ctx, s, aheadBytesMax/w.width) })
	}
	requests.Wait()
	for _, result := range results {
		if result == noChildren {
			w.credit += censusKeysPerLeaf
		}
	}
	if slices.Contains(results, someChildren) {
		w.width = max(w.width/2, widthMin)
	} else {
		w.width = min(2*w.width, widthMax)
	}
}

// listing is the result of insertChildren.
type listing uint8

const (
	noChildren listing = iota
	allChildren
	someChildren
)

var errNoRoom = errors.New("tree: no room for more children")

// insertChildren inserts the children of a node behind it, up to some bytes. If they do not fit, or after an error, it
// adds a remainder. A lasting error thus recurs when the walk gets there.
func (w *walker) insertChildren(ctx context.Context, parent *step, room int) listing {
	var children steps
	after := ""
	err := w.list(ctx, parent.node, ListOptions{Limit: room/nodeBytes + 1}, func(child Node) error {
		if children.bytes+sizeOf(child) > room {
			return errNoRoom
		}
		children.add(child, parent.depth+1)
		after = child.Name()
		return nil
	})
	result, rest := allChildren, parent.next
	if err != nil {
		result = someChildren
		rest = &step{kind: remainder, node: parent.node, depth: parent.depth, after: after, next: rest}
	} else if children.first == nil {
		result = noChildren
	}
	parent.kind = listed
	parent.next = children.take(rest)
	return result
}

// census knows which IDs follow a prefix in the keys of a snapshot, as far as it has scanned. One scan thus answers for
// many nodes. Its keys are spread over the whole tree, so its users extend it only in proportion to their other work.
type census struct {
	prefix string
	ids    []string // ascending
	upTo   string   // ids is complete up to and including this
	ended  bool
}

// lacks reports whether an ID certainly has no key.
func (c *census) lacks(id string) bool {
	if id > c.upTo {
		return false
	}
	_, found := slices.BinarySearch(c.ids, id)
	return !found
}

// extend scans up to limit more keys, and skips the rest of the last ID's. An error only ends the census.
func (c *census) extend(ctx context.Context, from source, limit int) {
	if c.ended || len(c.ids) >= censusIDsMax {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, censusTimeout)
	defer cancel()
	rest := clerk.Prefix(c.prefix)
	if c.upTo != "" {
		rest.From = clerk.Prefix(c.prefix + c.upTo + "/").To
	}
	for object, err := range from.Scan(ctx, rest, clerk.ScanOptions{KeysOnly: true, Limit: limit}) {
		if err != nil {
			c.ended = true
			return
		}
		if id, _, _ := strings.Cut(object.OID[len(c.prefix):], "/"); id != c.upTo {
			c.upTo = strings.Clone(id) // or it would keep its page alive
			c.ids = append(c.ids, c.upTo)
		}
		limit--
	}
	if limit > 0 {
		c.upTo = "\xff" // above all IDs
		c.ended = true
	}
}
