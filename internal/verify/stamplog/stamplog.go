// Package stamplog is an append-only log whose keys contain the commit timestamp. Workloads append to it and follow
// it, and then check that the follower has received every committed entry once and in order.
package stamplog

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Log is the prefix of a log's keys. Nothing else may write or delete them.
type Log string

// Key returns the key of a commit's nth entry.
func (l Log) Key(stamp txn.Timestamp, n int) string {
	return fmt.Sprintf("%s%020d/%02d", l, uint64(stamp), n)
}

// Range returns the range of all entries.
func (l Log) Range() clerk.Range { return clerk.Prefix(string(l)) }

// Append writes the nth entry of a transaction, counting from 0.
func (l Log) Append(tx *clerk.Txn, n int, value string) error {
	return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) {
		return l.Key(stamp, n), []byte(value), nil
	})
}

// Entry is an entry as it is stored.
type Entry struct{ Key, Value string }

// Commit is a committed transaction. Its timestamp must come from the store, and not from the stamp under test.
type Commit struct {
	TS     txn.Timestamp
	Values []string // of its entries
}

// Follower reads a log like a consumer, which never looks behind its last key. It is not safe for concurrent use.
type Follower struct {
	Log      Log
	Received []Entry
}

// Poll receives the entries after the last one, up to a limit; 0 is none. An error does not undo what was received.
func (f *Follower) Poll(ctx context.Context, from *clerk.Snapshot, limit int) error {
	rest := f.Log.Range()
	if count := len(f.Received); count > 0 {
		rest.From = txn.Successor(f.Received[count-1].Key)
	}
	for object, err := range from.Scan(ctx, rest, clerk.ScanOptions{Limit: limit}) {
		if err != nil {
			return err
		}
		f.Received = append(f.Received, Entry{object.OID, string(object.Value)})
	}
	return nil
}

// CatchUp receives all entries that have been committed.
func (f *Follower) CatchUp(ctx context.Context, c *clerk.Clerk) error {
	return c.View(ctx, func(s *clerk.Snapshot) error { return f.Poll(ctx, s, 0) })
}

// Check returns an error unless the follower has received exactly the entries of the commits, in timestamp order and
// stamped with those timestamps. The follower must have caught up after the last call of a writer.
func (f *Follower) Check(commits []Commit) error {
	var committed []Entry
	byTimestamp := func(a, b Commit) int { return cmp.Compare(a.TS, b.TS) }
	for _, commit := range slices.SortedFunc(slices.Values(commits), byTimestamp) {
		for n, value := range commit.Values {
			committed = append(committed, Entry{f.Log.Key(commit.TS, n), value})
		}
	}
	for i, got := range f.Received {
		switch {
		case i < len(committed) && got == committed[i]:
		case slices.Contains(f.Received[:i], got):
			return fmt.Errorf("the follower received %q twice", got)
		case !slices.Contains(committed, got):
			return fmt.Errorf("the follower received %q, which no transaction committed with that timestamp", got)
		case slices.Contains(f.Received[i:], committed[i]):
			return fmt.Errorf("the follower received %q before %q", got, committed[i])
		default:
			return fmt.Errorf("the follower missed %q, and received %q next", committed[i], got)
		}
	}
	if count := len(f.Received); count < len(committed) {
		return fmt.Errorf("the follower missed %q at the end of the log", committed[count])
	}
	return nil
}
