package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// recorder collects a history. Its times are those of the machine's clock, which all processes share.
type recorder struct {
	mu sync.Mutex
	recorded
}

// recorded is the content of a history file: the transactions, and the number of increments of the sum.
type recorded struct {
	History []check.Transaction
	Added   int
}

func (r *recorder) committed(c clerk.Committed) {
	if len(c.Writes) == 1 && c.Writes[0].OID == sum {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.Added++
		return
	}
	t := check.Transaction{TS: c.Attempt.TS}
	for _, write := range c.Writes {
		t.Writes = append(t.Writes, check.Write{OID: write.OID, Delete: write.Kind == txn.Delete, Value: hashOf(write.Value)})
	}
	r.add(t, c.Reads, c.Began, c.Answered)
}

func (r *recorder) viewed(v clerk.Viewed) {
	r.add(check.Transaction{TS: v.Timestamp, Snapshot: true}, v.Reads, v.Began, v.Answered)
}

func (r *recorder) add(t check.Transaction, reads []clerk.Read, began, answered time.Time) {
	for _, read := range reads {
		seen := check.Read{OID: read.OID, Version: read.Version, Present: read.Present}
		if read.Present {
			seen.Value = hashOf(read.Bytes)
		}
		t.Reads = append(t.Reads, seen)
	}
	t.Start, t.End = uint64(began.UnixNano()), uint64(answered.UnixNano())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.History = append(r.History, t)
}

// count returns how many transactions have committed.
func (r *recorder) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.History)
}

func (r *recorder) write(path string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, err := json.Marshal(r.recorded)
	return errors.Join(err, os.WriteFile(path, text, 0o600))
}

// read appends the content of a history file.
func (r *recorder) read(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var found recorded
	if err := json.Unmarshal(text, &found); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	r.History, r.Added = append(r.History, found.History...), r.Added+found.Added
	return nil
}

func hashOf(value []byte) uint64 {
	digest := fnv.New64a()
	_, _ = digest.Write(value)
	return digest.Sum64() | 1 // the checker skips the comparison for 0
}
