// Package tree is a hierarchical metadata store, like ZooKeeper's, built on viewline's transactions. Each node has a
// path, a value and any number of children:
//
//	t, err := tree.New(c, "config")
//	node, err := t.Create(ctx, "/db", []byte("10.0.0.1"))
//	node, err = t.Set(ctx, "/db", []byte("10.0.0.2"), node.Version) // ErrRevision if it has changed
//	err = t.Rename(ctx, "/db", "/old-db")
//
// A Tree has the methods of Reader and Writer. Each call is one strictly serializable transaction. Tree.In runs calls
// in the caller's transaction instead, and Tree.At in a snapshot.
//
// # Paths
//
// A path starts with a slash and does not end with one; repeated slashes count as one. It has up to DepthMax names. A
// name has 1 to NameBytesMax bytes of UTF-8 without control characters, and is not "." or "..". The root "/" always
// exists, has no value, and cannot be changed.
//
// # Errors
//
// An operation that the tree rejects has no effect, and returns a *PathError that matches one of this package's errors.
// All other errors are those of the clerk; see clerk.Clerk.Update for the outcomes of a commit.
//
// # Implementation
//
// A node is stored under the random ID of its parent and its own name (record.go), so a rename moves two keys whatever
// the size of the subtree. Every operation reads the entries of all its ancestors, and the commit validates them. That
// excludes orphans and cycles. Nothing is written to the parent, so creators in one directory do not conflict.
package tree
