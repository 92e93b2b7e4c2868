package shardserver

import (
	"cmp"
	"slices"
	"strings"

	"github.com/viewline/viewline/txn"
)

// rangeTree finds the watch requests whose ranges contain some keys, without examining the others. It is a treap in the
// order of the ranges' starts, and each node knows where the ranges of its subtree end.
type rangeTree struct {
	root     *rangeNode
	requests int
	lastID   uint64
}

type rangeNode struct {
	within      txn.Range
	request     *watchCall
	id          uint64
	end         string // the highest To in the subtree; "" is no bound
	left, right *rangeNode
}

func (t *rangeTree) add(w *watchCall) {
	t.requests++
	w.nodes = make([]rangeNode, len(w.watch.Ranges))
	for i, within := range w.watch.Ranges {
		t.lastID++
		w.nodes[i] = rangeNode{within: within, request: w, id: t.lastID}
		t.root = t.root.with(&w.nodes[i])
	}
}

func (t *rangeTree) remove(w *watchCall) {
	t.requests--
	for i := range w.nodes {
		t.root = t.root.without(&w.nodes[i])
	}
	w.nodes = nil
}

// all returns each request once.
func (t *rangeTree) all() (requests []*watchCall) {
	var add func(*rangeNode)
	add = func(n *rangeNode) {
		if n == nil {
			return
		}
		add(n.left)
		if n == &n.request.nodes[0] {
			requests = append(requests, n.request)
		}
		add(n.right)
	}
	add(t.root)
	return requests
}

// matching returns a request for each range that contains one of the keys, which must be sorted.
func (t *rangeTree) matching(keys []string) (requests []*watchCall) {
	t.root.eachMatch(keys, func(w *watchCall) bool {
		requests = append(requests, w)
		return true
	})
	return requests
}

// contains reports whether a range contains a key.
func (t *rangeTree) contains(key string) bool {
	return !t.root.eachMatch([]string{key}, func(*watchCall) bool { return false })
}

// eachMatch calls fn for the ranges that contain one of some sorted keys, and returns false as soon as fn does.
func (n *rangeNode) eachMatch(keys []string, fn func(*watchCall) bool) bool {
	if n == nil || len(keys) == 0 || (n.end != "" && keys[0] >= n.end) {
		return true
	}
	if !n.left.eachMatch(keys, fn) {
		return false
	}
	first, _ := slices.BinarySearch(keys, n.within.From)
	keys = keys[first:]
	if len(keys) > 0 && n.within.Contains(keys[0]) && !fn(n.request) {
		return false
	}
	return n.right.eachMatch(keys, fn)
}

// priority is a hash of the ID, so that the tree is balanced and a simulation can be replayed.
func (n *rangeNode) priority() uint64 {
	const golden = 0x9e3779b97f4a7c15
	hash := n.id * golden
	return (hash ^ hash>>32) * golden
}

func (n *rangeNode) precedes(other *rangeNode) bool {
	return cmp.Or(strings.Compare(n.within.From, other.within.From), cmp.Compare(n.id, other.id)) < 0
}

// link sets the children of a node, and returns it.
func (n *rangeNode) link(left, right *rangeNode) *rangeNode {
	n.left, n.right = left, right
	n.end = n.within.To
	for _, child := range [...]*rangeNode{left, right} {
		if child != nil && n.end != "" && (child.end == "" || child.end > n.end) {
			n.end = child.end
		}
	}
	return n
}

// with returns the subtree with another node.
func (n *rangeNode) with(added *rangeNode) *rangeNode {
	switch {
	case n == nil || added.priority() > n.priority():
		return added.link(n.split(added))
	case added.precedes(n):
		return n.link(n.left.with(added), n.right)
	default:
		return n.link(n.left, n.right.with(added))
	}
}

// without returns the subtree without one of its nodes.
func (n *rangeNode) without(removed *rangeNode) *rangeNode {
	switch {
	case n == removed:
		return n.left.join(n.right)
	case removed.precedes(n):
		return n.link(n.left.without(removed), n.right)
	default:
		return n.link(n.left, n.right.without(removed))
	}
}

// split divides the subtree into the nodes before and after one that it lacks.
func (n *rangeNode) split(at *rangeNode) (before, after *rangeNode) {
	switch {
	case n == nil:
		return nil, nil
	case n.precedes(at):
		before, after = n.right.split(at)
		return n.link(n.left, before), after
	default:
		before, after = n.left.split(at)
		return before, n.link(after, n.right)
	}
}

// join is the inverse of split.
func (n *rangeNode) join(after *rangeNode) *rangeNode {
	switch {
	case n == nil || after == nil:
		return cmp.Or(n, after)
	case n.priority() > after.priority():
		return n.link(n.left, n.right.join(after))
	default:
		return after.link(n.join(after.left), after.right)
	}
}
