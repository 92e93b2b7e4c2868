// Package wal is the write-ahead log of both replication backends: entries in append-only files, called segments.
// The list of segments is in a database that the log's Owner provides. docs/internals/FORMATS.md specifies the files.
//
// A batch that only adds entries is appended to the last segment, with one fsync. Any other change is a transaction in
// the database that updates the list. Its entries are first written to a new segment, and the files that it drops are
// removed afterwards. Data is never overwritten, so a crash can tear only an unacknowledged write. With a Journal,
// appended batches reach the segment later (journal_use.go).
//
// The list also records how much of the last segment is known to be durable. A timer updates that within a second of
// a write, and Load uses it to distinguish damage from a torn write.
//
// Segments that are truncated from the head of the log move to an archive, for lagging replicas (archive.go).
//
// Most tests of this package run through its owners, replication/vr/storage and replication/raft.
package wal
