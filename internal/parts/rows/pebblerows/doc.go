// Package pebblerows stores the rows of spilled shards in Pebble. No other package imports Pebble.
//
// Pebble only ingests and compacts tables: it has no write-ahead log, and its memtable stays empty. Only the tables are
// on disk. The MANIFEST is in memory, because Pebble ends the process if it cannot write that file. A store is durable
// only through Save, which links the tables into a checkpoint, and writes the MANIFEST into an index file.
//
// After a failed read, in any goroutine, all calls of the store fail. A full disk fails only the Ingest or the
// compaction that met it.
//
// docs/internals/FORMATS.md describes the files.
package pebblerows
