// Package listing stores the listing of a directory tree in viewline, and compares a directory with a stored listing.
// It implements `viewline load` and `viewline verify`. There are two formats.
//
// A Tree is the default format, which all releases read. Each entry is stored under a random ID. The value of a
// directory holds the names, kinds and IDs of its entries; that of a file its size, mode and SHA-256; that of a symbolic
// link its target. Each directory is written by one transaction, or by one for each page if it is very large.
//
// A Mirror stores each entry as a node of a metadata tree (package tree), with the same values for files and links.
//
// The package uses only the clerk. Its functions are safe for concurrent use.
package listing
