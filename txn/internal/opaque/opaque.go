// Package opaque keeps the type of a B-tree out of the struct that holds it.
//
// A package compiles the methods of every generic type that its own types reach, even through another package's private
// fields. For the B-trees of a shard, that would take seconds in each package that mentions a shard or a node. An
// interface with the tree's methods would hide them too, but the callbacks of each search would escape to the heap.
package opaque

import "github.com/tidwall/btree"

// Tree refers to a B-tree of items of type T.
type Tree[T any] struct{ tree any }

// NewTree returns an empty tree without locks. Its items must not be modified.
func NewTree[T any](less func(a, b T) bool) Tree[T] {
	return Wrap(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}))
}

// Wrap hides the type of a B-tree.
func Wrap[T any](tree *btree.BTreeG[T]) Tree[T] { return Tree[T]{tree} }

// Unwrap returns the B-tree. It is not a method, because a method's signature would expose the type again.
func Unwrap[T any](t Tree[T]) *btree.BTreeG[T] {
	tree, _ := t.tree.(*btree.BTreeG[T]) // nil for the zero Tree
	return tree
}
