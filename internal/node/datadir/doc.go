// Package datadir manages the backend-independent files of a replica's data directory: IDENTITY, which names the replica and the
// data format; LOCK, which admits one process at a time; and the markers of a restore. docs/internals/FORMATS.md
// specifies them.
//
// A directory never changes its identity, and its format never decreases. Start reading at [Directory].
package datadir
