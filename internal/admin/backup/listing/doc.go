// Package listing stores the listing of a directory tree in viewline, and compares a directory with a stored listing.
// It implements `viewline load` and `viewline verify`. There are two formats.
//
// A Mirror stores each entry as a node of a metadata tree (package tree). The value of a file holds its size, mode and
// SHA-256, and that of a symbolic link its target.
//
// Releases up to 1.4.0 also wrote paged listings, which VerifyPaged reads. Each entry is stored under a random ID, and
// the pages of a directory hold the names, kinds and IDs of its entries.
//
// The package uses only the clerk. Its functions are safe for concurrent use.
package listing
