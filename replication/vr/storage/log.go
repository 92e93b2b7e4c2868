package storage

import (
	"fmt"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/viewline/viewline/internal/base/enum"
	"github.com/viewline/viewline/replication/vr/core"
)

// Log is the kind of log of a directory. It is chosen when the log is created and cannot be changed.
type Log uint8

const (
	// LogBolt keeps the entries in replica.db. A batch costs two fsyncs.
	LogBolt Log = iota + 1
	// LogWAL keeps the entries in separate append-only files. A batch costs one fsync.
	LogWAL

	logKindCount

	// LogDefault is the kind that Create uses.
	LogDefault = LogBolt
)

// ParseLog is the inverse of Log.String. An empty name yields 0, which accepts the directory's kind.
func ParseLog(name string) (Log, error) {
	if name == "" {
		return 0, nil
	}
	for log := LogBolt; log < logKindCount; log++ {
		if log.String() == name {
			return log, nil
		}
	}
	return 0, fmt.Errorf("storage: unknown log %q; use %v or %v", name, LogBolt, LogWAL)
}

// String returns the name used in configurations.
func (l Log) String() string {
	return enum.Name(l, []string{LogBolt: "bbolt", LogWAL: "wal"}, "log %d")
}

// entryLog stores the entries of a Disk. The Disk itself stores the hard state and the shutdown marker.
type entryLog interface {
	kind() Log
	// read reads the log's metadata record during Open.
	read(state *bbolt.Bucket) error
	// load verifies all entries, and returns those before the first damage, and that damage. It also returns the newest
	// commit-number that was written outside a transaction, or 0. A damaged log stays unchanged until a change replaces
	// it.
	load() ([]core.Entry, []*DamageError, core.OpNumber, error)
	// extent returns the log's bounds. Before load, they are those of the metadata record.
	extent() extent
	// write applies a change atomically and durably. If it uses a transaction, as it must with needsTxn, it calls put
	// within it. After ErrGap nothing was written; after any other error the effect is unknown.
	write(c *change, put func(state *bbolt.Bucket) error) error
	// spare returns the free bytes within the log's files, which are reused before the files grow.
	spare() uint64
	// close closes the log's own files. healthy means that no write has failed.
	close(healthy bool) error
}

// newLog returns an entryLog on which read and load have yet to be called.
func (d *Disk) newLog(log Log, options Options) entryLog {
	if log == LogBolt {
		return &boltLog{db: d.database}
	}
	return newSegmentLog(d, options)
}

// schema lists the contents of replica.db in one format version.
type schema struct {
	log     Log
	buckets []string
	records []string // of bucketState; keyMembership is optional
}

// schemaOf returns the schema of a version, with the buckets and records in key order.
func schemaOf(version uint32) (schema, bool) {
	switch version {
	case boltLogVersion:
		return schema{LogBolt, []string{bucketLog, bucketState}, []string{keyExtent, keyFormat, keyHardState, keyMarker, keyMembership}}, true
	case segmentLogVersion:
		return schema{LogWAL, []string{bucketState}, []string{keyFormat, keyHardState, keyMarker, keyMembership, keySegments}}, true
	case journaledLogVersion:
		return schema{LogWAL, []string{bucketState}, []string{keyFormat, keyHardState, keyJournal, keyMarker, keyMembership, keySegments}}, true
	default:
		return schema{}, false
	}
}

// check returns an error unless the file has exactly the required buckets and records.
func (s schema) check(tx *bbolt.Tx, path string) error {
	var buckets, records []string
	err := tx.ForEach(func(name []byte, _ *bbolt.Bucket) error {
		buckets = append(buckets, string(name))
		return nil
	})
	if err != nil || !slices.Equal(s.buckets, buckets) {
		return damaged(path, 0, "unexpected buckets %q", buckets)
	}
	state := tx.Bucket([]byte(bucketState))
	err = state.ForEach(func(name, _ []byte) error {
		records = append(records, string(name))
		return nil
	})
	want := slices.DeleteFunc(slices.Clone(s.records), func(name string) bool {
		return name == keyMembership && state.Get([]byte(name)) == nil
	})
	if err != nil || !slices.Equal(want, records) {
		return damaged(path, 0, "unexpected state records %q", records)
	}
	return nil
}

// hashChain verifies that entries have consecutive op-numbers and chained hashes.
type hashChain struct {
	file     string
	previous core.Hash
	next     core.OpNumber
}

func (c *hashChain) add(entry *core.Entry) *DamageError {
	if entry.Op != c.next {
		return damaged(c.file, c.next, "operation %d follows operation %d", entry.Op, c.next-1)
	}
	if !entry.Follows(c.previous) {
		return damaged(c.file, entry.Op, "broken hash chain")
	}
	c.previous, c.next = entry.Hash, c.next+1
	return nil
}
