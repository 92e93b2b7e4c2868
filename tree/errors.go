package tree

import (
	"errors"
	"fmt"
)

// Errors that a *PathError wraps.
var (
	// ErrMalformed means that a path is invalid, or is the root where that is not allowed. If the path exceeds a limit,
	// the error also wraps a *txn.LimitError.
	ErrMalformed = errors.New("tree: malformed path")
	// ErrNotFound means that the node, or one of its ancestors, does not exist.
	ErrNotFound = errors.New("tree: node not found")
	// ErrExists means that the path of a new or renamed node is taken.
	ErrExists = errors.New("tree: node exists")
	// ErrNoParent means that the parent of a new or renamed node does not exist.
	ErrNoParent = errors.New("tree: parent not found")
	// ErrHasChildren means that Remove was called for a node with children.
	ErrHasChildren = errors.New("tree: node has children")
	// ErrRevision means that the node does not have the expected Version.
	ErrRevision = errors.New("tree: node has changed")
	// ErrIntoItself means that the target of a rename is below its source.
	ErrIntoItself = errors.New("tree: cannot move a node into its own subtree")
	// ErrEphemeral means that an ephemeral node would get a child or be renamed.
	ErrEphemeral = errors.New("tree: an ephemeral node cannot have children or be renamed")
)

var (
	// ErrName means that the name of a tree is invalid.
	ErrName = errors.New("tree: bad tree name")
	// ErrSessionExpired means that a session has expired, was closed or never existed.
	ErrSessionExpired = errors.New("tree: session expired")
	// ErrNotPurged means that RemoveAll has removed its subtree, but not yet deleted all keys of removed nodes.
	ErrNotPurged = errors.New("tree: the subtree is removed, but some of its keys are still stored")
	// ErrCorrupt means that a key of the tree has a value that this package did not write.
	ErrCorrupt = errors.New("tree: corrupt record")
)

// PathError is the reason why the tree rejected an operation, and the path that caused it.
type PathError struct {
	Path string
	Err  error
}

// Error includes the start of the path.
func (e *PathError) Error() string { return fmt.Sprintf("%v: %.300q", e.Err, e.Path) }

// Unwrap returns Err.
func (e *PathError) Unwrap() error { return e.Err }
