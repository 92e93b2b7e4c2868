// Package listing stores a directory tree in viewline, and compares a directory with a stored tree. It implements
// `viewline load` and `viewline verify`, and the demo's Mover workload.
//
// Each entry is stored under a random ID, not under its path. The value of a directory holds the names, kinds and IDs
// of its entries; that of a file its size, mode and SHA-256; that of a symbolic link its target. So moving a directory
// changes only its two parents. Each directory is written by one transaction, or by one for each page if it is very
// large.
//
// The package uses only the clerk. Its functions are safe for concurrent use.
package listing
