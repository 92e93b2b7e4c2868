package model

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

const (
	treeName   = "app"
	treePrefix = "tree/" + treeName + "/"
)

// node is a tree.Node without its path.
type node struct {
	value, session string
	version        tree.Version
	sequence       int // the last number that a child has got
}

func (n node) describe(at string) string {
	return describeNode(tree.Node{Path: at, Value: []byte(n.value), Version: n.version, Session: n.session})
}

func describeNode(n tree.Node) string {
	return fmt.Sprintf("%s=%q (ID %.6s, revision %d, session %.6s)", n.Path, n.Value, n.ID, n.Revision, n.Session)
}

func describeNodes(nodes []tree.Node) (all []string) {
	for _, n := range nodes {
		all = append(all, describeNode(n))
	}
	return all
}

// path returns one of few paths, other than the root.
func (w *Workload) path() string {
	return pick(w, "/a", "/a", "/b", "/b", "/a/a", "/a/b", "/b/a", "/a/a/a", workerPath(0), workerPath(1))
}

// children returns the paths of a node's children, in order.
func (s *state) children(parent string) (paths []string) {
	for _, at := range slices.Sorted(maps.Keys(s.nodes)) {
		if at != "/" && path.Dir(at) == parent {
			paths = append(paths, at)
		}
	}
	return paths
}

// subtree returns the paths of a node and its descendants, in the order of Walk.
func (s *state) subtree(root string) []string {
	paths := []string{root}
	for _, child := range s.children(root) {
		paths = append(paths, s.subtree(child)...)
	}
	return paths
}

func (s *state) describeNodes(paths []string) (all []string) {
	for _, at := range paths {
		all = append(all, s.nodes[at].describe(at))
	}
	return all
}

// withNode returns a replay function for a call whose node must exist.
func withNode(at string, replay func(*state, node) any) func(*state) any {
	return func(s *state) any {
		n, exists := s.nodes[at]
		if !exists {
			return tree.ErrNotFound
		}
		return replay(s, n)
	}
}

func (r *run) readNodes(ctx context.Context) error {
	at := pick(r.w, r.w.path(), workerPath(r.w.below(sessionOwners)))
	switch r.w.below(8) {
	case 0:
		at = path.Dir(at)
		got, err := collect(r.nodes.Walk(ctx, at))
		return r.addResult("walk nodes", at, describeNodes(got), err, withNode(at, func(s *state, _ node) any {
			return s.describeNodes(s.subtree(at))
		}))
	case 1, 2:
		at, limit := path.Dir(at), r.w.below(4)
		got, err := collect(r.nodes.List(ctx, at, tree.ListOptions{Limit: limit}))
		return r.addResult("list nodes", []any{at, limit}, describeNodes(got), err,
			withNode(at, func(s *state, _ node) any { return s.describeNodes(page(s.children(at), false, limit)) }))
	case 3:
		return r.stat(ctx, at)
	default:
		got, err := r.nodes.Get(ctx, at)
		if got.Session != "" && r.tx != nil {
			r.noteRenewals(got.Session)
		}
		return r.addResult("get a node", at, describeNode(got), err, withNode(at, func(_ *state, n node) any {
			return n.describe(at)
		}))
	}
}

func (r *run) stat(ctx context.Context, at string) error {
	info, err := r.nodes.Stat(ctx, at)
	got, inTransaction := []any{describeNode(info.Node), info.Children, info.Expires.Millis()}, r.tx != nil
	return r.addResult("stat a node", at, got, err, withNode(at, func(s *state, n node) any {
		expires := s.sessionEnds[n.session].Millis()
		if inTransaction && info.Expires != 0 { // it is a lower bound
			expires = min(expires, info.Expires.Millis())
		}
		return []any{n.describe(at), len(s.children(at)), expires}
	}))
}

