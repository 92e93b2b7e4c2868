package wire

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/txn"
)

// A shard enforces the limits of docs/guide/TRANSACTIONS.md itself, whatever the clerk has checked.
func TestDocumentedLimitsOfATransaction(t *testing.T) {
	key := func(i int) string { return fmt.Sprintf("%05d", i) }
	value := make([]byte, 1<<20)
	// split calls add with keys and values of this many bytes in all.
	split := func(bytes int, add func(oid string, value []byte)) {
		for i := 0; bytes > 0; i++ {
			size := min(bytes, 1<<19)
			if bytes-size < len(key(i)) {
				size = bytes
			}
			add(key(i), value[:size-len(key(i))])
			bytes -= size
		}
	}
	for name, c := range map[string]struct {
		limit int
		fill  func(tx *txn.Transaction, n int)
	}{
		"keys that are read and written": {50_000, func(tx *txn.Transaction, n int) {
			for i := range n {
				tx.Reads = append(tx.Reads, txn.ReadEntry{OID: key(i)})
				tx.Writes = append(tx.Writes, txn.WriteEntry{OID: key(i), Kind: txn.Put})
			}
		}},
		"conditions": {50_000, func(tx *txn.Transaction, n int) {
			for i := range n {
				tx.Conditions = append(tx.Conditions, txn.Condition{OID: key(i)})
			}
		}},
		"scans": {10_000, func(tx *txn.Transaction, n int) {
			for i := range n {
				tx.Ranges = append(tx.Ranges, txn.RangeEntry{Range: txn.Prefix(key(i))})
			}
		}},
		"bytes of writes": {16 << 20, func(tx *txn.Transaction, n int) {
			split(n, func(oid string, value []byte) {
				tx.Writes = append(tx.Writes, txn.WriteEntry{OID: oid, Kind: txn.Put, Value: value})
			})
		}},
		"bytes of conditions": {16 << 20, func(tx *txn.Transaction, n int) {
			split(n, func(oid string, value []byte) {
				tx.Conditions = append(tx.Conditions, txn.Condition{OID: oid, Present: true, Value: value})
			})
		}},
	} {
		parse := func(n int) error {
			tx := sample()
			tx.Reads, tx.Writes = nil, nil
			c.fill(tx, n)
			_, err := ParseTransaction(Transaction(tx))
			return err
		}
		require.NoError(t, parse(c.limit), name)
		var exceeded *txn.LimitError
		require.ErrorAs(t, parse(c.limit+1), &exceeded, name)
		require.EqualValues(t, c.limit, exceeded.Limit, name)
	}
}

// Each key is read, written and has a condition, with the longest numbers. The test encodes a hundredth of the entries.
func TestTheLargestTransactionFitsAMessage(t *testing.T) {
	for _, size := range []struct{ key, expected int }{{3, 0}, {68, 128}, {100, 24}, {111, 0}} {
		key := strings.Repeat("k", size.key)
		tx := sample()
		tx.Reads = nil
		tx.Writes = nil
		payload := 0
		for range txn.TxnKeysMax / 100 {
			tx.Reads = append(tx.Reads, txn.ReadEntry{
				OID: key, Version: math.MaxInt64, At: 1 << 48, Shard: txn.ParticipantsMax, Print: 1, Printed: true,
			})
			bounds := &txn.Bounds{Lower: math.MinInt64, Upper: math.MaxInt64}
			tx.Writes = append(tx.Writes, txn.WriteEntry{OID: key, Kind: txn.Add, Value: []byte("1"), Bounds: bounds})
			expected := make([]byte, size.expected)
			tx.Conditions = append(tx.Conditions, txn.Condition{OID: key, Present: true, Value: expected})
			payload += 3*size.key + 1 + size.expected
		}
		for range txn.TxnScansMax / 100 {
			entry := txn.RangeEntry{Range: txn.Prefix("k"), Print: math.MaxUint64, NamesOnly: true, Share: 1}
			tx.Ranges = append(tx.Ranges, entry)
			payload += 2
		}
		request := PrepareRequest(tx, false)
		overhead := 100 * (max(proto.Size(request), RequestBytes(request)) - payload)
		require.Less(t, txn.TxnBytesMax+overhead, txn.MessageBytesMax-8192, "%+v", size)
	}
}
