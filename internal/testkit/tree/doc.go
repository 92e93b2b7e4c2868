// Package tree stores a directory tree in viewline, and compares a directory with a stored tree. This is the data
// set of `viewline load`, `viewline verify` and the demo.
//
// Objects are identified by ids, not by paths. A directory object contains the names, kinds and ids of its entries;
// a file object its size, mode and SHA-256; a symbolic link its target. So moving a directory changes only its two
// parents. Each directory is written by one transaction; a very large one by one transaction for each page.
//
// The package uses only the clerk. Its functions are safe for concurrent use.
package tree
