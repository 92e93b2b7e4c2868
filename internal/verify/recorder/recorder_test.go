package recorder

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// TestCheckerAcceptsOnlyTheCorrectObservation records a write of key "a" and a later transaction that observes the key.
func TestCheckerAcceptsOnlyTheCorrectObservation(t *testing.T) {
	written, later := txn.TimestampAt(1000), txn.TimestampAt(2000)
	put := txn.WriteEntry{OID: "a", Kind: txn.Put, Value: []byte("1")}
	read := func(value string) clerk.Committed {
		return clerk.Committed{Reads: []clerk.Read{{OID: "a", Version: written, Value: clerk.Value{Present: true, Bytes: []byte(value)}}}}
	}
	expect := func(present bool, value string) clerk.Committed {
		return clerk.Committed{Conditions: []txn.Condition{{OID: "a", Present: present, Value: []byte(value)}}}
	}
	for name, c := range map[string]struct {
		write        txn.WriteEntry
		right, wrong clerk.Committed
	}{
		"read":             {put, read("1"), read("2")},
		"condition":        {put, expect(true, "1"), expect(true, "2")},
		"expected absence": {txn.WriteEntry{OID: "a", Kind: txn.Delete}, expect(false, ""), expect(true, "")},
		"TTL":              {txn.WriteEntry{OID: "a", Kind: txn.Put, Value: []byte("1"), Lasts: 500}, expect(false, ""), read("1")},
		"atomic operation": {txn.WriteEntry{OID: "a", Kind: txn.Add, Value: []byte("1")}, read("1"), expect(false, "")},
	} {
		for _, keepValues := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, KeepValues=%t", name, keepValues), func(t *testing.T) {
				replay := func(observer clerk.Committed) error {
					r := New(Options{KeepValues: keepValues})
					r.Committed(clerk.Committed{Attempt: txn.Attempt{TS: written}, Writes: []txn.WriteEntry{c.write}})
					observer.Attempt.TS = later
					r.Committed(observer)
					return check.Strict(r.History())
				}
				require.NoError(t, replay(c.right))
				require.Error(t, replay(c.wrong))
			})
		}
	}
}

func TestSnapshotBeforeAnAcknowledgedWriteIsRejected(t *testing.T) {
	r, now := New(Options{}), time.Now()
	r.Committed(clerk.Committed{Attempt: txn.Attempt{TS: 20}, Began: now, Answered: now.Add(1)})
	r.Viewed(clerk.Viewed{Timestamp: 10, Answered: now.Add(3)})
	require.NoError(t, check.Strict(r.History()), "a zero Began allows any snapshot")
	r.Viewed(clerk.Viewed{Timestamp: 10, Began: now.Add(2), Answered: now.Add(3)})
	require.Error(t, check.Strict(r.History()))
}

func TestLimitWeighsTransactionsByTheirReads(t *testing.T) {
	r := New(Options{Limit: 4})
	r.Viewed(clerk.Viewed{Reads: make([]clerk.Read, 30)})
	select {
	case <-r.Full():
		require.Fail(t, "full too early")
	default:
	}
	r.Committed(clerk.Committed{})
	<-r.Full()
	r.Committed(clerk.Committed{})
	require.Len(t, r.History(), 3)
}

// Each transaction has its own recorder, as in separate processes.
func TestHashesVerifyAtomicOperations(t *testing.T) {
	for _, c := range []struct {
		kind                   txn.WriteKind
		before, operand, after string
	}{
		{txn.Add, "10", "5", "15"},
		{txn.Max, "-3", "5", "5"},
		{txn.Append, "text", "s", "texts"},
		{txn.Append, "1", "s", "1s"},
		{txn.SetIfAbsent, "old", "new", "old"},
	} {
		replay := func(seen string) error {
			var merged []check.Transaction
			for i, update := range []clerk.Committed{
				{Writes: []txn.WriteEntry{{OID: "a", Kind: txn.Put, Value: []byte(c.before)}}},
				{Writes: []txn.WriteEntry{{OID: "a", Kind: c.kind, Value: []byte(c.operand)}}},
				{Reads: []clerk.Read{{OID: "a", Version: 2, Value: clerk.Value{Present: true, Bytes: []byte(seen)}}}},
			} {
				r := New(Options{})
				update.Attempt.TS = txn.Timestamp(i + 1)
				r.Committed(update)
				merged = append(merged, r.History()...)
			}
			return check.Serializable(merged)
		}
		require.NoError(t, replay(c.after), "%+v", c)
		require.Error(t, replay("999"), "%+v", c)
	}
}