func (r *run) writeNode(ctx context.Context) error {
	nodes, at, value := r.client.tree.In(r.tx), r.w.path(), strconv.Itoa(r.w.below(1000))
	var expect []tree.Version
	if revision := pick(r.w, 0, 0, 1, 2); revision != 0 {
		expect = append(expect, tree.Version{Revision: uint64(revision)})
	}
	withVersion := func(replay func(*state, node) any) func(*state) any {
		return withNode(at, func(s *state, n node) any {
			if expect != nil && expect[0].Revision != n.version.Revision {
				return tree.ErrRevision
			}
			return replay(s, n)
		})
	}
	switch r.w.below(10) {
	case 0, 1:
		got, err := nodes.Set(ctx, at, []byte(value), expect...)
		return r.addResult("set a node", at, describeNode(got), err, withVersion(func(s *state, n node) any {
			n.value = value
			n.version.Revision++
			s.nodes[at] = n
			return n.describe(at)
		}))
	case 2, 3:
		err := nodes.Remove(ctx, at, expect...)
		return r.addResult("remove a node", at, nil, err, withVersion(func(s *state, _ node) any {
			if len(s.children(at)) > 0 {
				return tree.ErrHasChildren
			}
			delete(s.nodes, at)
			return nil
		}))
	case 4, 5:
		to := pick(r.w, r.w.path(), pick(r.w, "/a/c", "/b/c"))
		err := nodes.Rename(ctx, at, to)
		return r.addResult("rename a node", at+" "+to, nil, err, func(s *state) any { return s.rename(at, to) })
	default:
		options := tree.CreateOptions{Sequential: path.Dir(at) != "/" && r.w.below(2) == 0}
		if r.w.below(3) == 0 || strings.HasPrefix(at, workerPrefix) {
			options.Session = r.w.session(r.w.below(sessionOwners))
		}
		return r.create(ctx, at, value, options)
	}
}

// createNode creates a node in a transaction of its own. Random calls alone would leave the tree almost empty.
func (w *Workload) createNode(ctx context.Context, c *client, at, session string) {
	w.Tolerate("CreateWith", w.update(ctx, c, func(r *run) error {
		return r.create(ctx, at, "", tree.CreateOptions{Session: session})
	}))
}

func (r *run) create(ctx context.Context, at, value string, options tree.CreateOptions) error {
	got, err := r.client.tree.In(r.tx).CreateWith(ctx, at, []byte(value), options)
	kind := "create a node"
	if options.Sequential {
		kind = "create a sequential node"
	} else if options.Session != "" {
		kind = "create an ephemeral node"
	}
	return r.addResult(kind, []any{at, options}, describeNode(got), err, func(s *state) any {
		target, parent := at, s.nodes[path.Dir(at)]
		for taken := options.Sequential; taken; _, taken = s.nodes[target] {
			parent.sequence++
			target = fmt.Sprintf("%s%016d", at, parent.sequence)
		}
		if err := s.checkVacant(target); err != nil {
			return err
		}
		if options.Session != "" && !s.hasSession(options.Session) {
			return tree.ErrSessionExpired
		}
		s.nodes[path.Dir(at)] = parent
		s.nodes[target] = node{value: value, session: options.Session, version: tree.Version{ID: got.ID, Revision: 1}}
		return s.nodes[target].describe(target)
	})
}

// checkVacant returns why no node can be stored at a path, or nil.
func (s *state) checkVacant(at string) error {
	parent, hasParent := s.nodes[path.Dir(at)]
	_, exists := s.nodes[at]
	switch {
	case !hasParent:
		return tree.ErrNoParent
	case parent.session != "":
		return tree.ErrEphemeral
	case exists:
		return tree.ErrExists
	default:
		return nil
	}
}

func (s *state) rename(from, to string) error {
	n, exists := s.nodes[from]
	switch {
	case strings.HasPrefix(to, from+"/"):
		return tree.ErrIntoItself
	case !exists:
		return tree.ErrNotFound
	case n.session != "":
		return tree.ErrEphemeral
	}
	if err := s.checkVacant(to); err != nil {
		return err
	}
	for _, at := range s.subtree(from) {
		s.nodes[to+strings.TrimPrefix(at, from)] = s.nodes[at]
		delete(s.nodes, at)
	}
	return nil
}

// subtreeRemover calls RemoveAll, which takes effect with its first transaction. To learn the timestamp of that, it has
// a clerk of its own.
type subtreeRemover struct{ first atomic.Uint64 }

func (d *subtreeRemover) committed(c clerk.Committed) {
	d.first.CompareAndSwap(0, uint64(c.Attempt.TS))
}

func (d *subtreeRemover) removeAll(ctx context.Context, w *Workload, c *client) {
	ctx, cancel := context.WithTimeout(ctx, pick(w, 20*time.Millisecond, 5*time.Second))
	defer cancel()
	r, root := &record{kind: update, start: time.Now()}, pick(w, "/a", "/b", "/a/a")
	r.addWrite("remove a subtree", root, func(s *state) {
		for _, at := range s.subtree(root) {
			delete(s.nodes, at)
		}
	})
	d.first.Store(0)
	err := c.tree.RemoveAll(ctx, root)
	if !errors.Is(err, tree.ErrNotPurged) || errors.Is(err, tree.ErrCorrupt) {
		w.Tolerate("RemoveAll", err)
	}
	if r.ts = txn.Timestamp(d.first.Load()); r.ts != 0 {
		err = nil
	} else if err == nil {
		w.Fail("RemoveAll", errors.New("it succeeded without a commit"))
	}
	w.finish(r, err)
}
