package tree

import (
	"fmt"
	"strings"

	"github.com/viewline/viewline/clerk"
)

// treeNameBytesMax is the length of a tree's name.
const treeNameBytesMax = 100

// Tree is a named tree of nodes. It is safe for concurrent use. Reuse it, because it caches where directories are stored.
type Tree struct {
	Writer
}

// New returns the tree with this name, without a request. A tree need not be created: it starts with only its root.
// The name has 1 to 100 bytes and no slash. All keys of the tree have the prefix "tree/NAME/".
func New(c *clerk.Clerk, name string) (*Tree, error) {
	if name == "" || len(name) > treeNameBytesMax || strings.Contains(name, "/") {
		return nil, fmt.Errorf("%w: %.120q: need 1 to %d bytes and no slash", ErrName, name, treeNameBytesMax)
	}
	return &Tree{Writer{Reader: Reader{clerk: c, keys: keyspace("tree/" + name + "/"), hints: &hints{}}}}, nil
}

// In returns a Writer whose calls are part of a transaction, and see its earlier writes. A call that returns a
// *PathError writes nothing, so the transaction may continue. The writes of several goroutines take turns.
func (t *Tree) In(tx *clerk.Txn) *Writer {
	w := t.Writer
	w.bound, w.tx = tx, tx
	return &w
}

// At returns a Reader of the tree in a snapshot.
func (t *Tree) At(s *clerk.Snapshot) *Reader {
	r := t.Reader
	r.bound = s
	return &r
}

// Version identifies one state of one node. As a condition of Set or Remove, one field may be zero, and then matches
// any node. The zero Version, which a failed call returns, matches none.
type Version struct {
	// ID is random and survives renames. It distinguishes the node from an earlier one with the same path.
	ID string
	// Revision is 1 for a new node, and each Set increments it. A revert or an import raises it by a large step.
	Revision uint64
}

// Node is a node at one point in time.
type Node struct {
	Path  string
	Value []byte
	Version
	// Session is the ID of the session that owns an ephemeral node, and otherwise empty.
	Session string
}

// Name returns the last name of the path, or "" for the root.
func (n Node) Name() string { return lastName(n.Path) }
